package browse_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/internal/redis/keytype/keytypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// The names consist of the separator, its neighbours in byte order, and the lowest and highest bytes.
func TestFoldersAndPatternsMatchAModel(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, clusterMode := range []bool{false, true} {
		b, view, random := exectest.NewKeysBench(t), commandtest.FullView(1000), rand.New(rand.NewPCG(seedtest.Seed(t), 0))
		types := map[string]string{}
		for range 3000 {
			name := make([]byte, random.IntN(8))
			for i := range name {
				name[i] = "\x009:;a\xff"[random.IntN(6)]
			}
			types[string(name)] = []string{"string", "set", "expired"}[random.IntN(3)]
		}
		for name, kind := range types {
			b.Do(map[string][]string{"string": {"SET", name, "v"}, "set": {"SADD", name, "m"}, "expired": {"SETEX", name, "1", "v"}}[kind]...)
		}
		b.Passed.Store(int64(time.Hour))
		view.Namespaces[1].ClusterMode = clusterMode
		b.Bench.InstallView(t, view)
		patterns := map[string]func(string) bool{
			"":        func(string) bool { return true },
			"*\xff":   func(name string) bool { return strings.HasSuffix(name, "\xff") },
			"a:?*":    func(name string) bool { return strings.HasPrefix(name, "a:") && len(name) > 2 },
			"[:;]":    func(name string) bool { return name == ":" || name == ";" },
			"\xff*:*": func(name string) bool { return strings.HasPrefix(name, "\xff") && strings.Contains(name, ":") },
		}
		for _, prefix := range []string{"", ":", "a", "a:", "\xff", "\xff\xff", "\xff:"} {
			for pattern, matches := range patterns {
				for _, kind := range []string{"", "set"} {
					var keys, rows []string
					for name, is := range types {
						if rest, ok := strings.CutPrefix(name, prefix); ok && matches(name) && is != "expired" && (kind == "" || kind == is) {
							keys = append(keys, name)
							if folder, _, ok := strings.Cut(rest, ":"); ok {
								name = prefix + folder + ":/"
							}
							rows = append(rows, name)
						}
					}
					request := func(folders bool) *atollpb.AccessRequest {
						return &atollpb.AccessRequest{Subject: []byte(prefix), Pattern: []byte(pattern), Type: kind, Folders: folders}
					}
					flat, _ := b.List(request(false))
					grouped, _ := b.List(request(true))
					count := exectest.ResultOf[adminapi.KeyCount](b, atollpb.AccessOp_ACCESS_OP_COUNT_KEYS, request(false)).Count
					slices.Sort(keys)
					slices.Sort(rows)
					if !slices.Equal(flat, keys) || !slices.Equal(grouped, slices.Compact(rows)) || count != uint64(len(keys)) {
						t.Fatalf("%v: %d keys are listed and %d counted of %d, and the folders are %q", request(true), len(flat), count, len(keys), grouped)
					}
				}
			}
		}
	}
}

// A page examines 10,000 keys, so the number of pages tells whether a scan has sought past the others.
func TestListsSeek(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := exectest.NewKeysBench(t)
	b.Fill("big:", 10_100)
	b.Fill("old:", 10_100, "EX", "1")
	b.Do("MSET", "a", "v", "big;", "v", "user:1:cart", "v", "user:2", "v")
	b.WantList(&atollpb.AccessRequest{Folders: true}, 1, "a", "big:/", "big;", "old:/", "user:/")
	b.WantList(&atollpb.AccessRequest{Pattern: []byte("user:*t")}, 1, "user:1:cart")
	b.WantList(&atollpb.AccessRequest{Pattern: []byte("*:cart")}, 3, "user:1:cart")
	b.Passed.Store(int64(time.Hour))
	b.WantList(&atollpb.AccessRequest{Folders: true}, 2, "a", "big:/", "big;", "user:/")
}

func TestCostlyPatternDeletesNothing(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := exectest.NewKeysBench(t)
	match := strings.Repeat("a", 1000) + "b"
	b.Do("MSET", "0"+match, "v", strings.Repeat("a", 100_000), "v")
	got := b.Serve(atollpb.AccessOp_ACCESS_OP_DELETE_KEYS, &atollpb.AccessRequest{Pattern: []byte("*" + match)})
	if got.ProblemCode != adminapi.CodeInvalid || !strings.HasPrefix(got.Problem, "pattern: ") || b.Do("DBSIZE") != ":2\r\n" {
		t.Error(got)
	}
}

