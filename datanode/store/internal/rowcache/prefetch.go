package rowcache

const (
	// prefetchRecordBytes is how much of a record is asked for, in bytes. While more than that is copied, the processor fetches ahead by itself.
	prefetchRecordBytes = 192
)

// PrefetchSlots asks the processor for the slots of rows. It takes no lock.
func (c *Cache) PrefetchSlots(names []ID) {
	for _, n := range names {
		if t := c.shard(n).published.Load(); t != nil {
			t.prefetch(n.seeded)
		}
	}
}

// RecordStart returns where the start of a row's record is, which nobody may read; nil if there is none. known says that the row has a slot.
func (c *Cache) RecordStart(n ID) (start []byte, known bool) {
	s := c.lock(n)
	defer s.mu.Unlock()
	e := s.table.find(n)
	if e == nil || e.record == 0 {
		return nil, e != nil
	}
	r := s.slabs.at(e.record)
	return r[:min(len(r), prefetchRecordBytes)], true
}

// PeekWholeKeyRow calls f with the value of a cached WholeKeyRow, under the shard's lock. It doesn't count as a use.
func (c *Cache) PeekWholeKeyRow(n ID, f func(value []byte)) {
	s := c.lock(n)
	defer s.mu.Unlock()
	if e := s.table.find(n); e != nil && e.flags&rowNeedsValue != 0 && e.record != 0 {
		_, value := s.slabs.read(e.record)
		f(value)
	}
}
