package rowcache

import (
	"bytes"
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/store/prefetch"
)

// slabs stores values in a ring of fixed-size slabs. Records are appended to the head slab. When all slabs are full,
// the oldest is compacted and reused. A record's layout, with sizes in bytes, is
//
//	seeded hash (8) | key length (2) | record size in recordUnits (2) | value length (2) | tag (2) | key | value | index
//
// A record's address, called its place, is its offset from the start of the first slab in recordUnits, plus one.
type slabs struct {
	limit int
	// The slabs, followed by nil elements. The slice itself never changes, so that BytesToPrefetch needs no lock.
	slabs []*[slabBytes]byte
	ends  []int  // The number of bytes in use in each allocated slab.
	lent  []bool // For each slab, whether a reader may still refer to one of its records.
	head  int    // The index of the slab that new records are appended to.
}

const (
	slabBytes     = 128 << 10
	recordUnit    = 16
	recordHeader  = 16
	recordMax     = 32 << 10 // Rows that need a larger record, not counting an index, aren't cached with their value.
	survivorBytes = slabBytes / 4 * 3
)

// full reports whether all slabs are allocated and nearly filled, so that new records evict old ones.
func (s *slabs) full() bool {
	return len(s.ends) == s.limit && s.ends[len(s.ends)-1] > slabBytes-recordMax
}

func (s *slabs) address(slab, offset int) uint32 {
	return uint32((slab*slabBytes+offset)/recordUnit + 1)
}

func (s *slabs) at(place uint32) []byte {
	n := int(place-1) * recordUnit
	slab := s.slabs[n/slabBytes]
	if slab == nil { // The compiler's own check would load the slab's first byte, which misses the CPU cache.
		panic("rowcache: a record is in a freed slab")
	}
	return slab[n%slabBytes:]
}

func recordSize(r []byte) int { return int(binary.LittleEndian.Uint16(r[10:])) * recordUnit }

// read returns a record's key and value without copying them.
func (s *slabs) read(place uint32) (key, value []byte) {
	r := s.at(place)
	k, v := int(binary.LittleEndian.Uint16(r[8:])), int(binary.LittleEndian.Uint16(r[12:]))
	return r[recordHeader : recordHeader+k], r[recordHeader+k : recordHeader+k+v]
}

// overwrite replaces a record's value in place. It returns false if the record has another key or is too small.
func (s *slabs) overwrite(place uint32, key, value []byte) bool {
	r := s.at(place)
	k := int(binary.LittleEndian.Uint16(r[8:]))
	if k != len(key) || recordHeader+k+len(value) > recordSize(r) || !bytes.Equal(r[recordHeader:recordHeader+k], key) {
		return false
	}
	binary.LittleEndian.PutUint16(r[12:], uint16(len(value)))
	copy(r[recordHeader+k:], value)
	return true
}

// append writes a record for the row in slot e, and returns the record's address, or 0 if the record is too large. To
// make room, append may compact a slab, and then calls owner.relocateOrEvict for each record in that slab.
func (s *slabs) append(e *slot, key, value, index []byte, owner *shard) uint32 {
	indexAt := recordHeader + len(key) + len(value)
	if indexAt > recordMax {
		return 0
	}
	need := (indexAt + len(index) + recordUnit - 1) / recordUnit * recordUnit
	if len(s.ends) == 0 || s.ends[s.head]+need > slabBytes {
		s.advanceHead(need, owner)
	}
	at := s.ends[s.head]
	r := s.at(s.address(s.head, at))
	binary.LittleEndian.PutUint64(r, e.seeded)
	binary.LittleEndian.PutUint16(r[8:], uint16(len(key)))
	binary.LittleEndian.PutUint16(r[10:], uint16(need/recordUnit))
	binary.LittleEndian.PutUint16(r[12:], uint16(len(value)))
	binary.LittleEndian.PutUint16(r[14:], e.id().tag())
	copy(r[recordHeader+copy(r[recordHeader:], key):], value)
	copy(r[indexAt:], index)
	s.ends[s.head] += need
	prefetch.Slice(r[need:min(len(r), need+prefetchRecordBytes)]) // The next record goes to memory that has long been unused.
	return s.address(s.head, at)
}

// advanceHead advances the head to a slab with need free bytes. It allocates a new slab while the limit allows. Otherwise it
// compacts the oldest slab, keeping only the records that were read recently.
func (s *slabs) advanceHead(need int, owner *shard) {
	if len(s.ends) < s.limit {
		s.head = len(s.ends)
		s.slabs[s.head], s.ends = owner.spare.takeSlab(), append(s.ends, 0)
		return
	}
	s.head = (s.head + 1) % s.limit
	s.compact(s.head, min(survivorBytes, slabBytes-need), owner)
}

// compact moves the records that owner.relocateOrEvict wants to keep, up to room bytes, to the start of slab i, and discards
// the others. A lent slab is replaced instead of being overwritten.
func (s *slabs) compact(i, room int, owner *shard) {
	slab, kept := s.slabs[i], 0
	if s.lent[i] {
		s.slabs[i] = owner.spare.takeSlab()
		s.lent[i] = false
	}
	for at := 0; at < s.ends[i]; at += recordSize(slab[at:]) {
		owner.table.prefetch(binary.LittleEndian.Uint64(slab[at:]))
	}
	for at := 0; at < s.ends[i]; {
		size := recordSize(slab[at:])
		to := uint32(0)
		if kept+size <= room {
			to = s.address(i, kept)
		}
		e := owner.table.ownerOf(binary.LittleEndian.Uint64(slab[at:]), binary.LittleEndian.Uint16(slab[at+14:]), s.address(i, at))
		if e != nil && owner.relocateOrEvict(e, to) {
			copy(s.slabs[i][kept:], slab[at:at+size])
			kept += size
		}
		at += size
	}
	s.ends[i] = kept
}

// shrink lowers the limit on the number of slabs, and evicts the records of the slabs that it frees.
func (s *slabs) shrink(limit int, owner *shard) {
	s.limit = limit
	if len(s.ends) <= limit {
		return
	}
	for i := limit; i < len(s.ends); i++ {
		s.compact(i, 0, owner)
	}
	clear(s.slabs[limit:])
	s.ends, s.head = s.ends[:limit], min(s.head, limit-1)
}
