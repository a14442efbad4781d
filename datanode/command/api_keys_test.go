package command_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/internal/redis/keytype/keytypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// keysBench is a namespace that a test fills through a session, and reads through requests of the admin API.
type keysBench struct {
	*testing.T
	bench  *commandtest.Bench
	token  string // The id of the caller's token.
	do     func(args ...string) string
	passed atomic.Int64 // How far the clock has advanced, in nanoseconds.
}

func newKeysBench(t *testing.T) *keysBench {
	b, start := &keysBench{T: t, token: "t-admin"}, time.Now()
	b.bench = commandtest.NewClocked(t, func() time.Time { return start.Add(time.Duration(b.passed.Load())) })
	s := b.bench.Session(t, commandtest.AWriteSecret)
	b.do = func(args ...string) string {
		t.Helper()
		reply := b.bench.Do(t, s, args...)
		if reply[0] == '-' {
			t.Fatalf("%.100q: %s", args, reply)
		}
		return reply
	}
	return b
}

// fill creates n strings whose names are prefix and a number. options are further arguments of SET.
func (b *keysBench) fill(prefix string, n int, options ...string) {
	b.do(append([]string{"EVAL", "for i = 1, ARGV[2] do redis.call('SET', ARGV[1] .. i, 'v', unpack(ARGV, 3)) end", "0", prefix, fmt.Sprint(n)}, options...)...)
}

func (b *keysBench) serve(op atollpb.AccessOp, r *atollpb.AccessRequest) *atollpb.AccessResponse {
	r.Op, r.NamespaceId, r.TokenId, r.MayWrite = op, commandtest.AID, b.token, op == atollpb.AccessOp_ACCESS_OP_DELETE_KEYS
	return b.bench.Executor.ServeAPIRequest(b.Context(), r, nil)
}

func resultOf[T any](b *keysBench, op atollpb.AccessOp, r *atollpb.AccessRequest) (result T) {
	b.Helper()
	got := b.serve(op, r)
	if err := json.Unmarshal(got.Result, &result); err != nil {
		b.Fatalf("%v: %v", r, got)
	}
	return result
}

// list pages to the end, and returns the sorted names. That of a folder is followed by a slash.
func (b *keysBench) list(r *atollpb.AccessRequest) (names []string, pages int) {
	b.Helper()
	for ; pages == 0 || r.After != ""; pages++ {
		page := resultOf[adminapi.KeyList](b, atollpb.AccessOp_ACCESS_OP_LIST_KEYS, r)
		if n := len(page.Keys) + len(page.Folders); n > 50 || pages > 100 {
			b.Fatalf("page %d has %d rows", pages, n)
		}
		for _, key := range page.Keys {
			names = append(names, adminapi.Unescape(key.Name.Text))
		}
		for _, folder := range page.Folders {
			names = append(names, adminapi.Unescape(folder.Text)+"/")
		}
		r.After = page.Next
	}
	slices.Sort(names)
	return names, pages
}

func (b *keysBench) wantList(r *atollpb.AccessRequest, wantPages int, want ...string) {
	b.Helper()
	if got, pages := b.list(r); !slices.Equal(got, want) || pages != wantPages {
		b.Errorf("%v: got %.200q in %d pages, want %q in %d", r, got, pages, want, wantPages)
	}
}

func (b *keysBench) value(key string) adminapi.KeyValue {
	b.Helper()
	return resultOf[adminapi.KeyValue](b, atollpb.AccessOp_ACCESS_OP_GET_KEY, &atollpb.AccessRequest{Subject: []byte(key)})
}

