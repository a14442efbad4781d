package command_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/tidwall/redcon"
)

// In every form of request, a document whose index rows don't fit is refused, although the command itself is small enough.
func TestIndexRowsAreHeldToTheQuota(t *testing.T) {
	b, s := exectest.WithDocIndex(t)
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(10_000)})
	large := exectest.TaggedDoc("doc:large", 1000)
	exectest.Expect(t, b, s, large, "-LIMIT bytes", "MULTI", "+OK", large, "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: LIMIT bytes")
	exectest.ExpectEval(t, b, s, luaCallOf(large), "-LIMIT bytes", "doc:large")
	for _, line := range [][]string{strings.Fields(large), {"EVAL", luaCallOf(large) + " return 1", "1", "doc:large"}} {
		got := b.Pipeline(t, s, []string{"INCR", "n"}, line, []string{"DECR", "n"})
		if !strings.HasPrefix(got, ":1\r\n-LIMIT bytes") || !strings.HasSuffix(got, "\n:0\r\n") {
			t.Errorf("a pipeline with %s: %q", line[0], got)
		}
	}

	// The command leaves a batch of several connections unanswered, and is then measured by itself.
	sessions := []*command.Session{b.Session(t, commandtest.AWriteSecret), s, b.Session(t, commandtest.AWriteSecret)}
	replies := executeShared(t, b.Executor.NewBatcher(), sessions, [][]redcon.Command{pipelineOf("HSET doc:1 tags a"), pipelineOf("INCR n", large), pipelineOf("HSET doc:2 tags a")})
	if !slices.Equal(replies, []string{":1\r\n", ":1\r\n", ":1\r\n"}) {
		t.Errorf("a shared batch: %q", replies)
	}
	exectest.Expect(t, b, s, large, "-LIMIT bytes", exectest.CountAll, exectest.TotalOf(2),
		exectest.TaggedDoc("other:1", 1000), ":1", "FT.CREATE others PREFIX 1 other: SCHEMA tags TAG", "-LIMIT bytes", "FT._LIST", "*1", "DEL other:1", ":1")
	exectest.ExpectOnNewSession(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "+OK"}, exectest.Line("IMPORT APPLY i 0 0 STRICT 0 4 "+large, "-LIMIT bytes"))
}

func TestConcurrentIndexedWritesStayWithinTheQuota(t *testing.T) {
	const limit = 200_000
	b, _ := exectest.WithDocIndex(t)
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(limit)})
	var writers sync.WaitGroup
	for w := range 4 {
		s := b.Session(t, commandtest.AWriteSecret)
		writers.Go(func() {
			for i := range 20 {
				b.Pipeline(t, s, exectest.Words(exectest.TaggedDoc(fmt.Sprint("doc:a", w, "-", i), 200), exectest.TaggedDoc(fmt.Sprint("doc:b", w, "-", i), 200))...)
			}
		})
	}
	if writers.Wait(); exectest.BytesOfA(b) > limit || exectest.BytesOfA(b) < limit*3/4 {
		t.Errorf("the namespace has %d bytes under a limit of %d", exectest.BytesOfA(b), limit)
	}
}

// Commands that are allowed in a full namespace may add index rows only within the margin.
func TestIndexRowsOfARename(t *testing.T) {
	sizetest.MediumOrLong(t)
	b, s := exectest.WithDocIndex(t)
	exectest.Expect(t, b, s, exectest.TaggedDoc("small", 100), ":1", exectest.TaggedDoc("large", 30_000), ":1")
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(exectest.BytesOfA(b)))})
	exectest.Expect(t, b, s, "RENAME large doc:1", "-LIMIT bytes", "MULTI", "+OK", "RENAME large doc:1", "+QUEUED", "EXEC", "-EXECABORT ", "RENAME small doc:2", "+OK")
	exectest.ExpectEval(t, b, s, luaCallOf("RENAME large doc:1"), "-LIMIT bytes", "large", "doc:1")
	exectest.Expect(t, b, s, exectest.CountAll, exectest.TotalOf(1))
}

const createMixedIndex = exectest.CreateDocIndex + " INDEXMISSING v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"

func TestIndexedDataCanBeDeletedWithoutRoom(t *testing.T) {
	for _, refusal := range []string{"-LIMIT bytes", "-MISCONF "} {
		bubbletest.Run(t, func(t *testing.T) {
			disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<30)
			o := storetest.Options(t, disk, "data")
			o.ReserveBytes, o.Indexer = 1<<20, index.Indexer{}
			b := commandtest.NewOver(t, storetest.OpenWith(t, o))
			s := b.Session(t, commandtest.AWriteSecret)
			exectest.Expect(t, b, s, createMixedIndex, "+OK")
			for i := range 4 {
				exectest.Expect(t, b, s, fmt.Sprint("HSET doc:", i, " tags a v abcdefgh"), ":2")
			}
			if refusal == "-MISCONF " {
				disk.FreeBytes.Store(1 << 19)
				time.Sleep(time.Minute)
			} else {
				exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1)})
			}
			exectest.Expect(t, b, s, "FT.CREATE other SCHEMA n NUMERIC", refusal, "DEL doc:0", ":1", "HDEL doc:1 tags", ":1", "PEXPIRE doc:2 1", ":1")
			time.Sleep(time.Second)
			exectest.Expect(t, b, s, exectest.CountAll, exectest.TotalOf(2), "FT.DROPINDEX docs DD", "+OK")
			if time.Sleep(time.Second); exectest.BytesOfA(b) != 0 {
				t.Errorf("%s: %d bytes are left", refusal, exectest.BytesOfA(b))
			}
		})
	}
}

