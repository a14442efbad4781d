package command_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/tidwall/redcon"
)

const replyOOM = "-OOM command not allowed when used memory > 'maxmemory'.\r\n"

// runEviction runs the background worker until the test ends.
func runEviction(tb testing.TB, b *commandtest.Bench) {
	ctx, stop := context.WithCancel(context.Background())
	var worker sync.WaitGroup
	worker.Go(func() { b.Executor.RunEviction(ctx) })
	tb.Cleanup(func() {
		stop()
		worker.Wait()
	})
}

// expectKeys checks the keys of the selected database. want is sorted and separated by spaces.
func expectKeys(t *testing.T, b *commandtest.Bench, s *command.Session, want string) {
	t.Helper()
	if got := strings.Join(slices.Sorted(slices.Values(exectest.Bulks(b.Do(t, s, "KEYS", "*")))), " "); got != want {
		t.Errorf("the keys are %q, want %q", got, want)
	}
}

// setMany writes the keys prefix+from to prefix+(to-1). more follows the key in each SET.
func setMany(t *testing.T, b *commandtest.Bench, s *command.Session, prefix string, from, to int, more ...string) {
	t.Helper()
	var lines [][]string
	for i := from; i < to; i++ {
		lines = append(lines, append([]string{"SET", prefix + strconv.Itoa(i)}, more...))
	}
	if got := b.Pipeline(t, s, lines...); got != strings.Repeat("+OK\r\n", to-from) {
		t.Errorf("writes were refused: %.200q", strings.ReplaceAll(got, "+OK\r\n", ""))
	}
}

