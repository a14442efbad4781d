package rowcache

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cespare/xxhash/v2"
)

// prefault runs Prefault until the test ends.
func prefault(t *testing.T, c testCache, yield func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { c.c.Prefault(ctx, yield) })
	t.Cleanup(func() {
		cancel()
		wg.Wait()
	})
}

// While Prefault keeps up, it doubles the slot table long before a write would have to.
func TestPrefaultGrowsTheTable(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const slots = 1 << 14
		c := newTestCache(1, slots*slotBytes)
		prefault(t, c, runtime.Gosched)
		s := &c.c.shards[0]
		for i := range slots / 2 {
			key := fmt.Appendf(nil, "k%d", i)
			c.Update(xxhash.Sum64(key), key, []byte("v"), KeyRow)
			bubbletest.Wait()
			if excess := s.excessLoad(); s.table.groupCount() >= 32 && excess > 1 {
				t.Fatalf("after %d rows, the table of %d groups is too full by %d/1024", i, s.table.groupCount(), excess)
			}
		}
		if _, err := c.Check(); err != nil || s.table.groupCount() != s.limit {
			t.Errorf("%d groups of %d, %v", s.table.groupCount(), s.limit, err)
		}
	})
}

// Writes continue while Prefault allocates a table. If they outgrow that table, Prefault drops it.
func TestWritesOvertakePrefault(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const slots = 1 << 16
		c, resume := newTestCache(1, slots*slotBytes), make(chan struct{})
		prefault(t, c, func() { <-resume })
		s := &c.c.shards[0]
		for i := 0; i == 0 || s.table.groupCount() < s.limit/2 || s.excessLoad() < 2; i++ {
			key := fmt.Appendf(nil, "k%d", i)
			c.Update(xxhash.Sum64(key), key, []byte("v"), KeyRow)
			bubbletest.Wait()
		}
		used := s.used
		close(resume)
		bubbletest.Wait()
		if _, err := c.Check(); err != nil || s.used != used {
			t.Errorf("%d rows of %d are left, %v", s.used, used, err)
		}
	})
}

func TestWritesUseSpareSlabs(t *testing.T) {
	c, spare := newTestCache(32<<20, 1<<20), newSlab()
	c.c.spare.slabs <- spare
	key := []byte("key")
	c.Update(xxhash.Sum64(key), key, make([]byte, 100), KeyRow)
	start, known := c.c.BytesToPrefetch(c.c.ID(xxhash.Sum64(key), key))
	if !known || len(start) == 0 || &start[0] != &spare[0] {
		t.Errorf("the row is known: %v; its record isn't in the spare slab", known)
	}
}

// BytesToPrefetch takes no lock, and must survive the tables and slabs that come and go meanwhile.
func TestPrefetchBesideResizes(t *testing.T) {
	const rows = 9000
	c := newTestCache(7<<17, slotBytes<<13)
	prefault(t, c, runtime.Gosched)
	var keys [][]byte
	var ids []ID
	for i := range rows {
		key := fmt.Appendf(nil, "k%d", i)
		keys, ids = append(keys, key), append(ids, c.c.ID(xxhash.Sum64(key), key))
	}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			c.c.PrefetchSlots(ids)
			for _, n := range ids {
				c.c.BytesToPrefetch(n)
			}
		}
	})
	value := make([]byte, 500)
	for range 5 {
		for _, forWrite := range []bool{true, false} { // Misses of writes double the table, and those of reads halve it.
			for i, key := range keys {
				if _, known, seen := c.Get(ids[i].Hash, key); !known {
					c.Keep(ids[i].Hash, key, value, KeyRow, forWrite, seen)
				}
			}
		}
	}
	stop()
	wg.Wait()
}
