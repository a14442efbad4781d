package operations

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// browsed is a namespace whose data a test writes with a Redis client, and reads through the admin API.
type browsed struct {
	*testing.T
	name  string
	api   *adminapi.Client
	redis *redis.Client
	own   *adminapi.Client // With the tenant's token, unlike api.
}

func newBrowsed(t *testing.T, p *cluster.Process, name string) *browsed {
	token := p.CreateNamespace(name)
	own, err := cluster.NewAdminClient(p.HTTPAddr, token)
	cluster.Must(t, err)
	t.Cleanup(own.Close)
	return &browsed{t, name, p.Admin(), p.Redis(token), own}
}

func (b *browsed) do(args ...any) any {
	b.Helper()
	got, err := b.redis.Do(b.Context(), args...).Result()
	cluster.Must(b.T, err)
	return got
}

// fill creates n strings whose names are prefix and six digits.
func (b *browsed) fill(prefix string, n int) {
	b.Helper()
	for from := 0; from < n; from += 5000 {
		args := []any{"MSET"}
		for i := from; i < min(n, from+5000); i++ {
			args = append(args, fmt.Sprintf("%s%06d", prefix, i), "v")
		}
		b.do(args...)
	}
}

func (b *browsed) update(in adminapi.UpdateNamespace) {
	b.Helper()
	_, err := b.api.UpdateNamespace(b.Context(), b.name, in)
	cluster.Must(b.T, err)
}

func (b *browsed) keys(q adminapi.KeyQuery) (keys []adminapi.Key, pages int) {
	b.Helper()
	return cluster.BrowseKeys(b.T, b.api, b.name, q)
}

func (b *browsed) value(key string) (text string, entries []adminapi.Entry, pages int) {
	b.Helper()
	return cluster.BrowseValue(b.T, b.api, b.name, key)
}

// stat returns a counter of the namespace's INFO.
func (b *browsed) stat(name string) int {
	b.Helper()
	_, rest, found := strings.Cut(b.do("INFO", "everything").(string), "\n"+name+":")
	if !found {
		b.Fatalf("INFO has no %s", name)
	}
	n, _ := strconv.Atoi(strings.Fields(rest)[0])
	return n
}

func TestBrowseKeys(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		p := cluster.StartServer(t)
		for name, test := range map[string]func(*browsed){
			"types": browseTypes, "collections": browseCollections, "text": browseText, "hostile": browseHostile, "bounds": browseBounds, "traces": browseTraces,
		} {
			t.Run(name, func(t *testing.T) { test(newBrowsed(t, p, name)) })
		}
	})
}

func browseTypes(b *browsed) {
	b.do("SET", "string", "hello", "EX", 1000)
	b.do("HSET", "hash", "f", "v", "g", "w")
	b.do("HEXPIRE", "hash", 1000, "FIELDS", 1, "f")
	b.do("RPUSH", "list", "a", "b")
	b.do("SADD", "set", "a", "b")
	b.do("ZADD", "zset", "0.1", "b", "+inf", "a")
	b.do("XADD", "stream", "1-1", "f", "v")
	b.do("XADD", "stream", "18446744073709551615-18446744073709551615", "g", "w")
	b.do("JSON.SET", "json", "$", `{"a":1}`)
	b.do("BF.RESERVE", "bloom", "0.01", 50)
	b.do("BF.MADD", "bloom", "a", "b")
	b.do("COPY", "string", "elsewhere", "DB", 3)
	for key, want := range map[string]string{
		"string": "hello", "json": "{\n  \"a\": 1\n}", "hash": "f=v g=w ", "list": "0=a 1=b ", "set": "a b ", "zset": "b=0.1 a=inf ",
		"stream": "1-1 f=v 18446744073709551615-18446744073709551615 g=w ", "bloom": "items=2 capacity=50 ",
	} {
		text, entries, _ := b.value(key)
		if got := text + showEntries(entries); !strings.HasPrefix(got, want) {
			b.Errorf("%s is %q, want %q", key, got, want)
		}
		keys, _ := b.keys(adminapi.KeyQuery{Type: key})
		if len(keys) != 1 || keys[0].Name.Text != key || keys[0].Type != key || int64(keys[0].Bytes) != b.do("MEMORY", "USAGE", key) ||
			(keys[0].TTLMs > 0) != (key == "string") || (keys[0].Items == 2) != (text == "") {
			b.Errorf("the keys of type %s are %+v", key, keys)
		}
	}
	list, err := b.api.Keys(b.Context(), b.name, adminapi.KeyQuery{DB: 3})
	if want := []adminapi.Database{{Keys: 8}, {DB: 3, Keys: 1}}; err != nil || len(list.Keys) != 1 || !slices.Equal(list.Databases, want) {
		b.Errorf("database 3: %+v, %v", list, err)
	}
	_, err = b.api.KeyValue(b.Context(), b.name, 0, "elsewhere", "")
	cluster.WantProblem(b.T, err, adminapi.CodeNotFound, "the key was not found")
	_, err = b.api.Keys(b.Context(), b.name, adminapi.KeyQuery{DB: 16})
	cluster.WantProblem(b.T, err, adminapi.CodeInvalid, "query.db")
}