func evictedKeys(t *testing.T, b *commandtest.Bench, s *command.Session) int64 {
	t.Helper()
	_, rest, _ := strings.Cut(b.Do(t, s, "INFO", "stats"), "\nevicted_keys:")
	n, err := strconv.ParseInt(rest[:strings.IndexByte(rest, '\r')], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// In a small cache, each policy evicts exactly the key that it names, also within one pipeline.
func TestEvictionOrder(t *testing.T) {
	for _, tt := range []struct{ policy, commands, want string }{
		{"allkeys-lru", "SET a 1,SET b 1,SET c 1", "a b c"},
		{"allkeys-lru", "SET a 1,SET b 1,SET c 1,SET b 2,SET d 1", "b c d"},
		{"allkeys-lru", "SET a 1,SET b 1,SET c 1,GET a,SET d 1,GET c,SET e 1", "c d e"},
		{"allkeys-lru", "SET a 1,SET b 1,SET c 1,TOUCH a,MSET d 1 e 1", "a d e"},
		{"allkeys-lru", "SET a 1,SET b 1,SET c 1,EVAL redis.call('get','a') 0,SET d 1", "a c d"},
		{"allkeys-lru", "SET a 1,SET b 1,SET c 1,TYPE a,EXISTS a,TTL a,OBJECT ENCODING a,MEMORY USAGE a,SCAN 0 MATCH a,SET d 1", "b c d"},
		{"allkeys-lru", "SET a 1,SET b 1,SET c 1,CLIENT NO-TOUCH ON,GET a,TOUCH b,SET d 1,SET e 1", "b d e"},
		{"allkeys-lru", "SET a 1,SET b 1,SET c 1,SET d 1,RENAME b x,DEL c,SET e 1,SET f 1", "e f x"},
		{"allkeys-lru", "SELECT 9,SET a 1,SELECT 0,SET b 1,SET c 1,SET d 1,SELECT 9", ""},
		{"allkeys-lru", "SET a 1,SET b 1,SET c 1,SET d 1,SWAPDB 0 5,SET e 1,SELECT 5", "c d"},
		{"allkeys-lru", "SET a 1,SET b 1,SET c 1,SET d 1,FLUSHALL,SET e 1,SET f 1,SET g 1,GET e,SET h 1", "e g h"},
		{"allkeys-lfu", "SET a 1,SET b 1,SET c 1,GET a,GET a,GET b,GET b,GET c,SET d 1,SET e 1", "a b e"},
		{"volatile-lru", "SET a 1,SET b 1 EX 99,SET c 1 EX 99,GET b,SET d 1", "a b d"},
		{"volatile-lru", "SET a 1,SET b 1 EX 99,SET c 1 EX 99,SET d 1,PERSIST c,EXPIRE a 99,SET e 1", "c d e"},
		{"volatile-lfu", "SET a 1,SET b 1 EX 99,SET c 1 EX 99,GET b,GET b,GET c,SET d 1", "a b d"},
		{"volatile-random", "SET a 1,SET b 1 EX 99,SET c 1,SET d 1", "a c d"},
		{"volatile-ttl", "SET a 1 EX 300,SET b 1 EX 100,SET c 1 EX 200,GET b,SET d 1 EX 50,SET e 1", "a c e"},
		{"volatile-ttl", "SET a 1 EX 300,SELECT 4,SET b 1 EX 100,SET c 1 EX 400,SELECT 0,MSET d 1 e 1", "d e"},
		{"volatile-ttl", "HSET a f v,HEXPIRE a 50 FIELDS 1 f,SET b 1 EX 100,SET c 1 EX 200,SET d 1", "a c d"},
	} {
		t.Run(tt.policy, func(t *testing.T) {
			b, s := exectest.NewCache(t, tt.policy, 3, 0)
			var lines [][]string
			for l := range strings.SplitSeq(strings.ReplaceAll(tt.commands, "','", "';'"), ",") {
				lines = append(lines, strings.Fields(strings.ReplaceAll(l, ";", ",")))
			}
			if got := b.Pipeline(t, s, lines...); strings.Contains("\n"+got, "\n-") {
				t.Errorf("%s: %q", tt.commands, got)
			}
			if expectKeys(t, b, s, tt.want); t.Failed() {
				t.Log(tt.commands)
			}
		})
	}
}

// Larger caches rank by a threshold. Hot keys that are neighbours must survive a stream of new keys, with the names in
// memory and without.
func TestEvictionKeepsHotKeys(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, policy := range []string{"allkeys-lru", "allkeys-lfu", "volatile-lru", "volatile-lfu"} {
		for _, memory := range []int{1 << 20, 70 << 10} {
			b := commandtest.NewWith(t, command.All(), command.Limits{EvictionBytes: memory, EvictTimeout: time.Hour})
			exectest.ChangeNamespace(t, b, exectest.AsCache(t, policy, 1000, 0))
			s := b.Session(t, commandtest.AWriteSecret)
			setMany(t, b, s, "hot", 0, 300, "v", "EX", "999")
			hot := []string{"TOUCH"}
			for i := range 300 {
				hot = append(hot, "hot"+strconv.Itoa(i))
			}
			for i := 0; i < 4000; i += 200 {
				setMany(t, b, s, "cold", i, i+200, "v", "EX", "999")
				b.Do(t, s, hot...)
			}
			left, _ := strconv.Atoi(strings.Trim(b.Do(t, s, hot...), ":\r\n"))
			keys := b.Node.Data.Usage(commandtest.AID).Keys
			if left < 295 || keys < 970 || keys > 1000 || keys+evictedKeys(t, b, s) != 4300 {
				t.Errorf("%s in %d bytes: %d of 300 hot keys are left among %d", policy, memory, left, keys)
			}
		}
	}
}

func TestEvictionSparesDataThatFits(t *testing.T) {
	b, s := exectest.NewCache(t, "allkeys-lru", 2000, 0)
	runEviction(t, b)
	setMany(t, b, s, "k", 0, 2000, "v")
	setMany(t, b, s, "k", 0, 2000, "w")
	exectest.Expect(t, b, s, "DBSIZE", ":2000")
}

func TestEvictionRefusals(t *testing.T) {
	b, s := exectest.NewCache(t, "volatile-lru", 2, 0)
	exectest.Expect(t, b, s, "MSET a 1 b 1", "+OK", "SET c 1", replyOOM, "SET a 2", "+OK", "GET a", "$1\r\n2",
		"MULTI", "+OK", "SET a 3", "+QUEUED", "SET c 1", "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: OOM command not",
		"EVAL redis.call('set','a',4);redis.call('set','c',1) 0", replyOOM, "GET a", "$1\r\n2", "EXPIRE a 99", ":1", "SET c 1", "+OK")
	expectKeys(t, b, s, "b c")
	if got := b.Do(t, s, "INFO", "all"); !strings.Contains(got, "errorstat_OOM:count=2\r\n") || !strings.Contains(got, "namespace_limited_commands:3\r\n") {
		t.Errorf("INFO: %s", got)
	}

	b, s = exectest.NewCache(t, "allkeys-lru", 3, 1000)
	const tooLarge = " bytes, and the namespace's limit on bytes leaves room for at most 1000; nothing was written or evicted"
	large := strings.Repeat("v", 1000)
	exectest.Expect(t, b, s, "MSET a 1 b 1", "+OK", "SET c "+large, "-OOM the write needs 1065"+tooLarge, "SETRANGE c 5000 x", "-OOM the write needs ",
		"MSET 1 1 2 2 3 3 4 4", "-OOM the write needs 4 keys", "EVAL redis.call('set','c',ARGV[1]) 0 "+large, "-OOM the write needs 1002"+tooLarge,
		"MULTI", "+OK", "SET c "+large[:600], "+QUEUED", "SET d "+large[:600], "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: OOM the write needs")
	expectKeys(t, b, s, "a b")
}

func TestEvictionByBytes(t *testing.T) {
	b, s := exectest.NewCache(t, "allkeys-lru", 0, 10_000)
	load(t, b, s, library("lib", "f", "return 1", ""))
	for i := range 300 {
		exectest.Expect(t, b, s, "HSET big "+strconv.Itoa(i)+" value", ":1")
	}
	setMany(t, b, s, "k", 0, 30, strings.Repeat("v", 1000))
	expectKeys(t, b, s, "k21 k22 k23 k24 k25 k26 k27 k28 k29")
	exectest.Expect(t, b, s, "SET most "+strings.Repeat("v", 9500), "+OK", "FCALL f 0", ":1")
	expectKeys(t, b, s, "most")
}

// A MULTI or a script that doesn't fit is discarded and runs again. Clients must see its effects once.
func TestEvictionForTransactionsAndScripts(t *testing.T) {
	b, s := exectest.NewCache(t, "allkeys-lru", 4, 0)
	sub := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, sub, "SUBSCRIBE ch", "*3")
	exectest.Expect(t, b, s, "SET a 1", "+OK", "SET b 1", "+OK", "SET c 1", "+OK", "SET n 0", "+OK",
		"MULTI", "+OK", "INCR n", "+QUEUED", "PUBLISH ch m", "+QUEUED", "SET d 1", "+QUEUED", "SET e 1", "+QUEUED", "EXEC", "*4\r\n:1\r\n:1\r\n+OK\r\n+OK\r\n")
	expectKeys(t, b, s, "c d e n")
	if got := exectest.Pushed(sub); got != exectest.Frame("*", "message", "ch", "m") {
		t.Errorf("the subscriber got %q", got)
	}
	script := func(key string) []string {
		return []string{"EVAL", "redis.call('set',KEYS[1],1) return redis.call('incr',KEYS[2])", "2", key, "n"}
	}
	if got := b.Pipeline(t, s, exectest.Line("INCR n"), script("f"), script("g"), exectest.Line("INCR n")); got != ":2\r\n:3\r\n:4\r\n:5\r\n" {
		t.Errorf("the scripts answered %q", got)
	}
	expectKeys(t, b, s, "e f g n")
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET h 1", "+QUEUED", "DEL g", "+QUEUED", "EXEC", "*2") // This adds nothing in the end.
	expectKeys(t, b, s, "e f h n")
}

func TestEvictionIsNoticed(t *testing.T) {
	b, s := exectest.NewCache(t, "allkeys-lru", 2, 0)
	events, watcher, tracker := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	w := &exectest.Waiters{T: t, Bench: b}
	exectest.Expect(t, b, s, "SET a 1", "+OK")
	exectest.Expect(t, b, tracker, "HELLO 3", "%", "CLIENT TRACKING ON", "+OK", "GET a", "$1")
	exectest.Expect(t, b, watcher, "WATCH a", "+OK")
	exectest.Expect(t, b, s, "XGROUP CREATE s g $ MKSTREAM", "+OK")
	w.Wait(commandtest.AWriteSecret, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
	exectest.Expect(t, b, s, "MSET b 1 c 1", "+OK")
	if got := <-w.Replies[0]; !strings.HasPrefix(got, "-NOGROUP") && !strings.HasPrefix(got, "-UNBLOCKED") {
		t.Errorf("the blocked reader got %q", got)
	}
	exectest.Expect(t, b, watcher, "MULTI", "+OK", "EXEC", "*-1")
	if got := exectest.Pushed(tracker); !strings.Contains(got, "invalidate\r\n*1\r\n$1\r\na") {
		t.Errorf("the tracking client got %q", got)
	}
	if got := exectest.EventsOf(events); !slices.Equal(got, []string{"evicted a", "evicted s"}) || evictedKeys(t, b, s) != 2 {
		t.Errorf("the events are %q, and evicted_keys is %d", got, evictedKeys(t, b, s))
	}
	if n := evictedKeys(t, b, b.Session(t, commandtest.BWriteSecret)); n != 0 {
		t.Errorf("another tenant sees %d evicted keys", n)
	}
}

func TestEvictionSettings(t *testing.T) {
	b, s := exectest.NewCache(t, "allkeys-lfu", 0, 1<<20)
	exectest.Expect(t, b, s, "CONFIG GET maxmemory", "*2\r\n$9\r\nmaxmemory\r\n$7\r\n1048576", "CONFIG GET maxmemory-p*", "*2\r\n$16\r\nmaxmemory-policy\r\n$11\r\nallkeys-lfu")
	for setting, want := range map[string]string{"maxmemory": "--limit bytes=", "maxmemory-policy": "--eviction "} {
		if got := b.Do(t, s, "CONFIG", "SET", setting, "1"); !strings.Contains(got, "atoll ns update NAME "+want) {
			t.Errorf("CONFIG SET %s: %q", setting, got)
		}
	}
	if got := b.Do(t, s, "INFO", "memory"); !strings.Contains(got, "maxmemory:1048576\r\nmaxmemory_human:1.00M\r\nmaxmemory_policy:allkeys-lfu\r\n") {
		t.Errorf("INFO: %s", got)
	}
}

func TestObjectIdletimeAndFreq(t *testing.T) {
	var passed atomic.Int64
	began := time.Now()
	now := func() time.Time { return began.Add(time.Duration(passed.Load()) * time.Second) }
	b := commandtest.NewClocked(t, now)
	b.Env.Clock = now
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET old v", "+OK", "OBJECT IDLETIME old", ":0", "OBJECT FREQ old", "-ERR An LFU maxmemory policy is not selected")

	exectest.ChangeNamespace(t, b, exectest.AsCache(t, "allkeys-lru", 100, 0))
	exectest.Expect(t, b, s, "SET k v", "+OK", "OBJECT IDLETIME k", ":0\r\n", "OBJECT IDLETIME none", "$-1", "OBJECT FREQ k", "-ERR An LFU maxmemory policy is not selected")
	passed.Add(90)
	exectest.Expect(t, b, s, "OBJECT IDLETIME k", ":90\r\n", "OBJECT IDLETIME k", ":90\r\n", "GET k", "$1", "OBJECT IDLETIME k", ":0\r\n", "OBJECT IDLETIME old", ":90\r\n")
	dump := exectest.BulkOf(b.Do(t, s, "DUMP", "k"))
	b.Do(t, s, "RESTORE", "r", "0", dump, "IDLETIME", "1000")
	exectest.Expect(t, b, s, "OBJECT IDLETIME r", ":1000\r\n")

	exectest.ChangeNamespace(t, b, exectest.AsCache(t, "volatile-lfu", 100, 0))
	exectest.Expect(t, b, s, "SET n v", "+OK", "OBJECT FREQ n", ":5\r\n", "GET n", "$1", "OBJECT FREQ n", ":6\r\n", "OBJECT FREQ none", "$-1",
		"OBJECT IDLETIME n", "-ERR An LFU maxmemory policy is selected, idle time not tracked.")
	b.Pipeline(t, s, slices.Repeat([][]string{exectest.Line("GET n")}, 40)...)
	exectest.Expect(t, b, s, "OBJECT FREQ n", ":8\r\n", "DEL n", ":1", "SET n v", "+OK", "OBJECT FREQ n", ":5\r\n")
	b.Do(t, s, "RESTORE", "r", "0", dump, "REPLACE", "FREQ", "100")
	exectest.Expect(t, b, s, "OBJECT FREQ r", ":100\r\n")
}

func TestEvictionForForwardedWrites(t *testing.T) {
	primary, replica := exectest.NewReplicaAndPrimary(t)
	exectest.ChangeNamespace(t, primary, exectest.AsCache(t, "allkeys-lru", 2, 0))
	exectest.ChangeNamespace(t, replica, exectest.AsCache(t, "allkeys-lru", 2, 0))
	s := replica.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, replica, s, "SET a 1", "+OK", "SET b 1", "+OK", "SET c 1", "+OK", "EVAL redis.call('set','d',1) 0", "$-1",
		"MULTI", "+OK", "SET e 1", "+QUEUED", "EXEC", "*1\r\n+OK")
	expectKeys(t, primary, primary.Session(t, commandtest.AWriteSecret), "d e")
}

// A write that finds the cache full leaves a cross-connection batch, and the other connections' commands go on.
func TestEvictionLeavesSharedBatch(t *testing.T) {
	b, s := exectest.NewCache(t, "allkeys-lru", 2, 0)
	exectest.Expect(t, b, s, "SET a 1", "+OK", "SET b 1", "+OK")
	other, j := b.Session(t, commandtest.AWriteSecret), b.Executor.NewBatcher()
	s.Out.Reset(1 << 20)
	other.Out.Reset(1 << 20)
	if !j.Begin() || !added(j, s, pipelineOf("INCR b", "SET c 1", "INCR b")) || !added(j, other, pipelineOf("INCR b")) {
		t.Fatal("the commands don't join the batch")
	}
	var rest []redcon.Command
	j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { rest = r.Rests[0] })
	j.End()
	if string(other.Out.Bytes()) != ":3\r\n" || len(rest) != 2 {
		t.Fatalf("the other connection got %q, and %d commands are left", other.Out.Bytes(), len(rest))
	}
	if err := b.Executor.Execute(t.Context(), s, rest, func() error { return nil }); err != nil || string(s.Out.Bytes()) != ":2\r\n+OK\r\n:4\r\n" {
		t.Errorf("got %q, %v", s.Out.Bytes(), err)
	}
	expectKeys(t, b, s, "b c")
}

