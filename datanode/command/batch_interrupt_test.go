package command_test

import (
	"fmt"
	"math"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/host/race"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// newPackingBench returns a bench that packs small collections, as a server does.
func newPackingBench(t *testing.T) *commandtest.Bench {
	b := commandtest.New(t)
	b.Env.Data.Limits = datatype.DefaultLimits
	return b
}

// TestCostDecidesWhereARequestRuns: the same request stays on the loop for small values, and leaves it for large ones.
func TestCostDecidesWhereARequestRuns(t *testing.T) {
	sizetest.MediumOrLong(t)
	requests := []string{ // # stands for the number of elements.
		"HGETALL hash", "SMEMBERS set", "LRANGE list 0 -1", "ZRANGEBYSCORE zset -inf +inf", "LPOS list none", "SORT list", "SORT list BY w*",
		"SUNIONSTORE union set set", "ZRANGESTORE range zset 0 -1", "COPY hash copy", "DUMP hash", "HSCAN hash 0 COUNT #", "KEYS *", "XRANGE stream - +",
		"SRANDMEMBER few -#", "LCS text text", "LCS text text LEN", "BITCOUNT bits", "JSON.GET doc $..[?(@>0)]",
		"MULTI;INCR n;HGETALL hash;PUBLISH c m;EXEC", "WATCH n;GET n;MULTI;INCR n;SMEMBERS set;EXEC;UNWATCH", "SET k v;PUBLISH c m;SELECT 0;HKEYS hash",
		"EVAL for\ti=1,#*100\tdo\tend 0", "EVAL redis.call('INCR','n')return\tredis.call('HGETALL','hash') 0", "MULTI;EVAL return\tredis.call('HVALS',KEYS[1]) 1 hash;EXEC",
		"XRANGE wide - +", "SORT short" + strings.Repeat(" GET none", 100), "SORT subnormal", "JSON.GET tiny $[?(@>1)]", "DUMP series",
		"BF.MEXISTS bloom" + strings.Repeat(" a", 30), "GEOSEARCH geo FROMLONLAT 1 1 BYRADIUS 1 km COUNT 1",
		"EVAL string.rep('x',#*100) 0", "EVAL local\ts=('x'):rep(#*10)return{s,s,s,s,s,s,s,s,s,s} 0",
		"EVAL local\ts=('x'):rep(#*10)redis.pcall('ECHO',s,s,s,s,s,s,s,s,s,s) 0", "EVAL for\ti=1,#/100\tdo\ttonumber('5e-324')end 0",
		"EVAL cjson.decode('['..('5e-324,'):rep(#/100)..'1]') 0", "EVAL for\ti=1,#/100\tdo\tmath.fmod(1e308,3)end 0",
		"EVAL for\ti=1,#/100\tdo\tstring.format('%f',1e308)end 0", "EVAL for\ti=1,#/10\tdo\tcjson.new()end 0",
		"EVAL for\ti=1,#/10\tdo\tcoroutine.create(function()end)end 0", "EVAL cjson.encode(('/'):rep(#*3)) 0",
		"EVAL string.format('%q',string.char(0):rep(#*3)) 0", "EVAL redis.call('RESTORE','expired',1,redis.call('GET','dump'),'ABSTTL') 0",
		"EVAL redis.call('RESTORE','restored',0,redis.call('DUMP','tiny'),'REPLACE') 0",
		"EVAL redis.call('JSON.GET','empty','$[?(@==['..('5e-324,'):rep(#/500)..'1])]') 0",
	}
	for elements, stays := range map[int]bool{10: true, 6000: false} {
		b := newPackingBench(t)
		exectest.SetRequestBudget(b, func() time.Duration { return 50 * time.Microsecond })
		s := b.Session(t, commandtest.AWriteSecret)
		fill := [][]string{
			{"SADD", "few", "a"}, {"SET", "text", strings.Repeat("t", elements/5)}, {"SETBIT", "bits", strconv.Itoa(elements * 8000), "1"},
			{"JSON.SET", "doc", "$", "[" + strings.Repeat("1,", 5*elements) + "1]"},
			strings.Fields("XADD wide *" + strings.Repeat(" f v", elements)),
			{"EVAL", "redis.call('SET','dump',redis.call('DUMP','wide'))", "0"},
			strings.Fields("RPUSH short 1" + strings.Repeat(" 1", elements/30)),
			strings.Fields("RPUSH subnormal 1" + strings.Repeat(" 5e-324", elements/100)),
			{"JSON.SET", "tiny", "$", "[" + strings.Repeat("5e-324,", elements/100) + "1]"},
			{"JSON.SET", "empty", "$", "[]"},
			{"BF.INSERT", "bloom", "CAPACITY", "1", "ERROR", fmt.Sprint("1e-", 2+elements/30), "ITEMS", "a"},
		}
		for i := range elements {
			n := strconv.Itoa(i)
			fill = append(fill, []string{"HSET", "hash", n, n}, []string{"SADD", "set", n}, []string{"RPUSH", "list", n},
				[]string{"ZADD", "zset", n, n}, []string{"XADD", "stream", "*", "f", n}, []string{"SET", n, n})
			fill = append(fill, []string{"GEOADD", "geo", "1", "1", strconv.Itoa(i / 15)},
				[]string{"TS.ADD", "series", strconv.Itoa(2 * i), "1"}, []string{"TS.ADD", "series", strconv.Itoa(2*i + 1), "1"})
		}
		b.Pipeline(t, s, fill...)
		batcher := b.Executor.NewBatcher()
		for _, request := range requests {
			lines := strings.Split(strings.ReplaceAll(request, "#", strconv.Itoa(elements)), ";")
			if strings.HasPrefix(request, "EVAL") { // The first call finds out that the script has undeclared keys.
				b.Do(t, s, strings.Split(lines[0], " ")...)
			}
			c := newLoopClient(t, b, commandtest.AWriteSecret, lines...)
			exectest.IterateWhileAdded(t, batcher, c)
			if stayed := len(c.Pending) == 0; stayed != stays {
				t.Errorf("%q on %d elements: stayed on the loop: %v", request, elements, stayed)
			}
			if got := c.FinishAlone(t, b); strings.HasPrefix(got, "-") || strings.Contains(got, "\r\n-") {
				t.Errorf("%q on %d elements: got %.200q", request, elements, got)
			}
		}
	}
}

// TestOthersPayForOneInterruption: however many requests of a batch are interrupted, no other runs more than twice.
func TestOthersPayForOneInterruption(t *testing.T) {
	t.Run("one shard", func(t *testing.T) { testOthersPayForOneInterruption(t, false) })
	t.Run("four shards", func(t *testing.T) { testOthersPayForOneInterruption(t, true) })
}

func testOthersPayForOneInterruption(t *testing.T, sharded bool) {
	calls := map[string]int{}
	b := withCommand(t, "work", func(c *family.Ctx) {
		calls[string(c.Args[1])]++
		if strings.HasPrefix(string(c.Args[1]), "long") {
			store.WorkBudget(c.Tx).Require(time.Second)
		}
		c.Out.OK()
	})
	if sharded {
		b.InstallShards(t, nil, 1, 1, 1, 1)
	}
	var clients []*exectest.LoopClient
	for i := range 8 {
		clients = append(clients, newLoopClient(t, b, commandtest.AWriteSecret, fmt.Sprint("WORK short", i), "INCR n"),
			newLoopClient(t, b, commandtest.AWriteSecret, "INCR n", fmt.Sprint("WORK long", i)))
	}
	exectest.Iterate(t, b.Executor.NewBatcher(), clients...)
	for i, c := range clients {
		if len(c.Pending) != i%2 {
			t.Errorf("client %d has %d commands left", i, len(c.Pending))
		}
		c.FinishAlone(t, b)
	}
	for key, n := range calls {
		if n > 2 {
			t.Errorf("WORK %s ran %d times", key, n)
		}
	}
	exectest.Expect(t, b, clients[0].Session, "INCR n", ":17")
}

// TestTimeSlice: requests that each fit their budget can't make an iteration long together.
func TestTimeSlice(t *testing.T) {
	b := withCommand(t, "work", func(c *family.Ctx) {
		store.WorkBudget(c.Tx).Spend(200 * time.Microsecond)
		c.Out.OK()
	})
	first := newLoopClient(t, b, commandtest.AWriteSecret, "WORK k", "WORK k", "WORK k")
	second := newLoopClient(t, b, commandtest.AWriteSecret, "MULTI", "WORK k", "EXEC")
	quiet := newLoopClient(t, b, commandtest.BWriteSecret, "INCR n")
	batcher := b.Executor.NewBatcher()
	for _, want := range []string{"+OK\r\n+OK\r\n|+OK\r\n+QUEUED\r\n|:1\r\n", "+OK\r\n|*1\r\n+OK\r\n|"} {
		exectest.Iterate(t, batcher, first, second, quiet)
		if got := first.Take() + "|" + second.Take() + "|" + quiet.Take(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestWatchSeesWritesOfItsOwnBatch: an earlier request's write is not yet committed when EXEC has its turn.
func TestWatchSeesWritesOfItsOwnBatch(t *testing.T) {
	for write, want := range map[string]string{
		"HSET h a 2": "*-1", "HSET h a 1": "*-1", "DEL h": "*-1", "MULTI;HSET h c 1;EXEC": "*-1", "HSETNX h a 2": "*1", "SET other 1": "*1",
	} {
		b := newPackingBench(t)
		b.Env.Data.Limits = datatype.LimitsOf(1, 40)
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "HSET h a 1 b 1", ":2")
		batcher := b.Executor.NewBatcher()
		watcher := newLoopClient(t, b, commandtest.AWriteSecret, "WATCH h", "MULTI", "INCR n")
		exectest.IterateWhileAdded(t, batcher, watcher)
		watcher.Take()
		watcher.Pending = pipelineOf("EXEC")
		exectest.Iterate(t, batcher, newLoopClient(t, b, commandtest.AWriteSecret, strings.Split(write, ";")...), watcher)
		if got := watcher.Take(); !strings.HasPrefix(got, want) {
			t.Errorf("after %q: got %q, want %s", write, got, want)
		}
	}
}

// TestInterruptedRequestIsChargedOnce: the rate limit has room for exactly the commands that are sent.
func TestInterruptedRequestIsChargedOnce(t *testing.T) {
	admitted := func(budget time.Duration) string {
		b := commandtest.New(t)
		now := time.Now()
		b.Env.Clock = func() time.Time { return now }
		exectest.SetRequestBudget(b, func() time.Duration { return budget })
		exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: &atollpb.Limit{Hard: 10}})
		c := newLoopClient(t, b, commandtest.AWriteSecret)
		var replies strings.Builder
		for range 20 {
			c.Pending = pipelineOf("INCR n", "INCR n")
			exectest.IterateWhileAdded(t, b.Executor.NewBatcher(), c)
			replies.WriteString(c.FinishAlone(t, b))
		}
		return replies.String()
	}
	if got, want := admitted(1), admitted(time.Second); got != want || !strings.Contains(want, "LIMIT") {
		t.Errorf("with interruptions %q, without %q", got, want)
	}
}

// TestInterruptedWriterServesBlockedClients interrupts a push at every point, also while it serves the clients that wait for its key.
func TestInterruptedWriterServesBlockedClients(t *testing.T) {
	b := newPackingBench(t)
	batcher := b.Executor.NewBatcher()
	writer := newLoopClient(t, b, commandtest.AWriteSecret)
	waiters := []*exectest.LoopClient{newLoopClient(t, b, commandtest.AWriteSecret), newLoopClient(t, b, commandtest.AWriteSecret)}
	for budget := 50 * time.Nanosecond; budget < 8*time.Microsecond; budget += 50 * time.Nanosecond {
		exectest.SetRequestBudget(b, func() time.Duration { return time.Second })
		for _, w := range waiters {
			w.Pending = pipelineOf("BLPOP l 0")
			blockInLoop(t, batcher, w)
		}
		exectest.SetRequestBudget(b, func() time.Duration { return budget })
		writer.Pending = pipelineOf("RPUSH l a b", "LPOP l")
		exectest.IterateWhileAdded(t, batcher, writer)
		if got := writer.FinishAlone(t, b); got != ":2\r\n$-1\r\n" {
			t.Fatalf("with a budget of %v, the writer got %q", budget, got)
		}
		<-waiters[0].Woken
		<-waiters[1].Woken
		exectest.Iterate(t, batcher, waiters...)
		if got := waiters[0].Take() + waiters[1].Take(); got != keyed("l", "a")+keyed("l", "b") {
			t.Fatalf("with a budget of %v, the blocked clients got %q", budget, got)
		}
	}
}

// TestInterruptedScanKeepsItsCursor: other scans take many steps before the interrupted one runs again.
func TestInterruptedScanKeepsItsCursor(t *testing.T) {
	b := newPackingBench(t)
	other := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, other, "MSET a 1 b 1 c 1 d 1", "+OK")
	newCursor := func() string { return strings.Fields(b.Do(t, other, "SCAN", "0", "COUNT", "1"))[2] }
	exectest.SetRequestBudget(b, func() time.Duration { return time.Microsecond })
	c := newLoopClient(t, b, commandtest.AWriteSecret, "SCAN "+newCursor())
	exectest.IterateWhileAdded(t, b.Executor.NewBatcher(), c)
	interrupted := len(c.Pending) == 1
	for range 300 {
		b.Do(t, other, "SCAN", newCursor())
	}
	if got := c.FinishAlone(t, b); !interrupted || !strings.HasPrefix(got, "*2") {
		t.Errorf("interrupted: %v, got %q", interrupted, got)
	}
}

