package command_test

import (
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/tidwall/redcon"
)

// An admin may write to a suspended namespace, in which nothing is evicted.
func TestSuspendedCacheRefusesAdmin(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{EvictTimeout: time.Hour})
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) {
		exectest.AsCache(t, "allkeys-lru", 1, 0)(a)
		a.Id, a.Name, a.Suspended = commandtest.DefaultID, "__namespace", true
	})
	admin := b.Session(t, commandtest.AdminSecret)
	exectest.Expect(t, b, admin, "SET a 1", "+OK", "SET b 1", replyOOM, "EVAL redis.call('set','b',1) 0", replyOOM,
		"MULTI", "+OK", "SET b 1", "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: OOM")
	expectKeys(t, b, admin, "a")
}

// A command whose estimate doesn't fit evicts only for what it really adds.
func TestEvictionMeasuresLargeWrites(t *testing.T) {
	large := strings.Repeat("v", 60_000)
	b, s := exectest.NewCache(t, "allkeys-lru", 0, 100_000)
	exectest.Expect(t, b, s, "SET a 1", "+OK", "SET big "+large, "+OK", "SET big "+large, "+OK", "SET big "+large+" NX", "$-1",
		"BF.RESERVE filter 0.001 10000000", "-OOM the write needs")
	expectKeys(t, b, s, "a big")

	// The write leaves a cross-connection batch, is discarded once, and takes effect once.
	other, j := b.Session(t, commandtest.AWriteSecret), b.Executor.NewBatcher()
	s.Out.Reset(1 << 20)
	other.Out.Reset(1 << 20)
	if !j.Begin() || !added(j, s, pipelineOf("INCR a", "APPEND new "+large[:41_000], "INCR a")) || !added(j, other, pipelineOf("INCR a")) {
		t.Fatal("the commands don't join the batch")
	}
	var rest []redcon.Command
	j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { rest = r.Rests[0] })
	j.End()
	err := b.Executor.Execute(t.Context(), s, rest, func() error { return nil })
	if got := string(s.Out.Bytes()) + string(other.Out.Bytes()); err != nil || got != ":2\r\n:41000\r\n:4\r\n:3\r\n" {
		t.Errorf("got %q, %v", got, err)
	}
	expectKeys(t, b, s, "a new")

	for _, tt := range []struct{ add, store string }{{"ZADD board 1 ", "ZRANGESTORE top board 0 0"}, {"SADD board ", "SDIFFSTORE top board board"}} {
		b, s := exectest.NewCache(t, "allkeys-lru", 0, 100_000)
		for i := 0; b.Node.Data.Usage(commandtest.AID).Bytes < 55_000; i++ {
			exectest.Expect(t, b, s, tt.add+large[:500]+strconv.Itoa(i), ":1")
		}
		got := b.Pipeline(t, s, exectest.Line("INCR n"), exectest.Line(tt.store), exectest.Line("INCR n"))
		if n := evictedKeys(t, b, s); n != 0 || strings.Contains(got, "-") || !strings.HasSuffix(got, ":2\r\n") {
			t.Errorf("%s has evicted %d keys, and the replies are %q", tt.store, n, got)
		}
	}
}

// A batch's estimates can far exceed its real growth. While it runs, other writers must neither evict for them nor fail.
func TestEstimatesOfRunningBatch(t *testing.T) {
	incrs := func(n int) [][]string { return slices.Repeat([][]string{exectest.Line("INCR n")}, n) }
	multi := func(n int) [][]string {
		return slices.Concat([][]string{{"MULTI"}}, incrs(n), [][]string{{"HOLD"}, {"EXEC"}})
	}
	script := func(n string) [][]string {
		return [][]string{{"EVAL", "for i = 1, " + n + " do redis.call('incr', KEYS[1]) end return redis.call('hold')", "1", "n"}}
	}
	for _, tt := range []struct {
		name, policy string
		keys         int // The limit is 10 more.
		batch        [][]string
		waits        bool // The other writer waits for the batch to end.
	}{
		{"MULTI beyond the limit", "allkeys-lru", 10, multi(50), false},
		{"MULTI up to the limit", "allkeys-lru", 10, multi(10), false},
		{"MULTI without a policy", "noeviction", 10, multi(12), false},
		{"script beyond the limit", "allkeys-lru", 10, script("50"), false},
		{"script up to the limit", "allkeys-lru", 10, script("10"), false},
		{"pipeline beyond the limit", "allkeys-lru", 10, append(incrs(12), exectest.Line("HOLD")), false},
		{"pipeline up to the limit", "allkeys-lru", 10, append(incrs(10), exectest.Line("HOLD")), true},
		{"pipeline up to the limit of a large cache", "allkeys-lru", 1000, append(incrs(10), exectest.Line("HOLD")), true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				resume := make(chan struct{})
				hold := family.Spec{Name: "hold", Arity: 1, Flags: family.FlagReadOnly, Scope: family.ScopeTenant, Run: func(c *family.Ctx) {
					<-resume
					c.Out.OK()
				}}
				b := commandtest.NewWith(t, append(command.All(), hold), command.Limits{})
				exectest.ChangeNamespace(t, b, exectest.AsCache(t, tt.policy, uint64(tt.keys+10), 0))
				s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
				for _, key := range keysBeside("n", "old", tt.keys) {
					exectest.Expect(t, b, s, "SET "+key+" v", "+OK")
				}
				batch, set := make(chan string, 1), make(chan string, 1)
				go func() { batch <- b.Pipeline(t, s, tt.batch...) }()
				bubbletest.Wait()
				go func() { set <- b.Do(t, other, "SET", keysBeside("n", "new", 1)[0], "v") }()
				time.Sleep(time.Second)
				if waits := len(set) == 0; waits != tt.waits {
					t.Errorf("the other writer waits: %t", waits)
				}
				close(resume)
				if got := <-set + <-batch; strings.Contains(got, "-") {
					t.Errorf("the replies are %q", got)
				}
				exectest.Expect(t, b, s, "DBSIZE", ":"+strconv.Itoa(tt.keys+2)+"\r\n")
			})
		})
	}
}

