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
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/tidwall/redcon"
)

func bytesOfA(b *commandtest.Bench) int64 { return b.Node.Data.Usage(commandtest.AID).Bytes }

// In every form of request, a document whose index rows don't fit is refused, although the command itself is small enough.
func TestIndexRowsAreHeldToTheQuota(t *testing.T) {
	b, s := withDocIndex(t)
	bound(t, b, &atollpb.Limits{Bytes: hard(10_000)})
	large := taggedDoc("doc:large", 1000)
	expect(t, b, s, large, "-LIMIT bytes", "MULTI", "+OK", large, "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: LIMIT bytes")
	expectEval(t, b, s, luaCallOf(large), "-LIMIT bytes", "doc:large")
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
	expect(t, b, s, large, "-LIMIT bytes", countAll, totalOf(2),
		taggedDoc("other:1", 1000), ":1", "FT.CREATE others PREFIX 1 other: SCHEMA tags TAG", "-LIMIT bytes", "FT._LIST", "*1", "DEL other:1", ":1")
	importing(t, b, []string{"IMPORT", "BEGIN", "i", "", "0", "+OK"}, line("IMPORT APPLY i 0 0 STRICT 0 4 "+large, "-LIMIT bytes"))
}

func TestConcurrentIndexedWritesStayWithinTheQuota(t *testing.T) {
	const limit = 200_000
	b, _ := withDocIndex(t)
	bound(t, b, &atollpb.Limits{Bytes: hard(limit)})
	var writers sync.WaitGroup
	for w := range 4 {
		s := b.Session(t, commandtest.AWriteSecret)
		writers.Go(func() {
			for i := range 20 {
				b.Pipeline(t, s, words(taggedDoc(fmt.Sprint("doc:a", w, "-", i), 200), taggedDoc(fmt.Sprint("doc:b", w, "-", i), 200))...)
			}
		})
	}
	if writers.Wait(); bytesOfA(b) > limit || bytesOfA(b) < limit*3/4 {
		t.Errorf("the namespace has %d bytes under a limit of %d", bytesOfA(b), limit)
	}
}

// Commands that are allowed in a full namespace may add index rows only within the margin.
func TestIndexRowsOfARename(t *testing.T) {
	sizetest.MediumOrLong(t)
	b, s := withDocIndex(t)
	expect(t, b, s, taggedDoc("small", 100), ":1", taggedDoc("large", 30_000), ":1")
	bound(t, b, &atollpb.Limits{Bytes: hard(uint64(bytesOfA(b)))})
	expect(t, b, s, "RENAME large doc:1", "-LIMIT bytes", "MULTI", "+OK", "RENAME large doc:1", "+QUEUED", "EXEC", "-EXECABORT ", "RENAME small doc:2", "+OK")
	expectEval(t, b, s, luaCallOf("RENAME large doc:1"), "-LIMIT bytes", "large", "doc:1")
	expect(t, b, s, countAll, totalOf(1))
}

const createMixedIndex = createDocIndex + " INDEXMISSING v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"

func TestIndexedDataCanBeDeletedWithoutRoom(t *testing.T) {
	for _, refusal := range []string{"-LIMIT bytes", "-MISCONF "} {
		bubbletest.Run(t, func(t *testing.T) {
			disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<30)
			o := storetest.Options(t, disk, "data")
			o.ReserveBytes, o.Indexer = 1<<20, index.Indexer{}
			b := commandtest.NewOver(t, storetest.OpenWith(t, o))
			s := b.Session(t, commandtest.AWriteSecret)
			expect(t, b, s, createMixedIndex, "+OK")
			for i := range 4 {
				expect(t, b, s, fmt.Sprint("HSET doc:", i, " tags a v abcdefgh"), ":2")
			}
			if refusal == "-MISCONF " {
				disk.FreeBytes.Store(1 << 19)
				time.Sleep(time.Minute)
			} else {
				bound(t, b, &atollpb.Limits{Bytes: hard(1)})
			}
			expect(t, b, s, "FT.CREATE other SCHEMA n NUMERIC", refusal, "DEL doc:0", ":1", "HDEL doc:1 tags", ":1", "PEXPIRE doc:2 1", ":1")
			time.Sleep(time.Second)
			expect(t, b, s, countAll, totalOf(2), "FT.DROPINDEX docs DD", "+OK")
			if time.Sleep(time.Second); bytesOfA(b) != 0 {
				t.Errorf("%s: %d bytes are left", refusal, bytesOfA(b))
			}
		})
	}
}

func TestBackfillPausesAtTheQuota(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		beginPausedBackfill(t, b, s)
		limit := bytesOfA(b) + 100
		bound(t, b, &atollpb.Limits{Bytes: hard(uint64(limit))})
		const paused = "LIMIT bytes: building the index is paused"
		expect(t, b, s, "CLIENT UNPAUSE", "+OK", countAll, "-"+paused)
		time.Sleep(time.Second)
		if info := b.Do(t, s, "FT.INFO", "docs"); !strings.Contains(info, paused) || bytesOfA(b) > limit*11/10 {
			t.Errorf("with %d of %d bytes, FT.INFO is %q", bytesOfA(b), limit, info)
		}
		bound(t, b, nil)
		expect(t, b, s, countAll, totalOf(backfilledDocs))
	})
}

func TestBackfillEvictsInACache(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		beginPausedBackfill(t, b, s)
		limit := bytesOfA(b)
		settle(t, b, asCache(t, "allkeys-lru", 0, uint64(limit)))
		runEviction(t, b)
		expect(t, b, s, "CLIENT UNPAUSE", "+OK")
		time.Sleep(time.Minute)
		expect(t, b, s, countAll, "*1\r\n"+b.Do(t, s, "DBSIZE"))
		if bytesOfA(b) > limit {
			t.Errorf("the cache has %d of %d bytes", bytesOfA(b), limit)
		}
	})
}