func TestValueHasFieldExpiries(t *testing.T) {
	b := exectest.NewKeysBench(t)
	for key, value := range map[string]string{"packed": "v", "spread": strings.Repeat("v", 100_000)} {
		b.Do("HSET", key, "kept", value, "soon", "v", "later", "v")
		b.Do("HPEXPIRE", key, "1000", "FIELDS", "1", "soon")
		b.Do("HPEXPIRE", key, "9000", "FIELDS", "1", "later")
		b.Passed.Add(int64(2 * time.Second))
		got := map[string]int64{}
		for _, e := range b.Value(key).Entries {
			got[e.Name.Text] = e.TTLMs
		}
		if fmt.Sprint(got) != "map[kept:0 later:7000]" {
			t.Errorf("%s has %v", key, got)
		}
	}
}

func TestValueHasConsumerGroups(t *testing.T) {
	b := exectest.NewKeysBench(t)
	for i := range 5 {
		b.Do("XADD", "s", fmt.Sprintf("%d-0", i+1), "f", "v")
	}
	for i := range 60 {
		b.Do("XGROUP", "CREATE", "s", fmt.Sprintf("g%02d", i), "0")
	}
	b.Do("XREADGROUP", "GROUP", "g00", "ada", "COUNT", "3", "STREAMS", "s", ">")
	b.Do("XGROUP", "CREATECONSUMER", "s", "g00", "bob")
	b.Do("XACK", "s", "g00", "1-0")
	b.Do("XACK", "s", "g00", "2-0")
	v := b.Value("s")
	if first, _ := json.Marshal(v.Groups[0]); len(v.Groups) != 50 || v.MoreGroups != 10 ||
		string(first) != `{"name":{"text":"g00","bytes":3},"consumers":2,"pending":1,"last_delivered_id":"3-0","lag":2}` {
		t.Errorf("%d groups and %d more, of which the first is %s", len(v.Groups), v.MoreGroups, first)
	}
	b.Do("XDEL", "s", "4-0")
	if lag := b.Value("s").Groups[0].Lag; lag != nil {
		t.Errorf("after a deletion, the lag is %d", *lag)
	}
}

func TestRulesHideKeys(t *testing.T) {
	b := exectest.NewKeysBench(t)
	b.Fill("a:", 10_100)
	b.Do("MSET", "cache:1", "v", "config:1", "v", "inbox:1", "v", "user:1:cart", "v", "user:2:secret", "v", "z", "v")
	b.UseRules("~cache:* %R~config:* %W~inbox:* ~user:*:cart")
	b.WantList(&atollpb.AccessRequest{}, 1, "cache:1", "config:1", "user:1:cart")
	b.WantList(&atollpb.AccessRequest{Folders: true}, 1, "cache:/", "config:/", "user:/")
	b.WantList(&atollpb.AccessRequest{Folders: true, Subject: []byte("user:")}, 1, "user:1:/")
	b.WantList(&atollpb.AccessRequest{Subject: []byte("a:")}, 1)
	list := exectest.ResultOf[adminapi.KeyList](b, atollpb.AccessOp_ACCESS_OP_LIST_KEYS, &atollpb.AccessRequest{})
	count := exectest.ResultOf[adminapi.KeyCount](b, atollpb.AccessOp_ACCESS_OP_COUNT_KEYS, &atollpb.AccessRequest{})
	largest := exectest.ResultOf[adminapi.LargestKeys](b, atollpb.AccessOp_ACCESS_OP_LARGEST_KEYS, &atollpb.AccessRequest{})
	if !list.Restricted || list.Databases[0].Keys != 0 || count.Count != 3 || len(largest.Keys) != 3 || largest.Total != 0 || !largest.Restricted {
		t.Errorf("the list is %+v, the count %+v, and the largest keys are %+v", list, count, largest)
	}
	for _, key := range []string{"z", "inbox:1", "inbox:missing", "user:2:secret"} {
		b.WantForbidden(atollpb.AccessOp_ACCESS_OP_GET_KEY, key, "key")
	}
	if b.Value("cache:1").ReadOnly || !b.Value("config:1").ReadOnly {
		t.Error("the wrong key is read-only")
	}

	b.UseRules("~*:cart")
	next := exectest.ResultOf[adminapi.KeyList](b, atollpb.AccessOp_ACCESS_OP_LIST_KEYS, &atollpb.AccessRequest{}).Next
	if cursor, err := base64.RawURLEncoding.DecodeString(next); err != nil || next == "" || strings.Contains(string(cursor), "a:") {
		t.Errorf("the cursor is %q: %v", cursor, err)
	}
	b.WantList(&atollpb.AccessRequest{}, 2, "user:1:cart")
}