func showEntries(entries []adminapi.Entry) (text string) {
	for _, e := range entries {
		if text += e.Name.Text; e.Value != nil {
			text += "=" + e.Value.Text
		}
		text += " " + showEntries(e.Fields)
	}
	return text
}

// Paging yields each item once, also if names are too long for a cursor and all scores are equal.
func browseCollections(b *browsed) {
	for _, padding := range []string{"", strings.Repeat("x", 3000)} {
		const n = 700
		var want []string
		_, err := b.redis.Pipelined(b.Context(), func(p redis.Pipeliner) error {
			p.FlushAll(b.Context())
			for i := range n {
				id := fmt.Sprintf("%04d", i)
				want = append(want, id)
				p.HSet(b.Context(), "hash", id+padding, "v")
				p.SAdd(b.Context(), "set", id+padding)
				p.ZAdd(b.Context(), "zset", redis.Z{Score: float64(i / 250), Member: id + padding})
				p.RPush(b.Context(), "list", id+padding)
				p.Do(b.Context(), "XADD", "stream", "*", "f", id+padding)
				p.Set(b.Context(), "k:"+id+padding, "v", 0)
			}
			return nil
		})
		cluster.Must(b.T, err)
		for _, key := range []string{"hash", "set", "zset", "list", "stream"} {
			_, entries, pages := b.value(key)
			var got []string
			for _, e := range entries {
				item := &e.Name
				if key == "list" {
					item = e.Value
				} else if key == "stream" {
					item = e.Fields[0].Value
				}
				if item.Truncated != (padding != "") || len(item.Text) > 1024 || int(item.Bytes) != 4+len(padding) {
					b.Fatalf("%s has the item %+v", key, item)
				}
				got = append(got, item.Text[:4])
			}
			if key == "hash" || key == "set" {
				slices.Sort(got)
			}
			if !slices.Equal(got, want) || pages < 7 {
				b.Errorf("%s: %d pages have %v", key, pages, got)
			}
		}
		keys, _ := b.keys(adminapi.KeyQuery{Prefix: "k:"})
		if !slices.EqualFunc(keys, want, func(k adminapi.Key, id string) bool { return k.Name.Text[2:6] == id }) {
			b.Errorf("%d keys are listed", len(keys))
		}
	}
	page, err := b.api.KeyValue(b.Context(), b.name, 0, "hash", "")
	cluster.Must(b.T, err)
	unknown := page.Next[:5] + "AAAAAAAA" + page.Next[13:]
	for key, after := range map[string]string{"set": page.Next, "hash": unknown, "list": "BHg", "zset": "Aw", "stream": "not base64 \xff"} {
		_, err = b.api.KeyValue(b.Context(), b.name, 0, key, after)
		cluster.WantProblem(b.T, err, adminapi.CodeInvalid, "start again")
	}
}

func browseText(b *browsed) {
	long := strings.Repeat("€\n<b>", sizetest.Pick(b.T, 60_000, 300_000)) + "\xff\x00"
	b.do("SET", "long", long)
	if text, _, pages := b.value("long"); text != long || pages < len(long)>>14 {
		b.Errorf("%d pages have %d bytes", pages, len(text))
	}
	item := `{"a\"\\":[{},[],"€€€€€€€€€€€€{[,:\\",1.5,null],"b":{"c":[[true]]}}`
	doc := "[" + strings.Repeat(item+",", sizetest.Pick(b.T, 2000, 20_000)) + strings.Repeat("[", 100) + strings.Repeat("]", 100) + "]"
	b.do("JSON.SET", "doc", "$", doc)
	var want bytes.Buffer
	cluster.Must(b.T, json.Indent(&want, []byte(doc), "", "  "))
	if text, _, pages := b.value("doc"); text != want.String() || pages < want.Len()/(17<<10) {
		b.Errorf("%d pages have %d bytes, want %d: %.200s", pages, len(text), want.Len(), text)
	}
	b.do("SET", "", "")
	if text, _, pages := b.value(""); text != "" || pages != 1 {
		b.Errorf("the empty string is %q", text)
	}
}

