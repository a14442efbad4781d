package store

import (
	"slices"

	"github.com/atolldb/atoll/datanode/store/prefetch"
)

const (
	// prefetchRecordBytes is how much of a record is asked for, in bytes. While more than that is copied, the processor fetches ahead by itself.
	prefetchRecordBytes = 192
	// prefetchAtOnce rows are about as many as the processor waits for at a time.
	prefetchAtOnce = 32
)

// prefetchSlots asks the processor for the slots of rows. It takes no lock.
func (c *rowCache) prefetchSlots(names []rowName) {
	for _, n := range names {
		if t := c.shard(n).shown.Load(); t != nil {
			t.prefetch(n.b)
		}
	}
}

// prefetchValues asks the processor for the records of those rows that have one, and for the filter's blocks of those that have no slot. It looks for all of them
// first, since each lock would wait for the memory that was asked for before.
func (s *Store) prefetchValues(names []rowName) {
	var records [prefetchAtOnce][]byte
	var known [prefetchAtOnce]bool
	for some := range slices.Chunk(names, prefetchAtOnce) {
		for i, n := range some {
			records[i], known[i] = s.rowCache.record(n)
		}
		for i, n := range some {
			if known[i] {
				prefetch.Slice(records[i])
			} else {
				s.filter.prefetch(n.hash)
			}
		}
	}
}

// record returns where the start of a row's record is, which nobody may read; nil if there is none. known says that the row has a slot.
func (c *rowCache) record(n rowName) (start []byte, known bool) {
	s := c.lock(n)
	defer s.mu.Unlock()
	e := s.table.find(n)
	if e == nil || e.at == 0 {
		return nil, e != nil
	}
	r := s.slabs.at(e.at)
	return r[:min(len(r), prefetchRecordBytes)], true
}

// version returns the version that the key row of a spread value names. It counts as no use of the row.
func (c *rowCache) version(n rowName) (uint64, bool) {
	s := c.lock(n)
	defer s.mu.Unlock()
	e := s.table.find(n)
	if e == nil || e.flags&rowValued == 0 || e.at == 0 {
		return 0, false
	}
	_, value := s.slabs.read(e.at)
	var r Row
	err := r.decode(value)
	return r.Version, err == nil && r.Spread
}
