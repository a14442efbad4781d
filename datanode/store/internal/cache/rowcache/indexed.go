package rowcache

import (
	"bytes"
	"math"
)

// A command that reads one member of a large packed collection must neither copy nor walk the whole row. So a reader may add an
// index to a cached value, and later readers borrow both instead of copying them.
//
// A borrower never says when it is done. Instead, the bytes of a record with an index never change: a write drops the record, and
// a compaction moves the surviving records of a lent slab to a new one. The garbage collector frees the old slab after its last reader.

// readsBeforeIndex is the number of hits since the last write from which a value asks for an index.
const readsBeforeIndex = 2

// countRead counts a hit on a slot's record, and reports whether the value should get an index.
func (e *slot) countRead() (wantsIndex bool) {
	if e.flags&rowIndexed != 0 {
		return false
	}
	e.small = min(e.small+1, readsBeforeIndex)
	return e.small == readsBeforeIndex
}

// AddIndex stores an index with a cached value. It does nothing unless the cache has this very value, without an index.
func (c *Cache) AddIndex(n ID, key, value, index []byte) {
	s := c.lock(n)
	defer s.mu.Unlock()
	e := s.table.find(n)
	if e == nil || e.record == 0 || e.flags&rowIndexed != 0 || len(index) > math.MaxUint16 {
		return
	}
	if k, v := s.slabs.read(e.record); !bytes.Equal(k, key) || !bytes.Equal(v, value) {
		return
	}
	e.record = 0 // Clear the address first, because append may compact a slab and move other records there.
	e.record = s.slabs.append(e, key, value, index, s)
	e.small = uint16(len(index))
	e.flags |= rowIndexed | rowHot
}

// lend returns the value of a record with an index. The index is the slice's spare capacity.
func (s *slabs) lend(place uint32, indexBytes int) []byte {
	s.lent[int(place-1)*recordUnit/slabBytes] = true
	_, value := s.read(place)
	return value[: len(value) : len(value)+indexBytes]
}