// keysBeside returns n keys that don't share a lock stripe with key.
func keysBeside(key, prefix string, n int) (keys []string) {
	const stripesMin = 16
	for i := 0; len(keys) < n; i++ {
		if k := prefix + strconv.Itoa(i); store.HashKey(0, []byte(k))%stripesMin != store.HashKey(0, []byte(key))%stripesMin {
			keys = append(keys, k)
		}
	}
	return keys
}

func TestUnflushInTransactionEvictsNothing(t *testing.T) {
	b, s := exectest.NewCache(t, "allkeys-lru", 3, 0)
	const refused = "-EXECABORT Transaction discarded because of: LIMIT keys"
	exectest.Expect(t, b, s, "MSET a 1 b 1", "+OK", "FLUSHDB", "+OK", "SELECT 1", "+OK", "SET x 1", "+OK",
		"MULTI", "+OK", "UNFLUSH", "+QUEUED", "SET w 1", "+QUEUED", "EXEC", refused, "MSET y 1 z 1", "+OK",
		"MULTI", "+OK", "SET w 1", "+QUEUED", "UNFLUSH", "+QUEUED", "EXEC", refused)
	expectKeys(t, b, s, "x y z")
	exectest.Expect(t, b, s, "MULTI", "+OK", "UNFLUSH LIST", "+QUEUED", "SET w 1", "+QUEUED", "EXEC", "*2")
	expectKeys(t, b, s, "w y z")

	// This UNFLUSH restores exactly as much as it replaces.
	b, s = exectest.NewCache(t, "allkeys-lru", 3, 0)
	exectest.Expect(t, b, s, "MSET a 1 b 1", "+OK", "FLUSHDB", "+OK", "MSET c 1 d 1", "+OK", "SELECT 1", "+OK", "SET x 1", "+OK",
		"MULTI", "+OK", "UNFLUSH", "+QUEUED", "SET w 1", "+QUEUED", "EXEC", refused, "SELECT 0", "+OK")
	expectKeys(t, b, s, "c d")
}

func TestEvictionClosesCacheOfStaleBatch(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, s := exectest.NewCache(t, "allkeys-lru", 10, 0)
		runEviction(t, b)
		exectest.Expect(t, b, s, "SET a 1", "+OK")
		stale := b.Executor.StaleBatch(s, b.Node.Data)
		exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
		time.Sleep(3 * time.Second)
		stale()
		time.Sleep(3 * time.Second)
		if n := b.Executor.EvictionBytes(); n != 0 {
			t.Errorf("without a policy, eviction holds %d bytes", n)
		}
	})
}

// A client that blocked in a cache is served after the namespace has lost its eviction policy.
func TestBlockedClientOutlastsThePolicy(t *testing.T) {
	b, worker := exectest.NewCache(t, "allkeys-lru", 100, 0)
	got := make(chan string)
	go func() { got <- b.Do(t, worker, "BLMOVE", "jobs", "active", "LEFT", "LEFT", "0") }()
	for !worker.Waiting() {
		runtime.Gosched()
	}
	exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH jobs job", ":1")
	if t.Failed() {
		worker.Close()
	}
	if reply := <-got; reply != "$3\r\njob\r\n" {
		t.Errorf("BLMOVE answered %q", reply)
	}
}
