package rowcache

import "math/bits"

// prefetchRecordBytes is how many bytes of a cached row are prefetched. When a longer row is copied, the CPU's hardware
// prefetcher takes over.
const prefetchRecordBytes = 192

// PrefetchSlots prefetches the hash table slots of the given rows into the CPU cache. It takes no lock.
func (c *Cache) PrefetchSlots(names []ID) {
	for _, n := range names {
		if t := c.shard(n).published.Load(); t != nil {
			t.prefetch(n.seeded)
		}
	}
}

// BytesToPrefetch returns the first bytes of the memory that holds a row's cached key and value, or nil if the row has no
// value in the slabs. known reports whether the row is in the cache at all.
//
// It takes no lock, because a lock would keep the cache misses of consecutive calls from overlapping. So it races with
// writers, and its results are only hints: the slice may be prefetched, but never read. The race is harmless, because it
// reads nothing larger than a word, and any address that a slot has ever held lies within s.slabs.slabs.
//
//go:norace
func (c *Cache) BytesToPrefetch(n ID) (start []byte, known bool) {
	s := c.shard(n)
	t := s.published.Load()
	if t == nil {
		return nil, false
	}
	g, _ := t.locate(n.seeded)
	found := g.waysWithTag(n.tag())
	if found == 0 {
		return nil, false
	}
	if record := g.slots[bits.TrailingZeros32(found)%ways].record; record != 0 {
		at := int(record-1) * recordUnit
		if slab := s.slabs.slabs[at/slabBytes]; slab != nil {
			start = slab[at%slabBytes : min(at%slabBytes+prefetchRecordBytes, slabBytes)]
		}
	}
	return start, true
}

// PeekCollectionMainRow calls f with a row's value if the row is cached with the kind WholeKeyRow, as the main row of a large
// collection is. f runs under the shard's lock. The row isn't marked as recently used.
func (c *Cache) PeekCollectionMainRow(n ID, f func(value []byte)) {
	s := c.lock(n)
	defer s.mu.Unlock()
	if e := s.table.find(n); e != nil && e.flags&rowNeedsValue != 0 && e.record != 0 {
		_, value := s.slabs.read(e.record)
		f(value)
	}
}

// Has reports whether Get would find a row, or with metaOnly, whether Meta or Get would. The row isn't marked as recently
// used.
func (c *Cache) Has(n ID, metaOnly bool) bool {
	s := c.lock(n)
	defer s.mu.Unlock()
	e := s.table.find(n)
	return e != nil && (metaOnly || e.record != 0 || e.flags&(rowAbsent|rowInline) != 0)
}