// In a large cache, the event loop evicts between its batches, and keeps the connection.
func TestEvictionInEventLoop(t *testing.T) {
	b, s := exectest.NewCache(t, "allkeys-lru", 1000, 0)
	setMany(t, b, s, "k", 0, 1000, "v")
	var sets []string
	for i := range 100 {
		sets = append(sets, "SET new"+strconv.Itoa(i)+" v")
	}
	got := executeShared(t, b.Executor.NewBatcher(), []*command.Session{s}, [][]redcon.Command{pipelineOf(sets...)})
	if keys := b.Node.Data.Usage(commandtest.AID).Keys; got[0] != strings.Repeat("+OK\r\n", 100) || keys > 1000 || keys+evictedKeys(t, b, s) != 1100 {
		t.Errorf("%d keys are left, and the replies are %q", keys, got[0])
	}
}

// Without the worker, an event loop keeps the spare room of a full cache free, so that no write has to wait for room.
func TestEventLoopRestoresSpareRoom(t *testing.T) {
	const limit, spare = 1280, 20
	b, s := exectest.NewCache(t, "allkeys-lru", limit, 0)
	setMany(t, b, s, "k", 0, 3*limit, "v") // By now the tracker has all names in memory.
	for i := range 10 * spare {
		executeShared(t, b.Executor.NewBatcher(), []*command.Session{s}, [][]redcon.Command{pipelineOf("SET new" + strconv.Itoa(i) + " v")})
		if free := limit - b.Node.Data.Usage(commandtest.AID).Keys; free < spare || free > 2*spare {
			t.Fatalf("after write %d, there is room for %d keys, want %d to %d", i, free, spare, 2*spare)
		}
	}
}