func browseHostile(b *browsed) {
	names := []string{`<script>alert("x")</script>`, "a\x00\r\n\x1b[2J", "\xff\xfe", `\x41`, "A", "a*", "a?", "a[b]", "ab", "\u202eevil", "a&b=c#%2f+ "}
	for _, name := range names {
		b.do("HSET", name, name, name)
	}
	keys, _ := b.keys(adminapi.KeyQuery{})
	var got []string
	for _, k := range keys {
		if !utf8.ValidString(k.Name.Text) || strings.ContainsFunc(k.Name.Text, func(r rune) bool { return !unicode.IsPrint(r) }) {
			b.Errorf("a key is shown as %q", k.Name.Text)
		}
		name := adminapi.Unescape(k.Name.Text)
		got = append(got, name)
		if _, e, _ := b.value(name); len(e) != 1 || e[0].Name != k.Name || adminapi.Unescape(e[0].Value.Text) != name {
			b.Errorf("%q has %+v", name, e)
		}
	}
	if slices.Sort(names); !slices.Equal(got, names) {
		b.Errorf("the keys are %q", got)
	}
	for _, prefix := range []string{"a*", "a?", "a[", "\xff", `\x41`} {
		step, err := b.api.DeleteKeysPage(b.Context(), b.name, adminapi.DeleteKeys{Prefix: adminapi.Escape(prefix)})
		if err != nil || step != (adminapi.KeyCount{Count: 1}) {
			b.Errorf("deleting %q: %+v, %v", prefix, step, err)
		}
	}
	huge := strings.Repeat("\x01", 1<<20)
	b.do("SET", huge, huge)
	if keys, _ := b.keys(adminapi.KeyQuery{Prefix: `\x01`}); len(keys) != 1 || !keys[0].Name.Truncated || len(keys[0].Name.Text) != 4096 {
		b.Errorf("%d keys have a huge name", len(keys))
	}
	entry := []any{"XADD", "wide", "*", "huge", huge}
	for range 99 {
		entry = append(entry, "f", "v")
	}
	b.do(entry...)
	if _, e, _ := b.value("wide"); len(e[0].Fields) != 32 || e[0].More != 68 || e[0].Fields[0].Value.Bytes != 1<<20 {
		b.Errorf("the entry has %d fields and %d more", len(e[0].Fields), e[0].More)
	}
}

// Every request examines a bounded number of keys, and a prefix is found with a seek.
func browseBounds(b *browsed) {
	b.fill("a:", 60_000)
	b.fill("b:", 2500)
	b.do("SADD", "z:set", strings.Repeat("m", 5000))
	if keys, pages := b.keys(adminapi.KeyQuery{Type: "set"}); len(keys) != 1 || pages != 7 {
		b.Errorf("found %d sets in %d pages", len(keys), pages)
	}
	if keys, pages := b.keys(adminapi.KeyQuery{Type: "set", Prefix: "z"}); len(keys) != 1 || pages != 1 {
		b.Errorf("with a prefix, found %d sets in %d pages", len(keys), pages)
	}
	first, err := b.api.CountKeysPage(b.Context(), b.name, adminapi.KeyQuery{Prefix: "a:"})
	cluster.Must(b.T, err)
	second, err := b.api.CountKeysPage(b.Context(), b.name, adminapi.KeyQuery{Prefix: "a:", After: first.Next})
	if err != nil || first.Count != 50_000 || second != (adminapi.KeyCount{Count: 10_000}) {
		b.Errorf("counted %+v and %+v: %v", first, second, err)
	}
	// Each of 40 runs begins at the last key with a chance of a third.
	largest, err := b.api.LargestKeys(b.Context(), b.name, 0)
	if err != nil || largest.Total != 62_501 || largest.Sampled > 10_000 || len(largest.Keys) != 20 || largest.Keys[0].Name.Text != "z:set" {
		b.Errorf("the largest keys are %+v: %v", largest, err)
	}
	var steps []uint64
	for in := (adminapi.DeleteKeys{Prefix: "b:"}); steps == nil || in.After != ""; {
		step, err := b.api.DeleteKeysPage(b.Context(), b.name, in)
		cluster.Must(b.T, err)
		steps, in.After = append(steps, step.Count), step.Next
	}
	if left := b.do("DBSIZE"); !slices.Equal(steps, []uint64{1000, 1000, 500}) || left != int64(60_001) {
		b.Errorf("deleted %v, and %v keys are left", steps, left)
	}
}

// A tenant's browsing counts as commands, but leaves the hit ratio and the clients' cursors alone. Polling leaves no trace, and neither
// does an admin's browsing.
func browseTraces(b *browsed) {
	b.fill("k", 100)
	_, cursor, err := b.redis.Scan(b.Context(), 0, "", 1).Result()
	cluster.Must(b.T, err)
	stats := func() map[string]int {
		return map[string]int{"commands": b.stat("total_commands_processed"), "hits": b.stat("keyspace_hits"), "misses": b.stat("keyspace_misses")}
	}
	want := stats()
	for _, api := range []*adminapi.Client{b.api, b.own} {
		cluster.BrowseKeys(b.T, api, b.name, adminapi.KeyQuery{Type: "string"})
		cluster.BrowseValue(b.T, api, b.name, "k000001")
		_, _ = api.KeyValue(b.Context(), b.name, 0, "missing", "")
	}
	_, err = b.api.SlowLog(b.Context(), b.name)
	cluster.Must(b.T, err)
	_, err = b.api.Commands(b.Context(), b.name)
	cluster.Must(b.T, err)
	want["commands"] += 4 + 3 // Two pages, two keys, and the INFO commands.
	if got := stats(); !maps.Equal(got, want) {
		b.Errorf("the counters are %v, want %v", got, want)
	}
	b.do("SCAN", cursor)
}
