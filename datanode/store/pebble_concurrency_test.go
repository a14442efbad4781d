package store_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func optionsWithCache(t *testing.T, fs vfs.FS, cacheBytes int64) store.Options {
	o := storetest.Options(t, fs, "data")
	o.BlockCache = pebble.NewCache(cacheBytes)
	t.Cleanup(o.BlockCache.Unref)
	return o
}

func TestCompactionLimits(t *testing.T) {
	const reserve, plenty = 256 << 20, 1 << 40
	for _, c := range []struct {
		name       string
		processors int
		cacheBytes int64
		freeBytes  uint64
		sublevels  int
		low, high  int
	}{
		{"one core", 1, 1 << 30, plenty, 22, 1, 2},
		{"two cores", 2, 1 << 30, plenty, 22, 1, 2},
		{"five cores", 5, 1 << 30, plenty, 22, 1, 2},
		{"16 cores and an empty L0", 16, 1 << 30, plenty, 0, 1, 8},
		{"16 cores when L0 is due", 16, 1 << 30, plenty, 6, 4, 8},
		{"16 cores when writers are slowed down", 16, 1 << 30, plenty, 12, 7, 8},
		{"64 cores", 64, 1 << 30, plenty, 22, 15, 16},
		{"the default cache", 64, 256 << 20, plenty, 22, 7, 8},
		{"the cache of 512 MiB of memory", 64, 89 << 20, plenty, 22, 1, 2},
		{"room for three", 64, 1 << 30, 12 * reserve, 22, 2, 3},
		{"room for two", 64, 1 << 30, 2 * reserve, 22, 1, 2},
		{"low space", 64, 1 << 30, 2*reserve - 1, 22, 1, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := optionsWithCache(t, storetest.NewSizedDisk(vfs.NewMem(), c.freeBytes), c.cacheBytes)
			o.ReserveBytes = reserve
			s := storetest.OpenWith(t, o)
			s.SetProcessors(c.processors)
			if low, high := s.CompactionRangeAt(c.sublevels); low != c.low || high != c.high {
				t.Errorf("%d to %d compactions may run, want %d to %d", low, high, c.low, c.high)
			}
		})
	}
}

// A writer is faster than the compactions, each of which is slow by itself. The clock is simulated.
func TestCompactionsGrowWithProcessors(t *testing.T) {
	var fewWrites, manyWrites int
	var fewMost, manyMost int64
	bubbletest.Run(t, func(t *testing.T) { fewWrites, fewMost = writeBesideSlowCompactions(t, 2) })
	bubbletest.Run(t, func(t *testing.T) { manyWrites, manyMost = writeBesideSlowCompactions(t, 16) })
	t.Logf("%d writes beside %d compactions, and %d beside %d", fewWrites, fewMost, manyWrites, manyMost)
	if fewMost > 2 {
		t.Errorf("%d compactions ran at once on two processors, want at most 2", fewMost)
	}
	// With Pebble's own increments, the deepest L0 would allow three.
	if manyMost <= 3 || manyMost > 8 {
		t.Errorf("%d compactions ran at once on 16 processors, want 4 to 8", manyMost)
	}
	if manyWrites <= fewWrites {
		t.Errorf("16 processors took %d writes, and two took %d", manyWrites, fewWrites)
	}
}

func writeBesideSlowCompactions(t *testing.T, processors int) (writes int, compactionsMost int64) {
	o := optionsWithCache(t, &slowTablesFS{FS: vfs.NewMem(), compaction: 500 * time.Millisecond}, 1<<30)
	o.WriteBufferBytes = 256 << 10
	o.ReserveBytes = 1 << 20 // The sstables then have an eighth of a write buffer, as they do by default.
	s := storetest.OpenWith(t, o)
	s.SetProcessors(processors)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	source := rand.NewChaCha8([32]byte{})
	rng := rand.New(source)
	const keys = 500 // More would make so many small sstables that flushes stop splitting theirs.
	value := make([]byte, 4000)
	for ; ctx.Err() == nil; writes++ {
		_, _ = source.Read(value) // It never fails.
		if err := putAsCommand(s, tenant, fmt.Sprint(rng.IntN(keys)), value); err != nil {
			t.Fatal(err)
		}
		if writes%16 == 0 {
			compactionsMost = max(compactionsMost, s.Metrics().Compact.NumInProgress)
		}
		time.Sleep(8 * time.Millisecond)
	}
	time.Sleep(5 * time.Minute) // Otherwise the last flush would time out behind the compactions.
	return writes, compactionsMost
}
