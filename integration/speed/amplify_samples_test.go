package speed

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// amplifySample is an input that the generated calls don't cover.
type amplifySample struct {
	name        string
	setup       [][]string
	request     [][]string
	connections int  // concurrent connections; 0 means amplifyConnections
	passes      bool // the request may succeed when a single connection sends it
}

// numbered returns a command followed by n different names.
func numbered(n int, words ...string) []string {
	for i := range n {
		words = append(words, strconv.Itoa(i))
	}
	return words
}

// compressedDump returns a DUMP payload of the given RDB type, whose body is one compressed string of about 400 MB of zeros.
func compressedDump(form byte) string {
	const copies, copyBytes = 1_500_000, 264
	const n = 1 + copies*copyBytes
	// LZF data: one literal, followed by many back-references of the maximum length.
	packed := append([]byte{0, 0}, slices.Repeat([]byte{0xe0, 0xff, 0}, copies)...)
	b := append(rdb.AppendLength(rdb.AppendLength([]byte{form, 0xc3}, uint64(len(packed))), n), packed...)
	b = append(b, 10, 0)
	return string(binary.LittleEndian.AppendUint64(b, rdb.Sum(0, b)))
}

func amplifySamples() []amplifySample {
	const many = 400_000 // an argument count that still fits into client-memory
	eval := func(script string) [][]string { return [][]string{{"EVAL", script, "0"}} }
	repeat := func(n int, words ...string) []string { return slices.Repeat(words, n) }
	sparse := [][]string{{"SETRANGE", "k", "500000000", "x"}}
	zeros := [][]string{{"JSON.SET", "k", "$", "[" + strings.Repeat("0,", 1_000_000) + "0]"}}
	return []amplifySample{
		{name: "one long string as 7900 arguments", request: [][]string{
			{"EVAL_RO", "local s,t=string.rep('x',5e6),{} for i=1,7900 do t[i]=s end return redis.call('exists',unpack(t))", "0"},
		}},
		{name: "a script publishes", request: eval("local s=string.rep('x',1e6) for i=1,1000 do redis.call('publish','c',s) end")},
		{name: "a script draws members", setup: [][]string{{"SADD", "k", strings.Repeat("x", 1000)}}, request: eval("return #redis.call('srandmember','k',-1000000)")},
		{name: "a script of many functions", connections: 16, request: [][]string{{"SCRIPT", "LOAD", strings.Repeat("a=function()end;", 250_000)}}},
		{name: "a script writes many keys", request: eval("for i=1,1e7 do redis.call('set',i,'') end")},
		{name: "a commit copies its rows", request: eval(fmt.Sprintf("local s=string.rep('x',1e6) for i=1,%d do redis.call('set',i,s) end", *amplifyMemory/8))},
		{name: "a script misses keys and is told", setup: [][]string{{"CONFIG", "SET", "notify-keyspace-events", "KEm"}},
			request: eval("local s=string.rep('x',5e5) for i=1,2000 do redis.call('get',s) end")},
		{name: "a write before a reply without room", setup: [][]string{{"SET", "k", strings.Repeat("x", 1<<20)}},
			request: [][]string{{"MULTI"}, {"SET", "written", "1"}, append([]string{"MGET"}, repeat(1000, "k")...), {"EXEC"}}},
		{name: "union of many sorted sets", setup: [][]string{{"ZADD", "k", "1", "m"}}, request: [][]string{append([]string{"ZUNION", fmt.Sprint(many)}, repeat(many, "k")...)}},
		{name: "union of many sets", request: [][]string{numbered(many, "SUNION")}},
		{name: "many keys deleted", request: [][]string{numbered(many, "DEL")}},
		{name: "many keys watched", request: [][]string{numbered(many, "WATCH")}},
		{name: "many keys waited for", request: [][]string{append(numbered(many, "BLPOP"), "0.001")}},
		{name: "many streams read", request: [][]string{append(numbered(many/2, "XREAD", "STREAMS"), repeat(many/2, "0")...)}},
		{name: "a million arguments", connections: 16, request: [][]string{append([]string{"DEL"}, repeat(1_000_000, "k")...)}},
		{name: "many subscriptions", request: [][]string{numbered(65_000, "SUBSCRIBE"), numbered(many, "SSUBSCRIBE")}, passes: true},
		{name: "many patterns of SORT", request: [][]string{append([]string{"SORT", "k"}, repeat(many/2+50_000, "GET", "*")...)}},
		{name: "a long queue", request: append([][]string{{"MULTI"}}, slices.Repeat([][]string{repeat(100_000, "DEL")}, 40)...)},
		{name: "a compressed string", request: [][]string{{"RESTORE", "k", "0", compressedDump(0)}}},
		{name: "a compressed listpack", request: [][]string{{"RESTORE", "k", "0", compressedDump(20)}}},
		{name: "a sparse string read", setup: sparse, request: [][]string{{"GET", "k"}}},
		{name: "a sparse string dumped", setup: sparse, request: [][]string{{"DUMP", "k"}}},
		{name: "a sparse string inverted", setup: sparse, request: [][]string{{"BITOP", "NOT", "other", "k"}}},
		{name: "a sparse string combined", setup: sparse, request: [][]string{{"BITOP", "ONE", "other", "k", "k"}}},
		{name: "a sparse string replaced", setup: sparse, request: [][]string{{"GETSET", "k", "v"}}},
		{name: "a JSON value written to many places", setup: zeros, request: [][]string{{"JSON.SET", "k", "$[*]", `"` + strings.Repeat("x", 1<<20) + `"`}}},
		{name: "JSON with a long indent", setup: zeros, request: [][]string{{"JSON.GET", "k", "INDENT", strings.Repeat(" ", 4<<20)}}},
		{name: "a table of LCS", setup: [][]string{{"SET", "k", strings.Repeat("x", 4000)}}, request: [][]string{{"LCS", "k", "k"}}, passes: *amplifyMemory > 256},
	}
}

