package rowcache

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
// value in the slabs. The slice may only be prefetched, never read, because the shard is no longer locked. known
// reports whether the row is in the cache at all.
func (c *Cache) BytesToPrefetch(n ID) (start []byte, known bool) {
	s := c.lock(n)
	defer s.mu.Unlock()
	e := s.table.find(n)
	if e == nil || e.record == 0 {
		return nil, e != nil
	}
	r := s.slabs.at(e.record)
	return r[:min(len(r), prefetchRecordBytes)], true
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