// TestMonitorShowsRetriedExecOnce: an EXEC whose key is locked by a long script is tried again after that script.
func TestMonitorShowsRetriedExecOnce(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	b.Do(t, b.Session(t, commandtest.AdminSecret), "CONFIG", "SET", "busy-reply-threshold", "60000")
	monitor := newLoopClient(t, b, commandtest.AWriteSecret, "MONITOR")
	monitor.FinishAlone(t, b)
	scripter := b.Session(t, commandtest.AWriteSecret)
	done := make(chan string, 1)
	go func() { done <- b.Do(t, scripter, "EVAL", "for i = 1, 2e7 do end", "1", "n") }()
	client := b.Session(t, commandtest.AWriteSecret)
	for len(done) == 0 {
		b.Pipeline(t, client, []string{"MULTI"}, []string{"INCR", "n"}, []string{"EXEC"})
		monitor.DrainPushesToReply()
		if shown := monitor.Take(); strings.Count(shown, "EXEC") != 1 {
			t.Errorf("MONITOR showed %q, want one EXEC", shown)
			break
		}
	}
	<-done
}

// largeValues are commands that add the element text to the key k. i is the element's number.
var largeValues = map[string]func(i int, text string) []string{
	"string": func(_ int, text string) []string { return exectest.Line("APPEND k", text) },
	"list":   func(_ int, text string) []string { return exectest.Line("RPUSH k", text) },
	"set":    func(_ int, text string) []string { return exectest.Line("SADD k", text) },
	"zset":   func(i int, text string) []string { return exectest.Line("ZADD k", fmt.Sprint(i), text) },
	"hash":   func(i int, text string) []string { return exectest.Line("HSET k", fmt.Sprint(i), text) },
	"stream": func(i int, text string) []string { return exectest.Line("XADD k", fmt.Sprint(i+1, "-0"), "f", text) },
}