// A batch of large values adds more than one step frees in a cache of small ones. The worker must then help.
func TestEventLoopWakesWorker(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		const limit, spare = 1 << 20, 16 << 10
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.RowCacheBytes = 64 << 20 // The loop evicts only while the row cache has the victims.
		b := commandtest.NewOver(t, storetest.OpenWith(t, o))
		exectest.ChangeNamespace(t, b, exectest.AsCache(t, "allkeys-lru", 0, limit))
		s := b.Session(t, commandtest.AWriteSecret)
		setMany(t, b, s, "k", 0, 200_000, "v")
		runEviction(t, b)
		bubbletest.Wait()
		for i := range 10 {
			set := func(key string) string { return "SET " + key + strconv.Itoa(i) + " " + strings.Repeat("v", 2500) }
			executeShared(t, b.Executor.NewBatcher(), []*command.Session{s}, [][]redcon.Command{pipelineOf(set("a"), set("b"), set("c"))})
			bubbletest.Wait()
			if free := limit - b.Node.Data.Usage(commandtest.AID).Bytes; free < spare/2 {
				t.Fatalf("after batch %d, there is room for %d bytes, want at least %d", i, free, spare/2)
			}
		}
	})
}

func TestImportEvictsNothing(t *testing.T) {
	b, s := exectest.NewCache(t, "allkeys-lru", 1, 0)
	exectest.ExpectOnNewSession(t, b, exectest.Line("SET a 1", "+OK"), []string{"IMPORT", "BEGIN", "i", "", "0", "+OK"},
		exectest.Line("IMPORT LOAD i 0 1 REDIS NEW 0 b 0", exectest.RDBString("1"), "-IMPORTAT 0 LIMIT keys"), exectest.Line("IMPORT APPLY i 0 1 STRICT 0 3 SET b 1", "-IMPORTAT 0 LIMIT keys"))
	expectKeys(t, b, s, "a")
}