// A cache evicts for the index rows that a write adds, and counts those that a victim frees. So it stays nearly full.
func TestEvictionCountsIndexRows(t *testing.T) {
	sizetest.MediumOrLong(t)
	const limit = 300_000
	b, s := newCache(t, "allkeys-lru", 0, limit)
	expect(t, b, s, createMixedIndex, "+OK")
	for i := range 400 {
		expect(t, b, s, taggedDoc(fmt.Sprint("doc:", i), 100+i%7*50)+" v abcdefgh", ":2")
		if now := bytesOfA(b); now > limit+1000 || i > 200 && now < limit*9/10 {
			t.Fatalf("after %d writes the cache has %d of %d bytes", i+1, now, limit)
		}
	}
	expect(t, b, s, taggedDoc("doc:large", 30_000), "-OOM the write needs")
	expect(t, b, s, countAll, "*1\r\n"+b.Do(t, s, "DBSIZE"))
}

// The fake clock stands still, so the background job doesn't get to delete the rows.
func TestDroppedIndexMakesRoomAtOnce(t *testing.T) {
	for _, policy := range []string{"noeviction", "allkeys-lru"} {
		bubbletest.Run(t, func(t *testing.T) {
			b, s := withDocIndex(t)
			writeDocs(t, b, s, 50, 100)
			settle(t, b, asCache(t, policy, 0, uint64(bytesOfA(b)*11/10)))
			expect(t, b, s, "FT.DROPINDEX docs", "+OK", createDocIndex, "+OK", countAll, totalOf(50),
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
		expect(t, b, s, createDocIndex, "+OK")
		for i := range 50 {
			key := fmt.Sprint("doc:", i)
			expect(t, b, s, strings.ReplaceAll(taggedDoc(key, 300), ",", strings.Repeat("x", 100)+","), ":1", "EXPIRE "+key+" 10", ":1")
		}
		time.Sleep(time.Minute)
		expect(t, b, s, "DBSIZE", ":0", "FT.TAGVALS docs tags", "*0")
	})
}

func TestBackfillPausesOnAFullDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		disk, hasRoom := storetest.NewSizedDisk(vfs.NewMem(), 1<<30), new(atomic.Bool)
		o := storetest.Options(t, disk, "data")
		o.ReserveBytes, o.Indexer = 1<<20, index.Indexer{HasRoom: func(*store.Namespace) bool { return hasRoom.Load() }}
		b := commandtest.NewOver(t, storetest.OpenWith(t, o))
		s := b.Session(t, commandtest.AWriteSecret)
		writeDocs(t, b, s, backfilledDocs, 1)
		expect(t, b, s, createDocIndex, "+OK")
		disk.FreeBytes.Store(1 << 19)
		time.Sleep(10 * time.Second)
		hasRoom.Store(true)
		time.Sleep(time.Second)
		expect(t, b, s, countAll, "-MISCONF building the index is paused", "DEL doc:0", ":1")
		disk.FreeBytes.Store(1 << 30)
		time.Sleep(10 * time.Second)
		expect(t, b, s, countAll, totalOf(backfilledDocs-1))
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
	mustRun(t, b, s, taggedDoc("doc:large", 2000))
	mustRun(t, b, s, numbered(40, "FT.CREATE i# PREFIX 1 doc: SCHEMA tags TAG")...)
	return b, s
}

// The fake clock stands still, so the background job doesn't get to delete the rows.
func TestPendingDeletionMakesRoomAtOnce(t *testing.T) {
	sizetest.MediumOrLong(t)
	for policy, removal := range map[string]string{"noeviction": "DEL doc:large", "volatile-ttl": "EXPIRE doc:large 10"} {
		bubbletest.Run(t, func(t *testing.T) {
			b, s := withCrowdedDocument(t, storetest.NewSizedDisk(vfs.NewMem(), 1<<30))
			mustRun(t, b, s, "SET other v EX 1000")
			settle(t, b, asCache(t, policy, 0, uint64(bytesOfA(b))))
			expect(t, b, s, removal, ":1", "SET k "+strings.Repeat("v", 500_000), "+OK", "EXISTS doc:large", ":0", "EXISTS other", ":1")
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
		expect(t, b, s, "SET k v", "-MISCONF", "DEL doc:large", ":1")
		time.Sleep(time.Minute)
		if left := bytesOfA(b); left > 10_000 {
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
		bound(t, b, &atollpb.Limits{Bytes: hard(1)})
		mustRun(t, b, s, "DEL doc:large")
		time.Sleep(time.Minute)

		const limit = 300_000
		bound(t, b, &atollpb.Limits{Bytes: hard(limit)})
		mustRun(t, b, s, "HSET doc:small tags a", "HSET doc:small tags "+strings.Join(numbered(900, "#"), ","))
		time.Sleep(time.Minute)
		if used := bytesOfA(b); used > limit*11/10 {
			t.Fatalf("the namespace has %d bytes under a limit of %d", used, limit)
		}
		expect(t, b, s, count, "-LIMIT bytes: building the index is paused")
		bound(t, b, nil)
		time.Sleep(time.Minute)
		expect(t, b, s, count, totalOf(1))
	})
}

func TestDocumentShrinksBeyondTheQuota(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		b, s := withCrowdedDocument(t, storetest.NewSizedDisk(vfs.NewMem(), 1<<30))
		mustRun(t, b, s, "HSET doc:large tags a")
		bound(t, b, &atollpb.Limits{Bytes: hard(1)})
		time.Sleep(time.Minute)
		expect(t, b, s, "FT.SEARCH i40 @tags:{a} LIMIT 0 0", totalOf(1))
	})
}