// A large value is serialized and restored in steps, with yields between them, and its payload isn't copied as it grows.
func TestLargeDumpsTakeSteps(t *testing.T) {
	sizetest.MediumOrLong(t)
	for name, add := range largeValues {
		t.Run(name, func(t *testing.T) {
			b := commandtest.NewFrozen(t)
			s := b.Session(t, commandtest.AWriteSecret)
			var lines [][]string
			for i := range 3000 {
				var text strings.Builder
				for j := range 128 {
					fmt.Fprintf(&text, "%08x", uint32(i*128+j)*2654435761)
				}
				lines = append(lines, add(i, text.String()))
			}
			b.Pipeline(t, s, lines...)
			var yields atomic.Int64
			b.Executor.SetYield(func() { yields.Add(1) })
			do := func(yieldsMin int64, args ...string) string {
				yields.Store(0)
				reply := b.Do(t, s, args...)
				if yields.Load() < yieldsMin || reply[0] == '-' {
					t.Fatalf("%s has yielded %d times, with the reply %.40q", args[0], yields.Load(), reply)
				}
				return reply
			}
			reply := do(20, "DUMP", "k")
			_, payload, _ := strings.Cut(strings.TrimSuffix(reply, "\r\n"), "\r\n")
			do(3, "RESTORE", "restored", "0", payload)
			do(1, "COPY", "k", "copied")
			if do(20, "DUMP", "restored") != reply {
				t.Error("the restored value has another payload")
			}
			if race.Enabled { // It makes sync.Pool drop the compressor's tables.
				return
			}
			least := uint64(math.MaxUint64) // The store allocates in the background too.
			for range 3 {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				do(20, "DUMP", "k")
				runtime.ReadMemStats(&after)
				least = min(least, after.TotalAlloc-before.TotalAlloc)
			}
			if copies := least / uint64(len(payload)); copies > 6 {
				t.Errorf("DUMP allocates %d times its payload", copies)
			}
		})
	}
}