func TestNoEvictionWhileImporting(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, s := exectest.NewCache(t, "allkeys-lru", 2, 0)
		runEviction(t, b)
		exectest.ExpectOnNewSession(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "HOLD", "+OK"}, exectest.Line("IMPORT APPLY i 0 1 STRICT 0 5 MSET a 1 b 1", ":1"))
		exectest.ChangeNamespace(t, b, exectest.AsCache(t, "allkeys-lru", 1, 0))
		time.Sleep(3 * time.Second)
		exectest.Expect(t, b, s, "DBSIZE", ":2", "SET c 1", "-", "IMPORT END i 1", "+OK")
		time.Sleep(3 * time.Second)
		exectest.Expect(t, b, s, "DBSIZE", ":1")
	})
}

// The worker enforces a lowered limit without any write, but only where the node may change the namespace.
func TestEvictionAfterLoweredLimit(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, s := exectest.NewCache(t, "allkeys-random", 5000, 0)
		runEviction(t, b)
		other, limit := b.Session(t, commandtest.BWriteSecret), uint64(2000)
		setMany(t, b, s, "k", 0, 2000, "v")
		setMany(t, b, other, "k", 0, 100, "v")
		holds := func(when string, want uint64) {
			t.Helper()
			time.Sleep(3 * time.Second)
			if got := b.Node.Data.Usage(commandtest.AID).Keys; got != int64(want) {
				t.Errorf("%s: %d keys, want %d", when, got, want)
			}
		}
		for _, tt := range []struct {
			name   string
			hinder func(on bool)
		}{
			{"on a replica", b.Node.SetReplica},
			{"paused", func(on bool) {
				b.Do(t, s, exectest.Line(map[bool]string{true: "CLIENT PAUSE 99000 WRITE", false: "CLIENT UNPAUSE"}[on])...)
			}},
			{"read-only", nil},
		} {
			if tt.hinder != nil {
				tt.hinder(true)
			}
			exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) {
				exectest.AsCache(t, "allkeys-random", limit-400, 0)(a)
				a.ReadOnly = tt.hinder == nil
			})
			holds(tt.name, limit)
			if limit -= 400; tt.hinder != nil {
				tt.hinder(false)
			} else {
				exectest.ChangeNamespace(t, b, exectest.AsCache(t, "allkeys-random", limit, 0))
			}
			holds("no longer "+tt.name, limit)
		}
		exectest.Expect(t, b, other, "DBSIZE", ":100")
		if b.Executor.EvictionBytes() == 0 {
			t.Error("the cache uses no memory")
		}
		exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
		if holds("without a policy", limit); b.Executor.EvictionBytes() != 0 {
			t.Errorf("without a policy, eviction holds %d bytes", b.Executor.EvictionBytes())
		}
	})
}