func TestBackfillPausesAtTheQuota(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		beginPausedBackfill(t, b, s)
		limit := exectest.BytesOfA(b) + 100
		exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(uint64(limit))})
		const paused = "LIMIT bytes: building the index is paused"
		exectest.Expect(t, b, s, "CLIENT UNPAUSE", "+OK", exectest.CountAll, "-"+paused)
		time.Sleep(time.Second)
		if info := b.Do(t, s, "FT.INFO", "docs"); !strings.Contains(info, paused) || exectest.BytesOfA(b) > limit*11/10 {
			t.Errorf("with %d of %d bytes, FT.INFO is %q", exectest.BytesOfA(b), limit, info)
		}
		exectest.SetLimits(t, b, nil)
		exectest.Expect(t, b, s, exectest.CountAll, exectest.TotalOf(exectest.BackfilledDocs))
	})
}

func TestBackfillEvictsInACache(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		beginPausedBackfill(t, b, s)
		limit := exectest.BytesOfA(b)
		exectest.ChangeNamespace(t, b, exectest.AsCache(t, "allkeys-lru", 0, uint64(limit)))
		runEviction(t, b)
		exectest.Expect(t, b, s, "CLIENT UNPAUSE", "+OK")
		time.Sleep(time.Minute)
		exectest.Expect(t, b, s, exectest.CountAll, "*1\r\n"+b.Do(t, s, "DBSIZE"))
		if exectest.BytesOfA(b) > limit {
			t.Errorf("the cache has %d of %d bytes", exectest.BytesOfA(b), limit)
		}
	})
}

// A cache evicts for the index rows that a write adds, and counts those that a victim frees. So it stays nearly full.
func TestEvictionCountsIndexRows(t *testing.T) {
	sizetest.MediumOrLong(t)
	const limit = 300_000
	b, s := exectest.NewCache(t, "allkeys-lru", 0, limit)
	exectest.Expect(t, b, s, createMixedIndex, "+OK")
	for i := range 400 {
		exectest.Expect(t, b, s, exectest.TaggedDoc(fmt.Sprint("doc:", i), 100+i%7*50)+" v abcdefgh", ":2")
		if now := exectest.BytesOfA(b); now > limit+1000 || i > 200 && now < limit*9/10 {
			t.Fatalf("after %d writes the cache has %d of %d bytes", i+1, now, limit)
		}
	}
	exectest.Expect(t, b, s, exectest.TaggedDoc("doc:large", 30_000), "-OOM the write needs")
	exectest.Expect(t, b, s, exectest.CountAll, "*1\r\n"+b.Do(t, s, "DBSIZE"))
}

// The fake clock stands still, so the background job doesn't get to delete the rows.
func TestDroppedIndexMakesRoomAtOnce(t *testing.T) {
	for _, policy := range []string{"noeviction", "allkeys-lru"} {
		bubbletest.Run(t, func(t *testing.T) {
			b, s := exectest.WithDocIndex(t)
			exectest.WriteDocs(t, b, s, 50, 100)
			exectest.ChangeNamespace(t, b, exectest.AsCache(t, policy, 0, uint64(exectest.BytesOfA(b)*11/10)))
			exectest.Expect(t, b, s, "FT.DROPINDEX docs", "+OK", exectest.CreateDocIndex, "+OK", exectest.CountAll, exectest.TotalOf(50),
				"FT.DROPINDEX docs", "+OK", "SET k "+strings.Repeat("v", 50_000), "+OK", "DBSIZE", ":51")
		})
	}
}

// The documents' index rows together exceed what one transaction may hold.
func TestLargeDocumentsExpireInSeveralBatches(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.RunsBytes, o.Indexer = 2<<20, index.Indexer{}
		b := commandtest.NewOver(t, storetest.OpenWith(t, o))
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, b, s, exectest.CreateDocIndex, "+OK")
		for i := range 50 {
			key := fmt.Sprint("doc:", i)
			exectest.Expect(t, b, s, strings.ReplaceAll(exectest.TaggedDoc(key, 300), ",", strings.Repeat("x", 100)+","), ":1", "EXPIRE "+key+" 10", ":1")
		}
		time.Sleep(time.Minute)
		exectest.Expect(t, b, s, "DBSIZE", ":0", "FT.TAGVALS docs tags", "*0")
	})
}

func TestBackfillPausesOnAFullDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		disk, hasRoom := storetest.NewSizedDisk(vfs.NewMem(), 1<<30), new(atomic.Bool)
		o := storetest.Options(t, disk, "data")
		o.ReserveBytes, o.Indexer = 1<<20, index.Indexer{HasRoom: func(*store.Namespace) bool { return hasRoom.Load() }}
		b := commandtest.NewOver(t, storetest.OpenWith(t, o))
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.WriteDocs(t, b, s, exectest.BackfilledDocs, 1)
		exectest.Expect(t, b, s, exectest.CreateDocIndex, "+OK")
		disk.FreeBytes.Store(1 << 19)
		time.Sleep(10 * time.Second)
		hasRoom.Store(true)
		time.Sleep(time.Second)
		exectest.Expect(t, b, s, exectest.CountAll, "-MISCONF building the index is paused", "DEL doc:0", ":1")
		disk.FreeBytes.Store(1 << 30)
		time.Sleep(10 * time.Second)
		exectest.Expect(t, b, s, exectest.CountAll, exectest.TotalOf(exectest.BackfilledDocs-1))
	})
}

// withCrowdedDocument returns a node with the key doc:large, whose index rows are more than a transaction may hold.
func withCrowdedDocument(t *testing.T, disk vfs.FS) (*commandtest.Bench, *command.Session) {
	o := storetest.Options(t, disk, "data")
	o.RunsBytes = 2 << 20
	o.ReserveBytes = 16 << 20
	var bench atomic.Pointer[commandtest.Bench]
	o.Indexer = index.Indexer{HasRoom: func(ns *store.Namespace) bool {
		return command.HasRoomForBackfill(bench.Load().Node.Views.Current(), ns)
	}}
	o.DefersIndexUpdates = func() bool { return true }
	b := commandtest.NewOver(t, storetest.OpenWith(t, o))
	bench.Store(b)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.MustRun(t, b, s, exectest.TaggedDoc("doc:large", 2000))
	exectest.MustRun(t, b, s, exectest.Numbered(40, "FT.CREATE i# PREFIX 1 doc: SCHEMA tags TAG")...)
	return b, s
}

// The fake clock stands still, so the background job doesn't get to delete the rows.
func TestPendingDeletionMakesRoomAtOnce(t *testing.T) {
	sizetest.MediumOrLong(t)
	for policy, removal := range map[string]string{"noeviction": "DEL doc:large", "volatile-ttl": "EXPIRE doc:large 10"} {
		bubbletest.Run(t, func(t *testing.T) {
			b, s := withCrowdedDocument(t, storetest.NewSizedDisk(vfs.NewMem(), 1<<30))
			exectest.MustRun(t, b, s, "SET other v EX 1000")
			exectest.ChangeNamespace(t, b, exectest.AsCache(t, policy, 0, uint64(exectest.BytesOfA(b))))
			exectest.Expect(t, b, s, removal, ":1", "SET k "+strings.Repeat("v", 500_000), "+OK", "EXISTS doc:large", ":0", "EXISTS other", ":1")
		})
	}
}

func TestPendingUpdateOnAFullDisk(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<30)
		b, s := withCrowdedDocument(t, disk)
		disk.FreeBytes.Store(15 << 20)
		time.Sleep(time.Minute)
		exectest.Expect(t, b, s, "SET k v", "-MISCONF", "DEL doc:large", ":1")
		time.Sleep(time.Minute)
		if left := exectest.BytesOfA(b); left > 10_000 {
			t.Errorf("%d bytes are left", left)
		}
	})
}

// The quota admits the rows that the write adds itself, but not those that it leaves to the job.
func TestPendingUpdatePausesAtTheQuota(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		b, s := withCrowdedDocument(t, storetest.NewSizedDisk(vfs.NewMem(), 1<<30))
		const count = "FT.SEARCH i40 * LIMIT 0 0"
		exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1)})
		exectest.MustRun(t, b, s, "DEL doc:large")
		time.Sleep(time.Minute)

		const limit = 300_000
		exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(limit)})
		exectest.MustRun(t, b, s, "HSET doc:small tags a", "HSET doc:small tags "+strings.Join(exectest.Numbered(900, "#"), ","))
		time.Sleep(time.Minute)
		if used := exectest.BytesOfA(b); used > limit*11/10 {
			t.Fatalf("the namespace has %d bytes under a limit of %d", used, limit)
		}
		exectest.Expect(t, b, s, count, "-LIMIT bytes: building the index is paused")
		exectest.SetLimits(t, b, nil)
		time.Sleep(time.Minute)
		exectest.Expect(t, b, s, count, exectest.TotalOf(1))
	})
}

func TestDocumentShrinksBeyondTheQuota(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		b, s := withCrowdedDocument(t, storetest.NewSizedDisk(vfs.NewMem(), 1<<30))
		exectest.MustRun(t, b, s, "HSET doc:large tags a")
		exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1)})
		time.Sleep(time.Minute)
		exectest.Expect(t, b, s, "FT.SEARCH i40 @tags:{a} LIMIT 0 0", exectest.TotalOf(1))
	})
}