func TestBrowsingNeedsItsCommands(t *testing.T) {
	b := exectest.NewKeysBench(t)
	for _, sample := range keytypetest.Samples(t) {
		if !sample.Large {
			for _, words := range sample.WriteCommands(sample.Type.Info().APIName) {
				b.Do(words...)
			}
		}
	}
	commands := map[string]string{
		"string": "get", "hash": "hgetall", "list": "lrange", "set": "smembers", "zset": "zrange", "stream": "xrange", "json": "json.get", "bloom": "bf.info",
		"timeseries": "ts.range", "tdigest": "tdigest.quantile", "sortedint": "sirange",
	}
	for _, info := range keytype.All() {
		command := commands[info.APIName]
		b.UseRules("-" + command)
		b.WantForbidden(atollpb.AccessOp_ACCESS_OP_GET_KEY, info.APIName, command)
		b.UseRules("+type +" + command)
		if v := b.Value(info.APIName); v.Key.Type != info.APIName || v.Groups != nil {
			t.Errorf("with %s: %+v", command, v)
		}
	}
	b.UseRules("-scan")
	for _, op := range []atollpb.AccessOp{
		atollpb.AccessOp_ACCESS_OP_LIST_KEYS, atollpb.AccessOp_ACCESS_OP_COUNT_KEYS, atollpb.AccessOp_ACCESS_OP_LARGEST_KEYS, atollpb.AccessOp_ACCESS_OP_DELETE_KEYS,
	} {
		b.WantForbidden(op, "s", "scan")
	}
	b.UseRules("-unlink")
	b.WantForbidden(atollpb.AccessOp_ACCESS_OP_DELETE_KEYS, "missing", "unlink")
}

func TestRulesLimitDeletion(t *testing.T) {
	b := exectest.NewKeysBench(t)
	b.Do("MSET", "cache:1", "v", "cache:2", "v", "config:1", "v", "cookie:1", "v", "count", "v")
	b.UseRules("~cache:* %R~config:* %W~cookie:*")
	b.WantForbidden(atollpb.AccessOp_ACCESS_OP_DELETE_KEYS, "config:", "nothing was deleted")
	step := exectest.ResultOf[adminapi.KeyCount](b, atollpb.AccessOp_ACCESS_OP_DELETE_KEYS, &atollpb.AccessRequest{Subject: []byte("c")})
	if step != (adminapi.KeyCount{Count: 2, Skipped: 1}) || b.Do("EXISTS", "config:1", "cookie:1", "count") != ":3\r\n" {
		t.Errorf("the step is %+v", step)
	}
}

func TestKeyBrowserPagesLargePackedValues(t *testing.T) {
	exectest.ForEachWholeType(t, func(t *testing.T, w *exectest.WholeType) {
		b := exectest.NewKeysBench(t)
		b.Do(strings.Fields(w.FillLine("k", 0, 250))...)
		request := &atollpb.AccessRequest{Subject: []byte("k")}
		names := map[string]bool{}
		var sizes []int
		for len(sizes) == 0 || request.After != "" && len(sizes) < 10 {
			page := exectest.ResultOf[adminapi.KeyValue](b, atollpb.AccessOp_ACCESS_OP_GET_KEY, request)
			request.After = page.Next
			sizes = append(sizes, len(page.Entries))
			for _, e := range page.Entries {
				names[e.Name.Text] = true
			}
		}
		if !slices.Equal(sizes, []int{100, 100, 50}) || len(names) != 250 {
			t.Errorf("pages of %v entries, with %d names", sizes, len(names))
		}
	})
}