// The names consist of the separator, its neighbours in byte order, and the lowest and highest bytes.
func TestFoldersAndPatternsMatchAModel(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, clusterMode := range []bool{false, true} {
		b, view, random := newKeysBench(t), commandtest.FullView(1000), rand.New(rand.NewPCG(seedtest.Seed(t), 0))
		types := map[string]string{}
		for range 3000 {
			name := make([]byte, random.IntN(8))
			for i := range name {
				name[i] = "\x009:;a\xff"[random.IntN(6)]
			}
			types[string(name)] = []string{"string", "set", "expired"}[random.IntN(3)]
		}
		for name, kind := range types {
			b.do(map[string][]string{"string": {"SET", name, "v"}, "set": {"SADD", name, "m"}, "expired": {"SETEX", name, "1", "v"}}[kind]...)
		}
		b.passed.Store(int64(time.Hour))
		view.Namespaces[1].ClusterMode = clusterMode
		b.bench.InstallView(t, view)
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
					flat, _ := b.list(request(false))
					grouped, _ := b.list(request(true))
					count := resultOf[adminapi.KeyCount](b, atollpb.AccessOp_ACCESS_OP_COUNT_KEYS, request(false)).Count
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
	b := newKeysBench(t)
	b.fill("big:", 10_100)
	b.fill("old:", 10_100, "EX", "1")
	b.do("MSET", "a", "v", "big;", "v", "user:1:cart", "v", "user:2", "v")
	b.wantList(&atollpb.AccessRequest{Folders: true}, 1, "a", "big:/", "big;", "old:/", "user:/")
	b.wantList(&atollpb.AccessRequest{Pattern: []byte("user:*t")}, 1, "user:1:cart")
	b.wantList(&atollpb.AccessRequest{Pattern: []byte("*:cart")}, 3, "user:1:cart")
	b.passed.Store(int64(time.Hour))
	b.wantList(&atollpb.AccessRequest{Folders: true}, 2, "a", "big:/", "big;", "user:/")
}

func TestCostlyPatternDeletesNothing(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := newKeysBench(t)
	match := strings.Repeat("a", 1000) + "b"
	b.do("MSET", "0"+match, "v", strings.Repeat("a", 100_000), "v")
	got := b.serve(atollpb.AccessOp_ACCESS_OP_DELETE_KEYS, &atollpb.AccessRequest{Pattern: []byte("*" + match)})
	if got.ProblemCode != adminapi.CodeInvalid || !strings.HasPrefix(got.Problem, "pattern: ") || b.do("DBSIZE") != ":2\r\n" {
		t.Error(got)
	}
}

func TestValueHasFieldExpiries(t *testing.T) {
	b := newKeysBench(t)
	for key, value := range map[string]string{"packed": "v", "spread": strings.Repeat("v", 100_000)} {
		b.do("HSET", key, "kept", value, "soon", "v", "later", "v")
		b.do("HPEXPIRE", key, "1000", "FIELDS", "1", "soon")
		b.do("HPEXPIRE", key, "9000", "FIELDS", "1", "later")
		b.passed.Add(int64(2 * time.Second))
		got := map[string]int64{}
		for _, e := range b.value(key).Entries {
			got[e.Name.Text] = e.TTLMs
		}
		if fmt.Sprint(got) != "map[kept:0 later:7000]" {
			t.Errorf("%s has %v", key, got)
		}
	}
}

func TestValueHasConsumerGroups(t *testing.T) {
	b := newKeysBench(t)
	for i := range 5 {
		b.do("XADD", "s", fmt.Sprintf("%d-0", i+1), "f", "v")
	}
	for i := range 60 {
		b.do("XGROUP", "CREATE", "s", fmt.Sprintf("g%02d", i), "0")
	}
	b.do("XREADGROUP", "GROUP", "g00", "ada", "COUNT", "3", "STREAMS", "s", ">")
	b.do("XGROUP", "CREATECONSUMER", "s", "g00", "bob")
	b.do("XACK", "s", "g00", "1-0")
	b.do("XACK", "s", "g00", "2-0")
	v := b.value("s")
	if first, _ := json.Marshal(v.Groups[0]); len(v.Groups) != 50 || v.MoreGroups != 10 ||
		string(first) != `{"name":{"text":"g00","bytes":3},"consumers":2,"pending":1,"last_delivered_id":"3-0","lag":2}` {
		t.Errorf("%d groups and %d more, of which the first is %s", len(v.Groups), v.MoreGroups, first)
	}
	b.do("XDEL", "s", "4-0")
	if lag := b.value("s").Groups[0].Lag; lag != nil {
		t.Errorf("after a deletion, the lag is %d", *lag)
	}
}

func (b *keysBench) useRules(rules string) {
	b.token = "t-app"
	setRules(b, b.bench, rules)
}

func (b *keysBench) wantForbidden(op atollpb.AccessOp, subject, text string) {
	b.Helper()
	if got := b.serve(op, &atollpb.AccessRequest{Subject: []byte(subject)}); got.ProblemCode != adminapi.CodeForbidden || !strings.Contains(strings.ToUpper(got.Problem), strings.ToUpper(text)) {
		b.Errorf("%v of %q: got %v, want a refusal with %q", op, subject, got, text)
	}
}

func TestRulesHideKeys(t *testing.T) {
	b := newKeysBench(t)
	b.fill("a:", 10_100)
	b.do("MSET", "cache:1", "v", "config:1", "v", "inbox:1", "v", "user:1:cart", "v", "user:2:secret", "v", "z", "v")
	b.useRules("~cache:* %R~config:* %W~inbox:* ~user:*:cart")
	b.wantList(&atollpb.AccessRequest{}, 1, "cache:1", "config:1", "user:1:cart")
	b.wantList(&atollpb.AccessRequest{Folders: true}, 1, "cache:/", "config:/", "user:/")
	b.wantList(&atollpb.AccessRequest{Folders: true, Subject: []byte("user:")}, 1, "user:1:/")
	b.wantList(&atollpb.AccessRequest{Subject: []byte("a:")}, 1)
	list := resultOf[adminapi.KeyList](b, atollpb.AccessOp_ACCESS_OP_LIST_KEYS, &atollpb.AccessRequest{})
	count := resultOf[adminapi.KeyCount](b, atollpb.AccessOp_ACCESS_OP_COUNT_KEYS, &atollpb.AccessRequest{})
	largest := resultOf[adminapi.LargestKeys](b, atollpb.AccessOp_ACCESS_OP_LARGEST_KEYS, &atollpb.AccessRequest{})
	if !list.Restricted || list.Databases[0].Keys != 0 || count.Count != 3 || len(largest.Keys) != 3 || largest.Total != 0 || !largest.Restricted {
		t.Errorf("the list is %+v, the count %+v, and the largest keys are %+v", list, count, largest)
	}
	for _, key := range []string{"z", "inbox:1", "inbox:missing", "user:2:secret"} {
		b.wantForbidden(atollpb.AccessOp_ACCESS_OP_GET_KEY, key, "key")
	}
	if b.value("cache:1").ReadOnly || !b.value("config:1").ReadOnly {
		t.Error("the wrong key is read-only")
	}

	b.useRules("~*:cart")
	next := resultOf[adminapi.KeyList](b, atollpb.AccessOp_ACCESS_OP_LIST_KEYS, &atollpb.AccessRequest{}).Next
	if cursor, err := base64.RawURLEncoding.DecodeString(next); err != nil || next == "" || strings.Contains(string(cursor), "a:") {
		t.Errorf("the cursor is %q: %v", cursor, err)
	}
	b.wantList(&atollpb.AccessRequest{}, 2, "user:1:cart")
}

func TestBrowsingNeedsItsCommands(t *testing.T) {
	b := newKeysBench(t)
	for _, sample := range keytypetest.Samples(t) {
		if !sample.Large {
			for _, words := range sample.WriteCommands(sample.Type.Info().APIName) {
				b.do(words...)
			}
		}
	}
	commands := map[string]string{
		"string": "get", "hash": "hgetall", "list": "lrange", "set": "smembers", "zset": "zrange", "stream": "xrange", "json": "json.get", "bloom": "bf.info",
		"timeseries": "ts.range", "tdigest": "tdigest.quantile", "sortedint": "sirange",
	}
	for _, info := range keytype.All() {
		command := commands[info.APIName]
		b.useRules("-" + command)
		b.wantForbidden(atollpb.AccessOp_ACCESS_OP_GET_KEY, info.APIName, command)
		b.useRules("+type +" + command)
		if v := b.value(info.APIName); v.Key.Type != info.APIName || v.Groups != nil {
			t.Errorf("with %s: %+v", command, v)
		}
	}
	b.useRules("-scan")
	for _, op := range []atollpb.AccessOp{
		atollpb.AccessOp_ACCESS_OP_LIST_KEYS, atollpb.AccessOp_ACCESS_OP_COUNT_KEYS, atollpb.AccessOp_ACCESS_OP_LARGEST_KEYS, atollpb.AccessOp_ACCESS_OP_DELETE_KEYS,
	} {
		b.wantForbidden(op, "s", "scan")
	}
	b.useRules("-unlink")
	b.wantForbidden(atollpb.AccessOp_ACCESS_OP_DELETE_KEYS, "missing", "unlink")
}

func TestRulesLimitDeletion(t *testing.T) {
	b := newKeysBench(t)
	b.do("MSET", "cache:1", "v", "cache:2", "v", "config:1", "v", "cookie:1", "v", "count", "v")
	b.useRules("~cache:* %R~config:* %W~cookie:*")
	b.wantForbidden(atollpb.AccessOp_ACCESS_OP_DELETE_KEYS, "config:", "nothing was deleted")
	step := resultOf[adminapi.KeyCount](b, atollpb.AccessOp_ACCESS_OP_DELETE_KEYS, &atollpb.AccessRequest{Subject: []byte("c")})
	if step != (adminapi.KeyCount{Count: 2, Skipped: 1}) || b.do("EXISTS", "config:1", "cookie:1", "count") != ":3\r\n" {
		t.Errorf("the step is %+v", step)
	}
}