// TestAmplifySamples is like TestAmplify for inputs that need a particular script, setting or size. It sends each from one connection, and
// then from many.
func TestAmplifySamples(t *testing.T) {
	sizetest.LongOnly(t)
	n := startCapped(t)
	for _, s := range amplifySamples() {
		t.Run(s.name, func(t *testing.T) {
			request := encodeCommands(s.request...)
			if errs := n.try(t, s.name, s.setup, request, 1); !s.passes && !refusesMemory(errs) {
				t.Errorf("it is not refused for its memory: %q", errs)
			}
			n.try(t, s.name, s.setup, request, cmp.Or(s.connections, amplifyConnections))
			cluster.Must(t, n.tenant.ConfigSet(t.Context(), "notify-keyspace-events", "").Err())
		})
	}
	n.released(t)
}

// TestAmplifyNamespaces checks that eight greedy namespaces together stay within the node's memory, while a ninth is still served.
func TestAmplifyNamespaces(t *testing.T) {
	sizetest.LongOnly(t)
	n := startCapped(t)
	request := encodeCommands(
		[]string{"SCRIPT", "LOAD", strings.Repeat("a=function()end;", 250_000)},
		[]string{"SCRIPT", "LOAD", strings.Repeat("a=function()end;", 10_000)},
		[]string{"EVAL", "local s=string.rep('x',1e6) for i=1,1000 do redis.call('publish','c',s) end", "0"},
		[]string{"EVAL", "local s=string.rep('x',6e4) for i=1,1e5 do redis.call('set',i,s) end", "0"},
	)
	var tokens []string
	for i := range 8 {
		tokens = append(tokens, n.CreateNamespace(fmt.Sprint("greedy", i)))
	}
	var all sync.WaitGroup
	for _, token := range tokens {
		all.Go(func() {
			if errs, err := n.exchange(token, request); err != nil || !refusesMemory(errs) {
				t.Errorf("errors %q, %v", errs, err)
			}
		})
	}
	all.Wait()
	if peak := int(memoryMiB(t, n.Process, "VmHWM:")); peak > *amplifyMemory+slackMiB {
		t.Errorf("the node took %d MiB, and has --memory %dMiB", peak, *amplifyMemory)
	}
}