// If eviction makes no progress, a write gives up in time. It holds no locks while it waits.
func TestEvictionTimeout(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		exectest.ChangeNamespace(t, b, exectest.AsCache(t, "allkeys-lru", 1, 0))
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, b, s, "SET a 1", "+OK")
		resume := s.StallEviction()
		reply := make(chan string)
		go func() { reply <- b.Do(t, s, "SET", "b", "1") }()
		bubbletest.Wait()
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "INCR a", ":2")
		if got := <-reply; got != replyOOM {
			t.Errorf("got %q", got)
		}
		resume()
		exectest.Expect(t, b, s, "SET b 1", "+OK")
	})
}

// Many writers of single commands, transactions and scripts: none is refused, the limit holds, and every key is
// accounted for.
func TestEvictionUnderManyWriters(t *testing.T) {
	sizetest.MediumOrLong(t)
	const writers = 50
	each := sizetest.Pick(t, 60, 600)
	for _, tt := range []struct {
		policy      string
		keys, bytes int64
	}{{"allkeys-lru", 10, 0}, {"allkeys-lfu", 1000, 0}, {"volatile-ttl", 1000, 0}, {"allkeys-random", 0, 100_000}, {"volatile-lru", 0, 3000}} {
		t.Run(fmt.Sprint(tt), func(t *testing.T) {
			b, s := exectest.NewCache(t, tt.policy, uint64(tt.keys), uint64(tt.bytes))
			runEviction(t, b)
			value := strings.Repeat("v", 100)
			var all sync.WaitGroup
			for w := range writers {
				s := b.Session(t, commandtest.AWriteSecret)
				all.Go(func() {
					for i := range each {
						key := fmt.Sprintf("%02d:%04d", w, i)
						switch set := "SET " + key + " " + value + " EX 999"; i % 5 {
						case 0:
							exectest.Expect(t, b, s, "MULTI", "+OK", set, "+QUEUED", "EXEC", "*1\r\n+OK")
						case 1:
							exectest.Expect(t, b, s, "EVAL return(redis.call('set',KEYS[1],ARGV[1],'ex',999)) 1 "+key+" "+value, "+OK")
						default:
							exectest.Expect(t, b, s, set, "+OK")
						}
						if now := b.Node.Data.Usage(commandtest.AID); tt.keys > 0 && now.Keys > tt.keys || tt.bytes > 0 && now.Bytes > tt.bytes {
							t.Errorf("the namespace holds %+v", now)
						}
					}
				})
			}
			all.Wait()
			// The worker may still be evicting, and it counts a key after it has deleted it.
			for end := time.Now().Add(time.Minute); b.Node.Data.Usage(commandtest.AID).Keys+evictedKeys(t, b, s) != int64(writers*each); time.Sleep(time.Millisecond) {
				if time.Now().After(end) {
					t.Fatalf("%+v are left, and %d keys were evicted", b.Node.Data.Usage(commandtest.AID), evictedKeys(t, b, s))
				}
			}
			t.Logf("%+v", b.Node.Data.Usage(commandtest.AID))
		})
	}
}
