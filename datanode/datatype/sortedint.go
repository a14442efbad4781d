package datatype

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"sort"
	"strconv"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// SortedIntBytes is the stored size of one of the sorted integers.
const SortedIntBytes = 8

// SortedInts is Kvrocks' ordered set of unsigned 64-bit integers, as one command has opened it. Read and modify it, and then
// call Save.
//
// Integers are stored in big endian. A packed value has them in ascending order after its count, and a spread one has an
// empty row named after each.
type SortedInts struct{ collection }

func sortedIntOperations() operations {
	return operations{
		check: checkSortedInts, encoding: moduleEncoding, items: collectionItems, browse: Space.browseSortedInts,
		copy: Space.copyRows, copyPadding: noPadding,
		dump: (*dumpWriter).writeSortedInts, export: (*dumpWriter).writeSortedIntsAsSet,
		restore: restoreModule(Space.prepareSortedIntsRestore), size: (*Dump).sortedIntsStoredBytes,
		needsSplit: (*Dump).isBodyLarge, split: (*splitter).splitSortedInts, preview: (*preview).addSortedInts,
	}
}

// SortedInts opens the sorted integers at key, which are empty if the key doesn't exist.
func (s Space) SortedInts(key []byte) (ints SortedInts, err error) {
	if err = ints.open(&s, key, keytype.SortedInt); err == nil && !ints.row.Spread {
		check(checkSortedInts(store.Row{Data: ints.packed}))
	}
	return ints, err
}

func checkSortedInts(row store.Row) error {
	count, err := packedCount(row.Data)
	if err != nil || len(row.Data) != packedIntOffset(count) {
		return errCorrupt
	}
	for i := 1; i < count; i++ {
		if packedIntAt(row.Data, i-1) >= packedIntAt(row.Data, i) {
			return errCorrupt
		}
	}
	return nil
}

func packedIntOffset(i int) int { return packedHeader + i*SortedIntBytes }

func packedIntAt(p []byte, i int) uint64 { return binary.BigEndian.Uint64(p[packedIntOffset(i):]) }

// encode returns the stored form of n, which is valid until the next call.
func (s *SortedInts) encode(n uint64) []byte {
	s.Buf.member = binary.BigEndian.AppendUint64(s.Buf.member[:0], n)
	return s.Buf.member
}

// find reports whether n is a member. For a packed value, it also returns the offset at which n is or belongs.
func (s *SortedInts) find(n uint64) (offset int, found bool) {
	if s.row.Spread {
		_, found = s.subRowSize(s.encode(n))
		return 0, found
	}
	count := countPacked(s.packed)
	i := sort.Search(count, func(i int) bool { return packedIntAt(s.packed, i) >= n })
	return packedIntOffset(i), i < count && packedIntAt(s.packed, i) == n
}

// Has reports whether n is a member.
func (s *SortedInts) Has(n uint64) bool {
	_, found := s.find(n)
	return found
}

// Add adds n, and reports whether it is new.
func (s *SortedInts) Add(n uint64) bool {
	offset, found := s.find(n)
	if !found {
		s.insert(offset, n)
	}
	return !found
}

// insert adds an integer that is not a member yet. The offset only matters while the value is packed.
func (s *SortedInts) insert(offset int, n uint64) {
	if !s.row.Spread && !s.fitsOneRow(countPacked(s.packed)+1, len(s.packed)+SortedIntBytes) {
		s.startMultiRow()
		for i := range countPacked(s.packed) {
			s.insert(0, packedIntAt(s.packed, i))
		}
	}
	if s.row.Spread {
		s.row.Count++
		s.putSubRow(store.SubMember, s.encode(n), nil, 0)
		return
	}
	s.beginEdit()
	s.endEdit(slices.Insert(s.packed, offset, s.encode(n)...))
	setPackedCount(s.packed, countPacked(s.packed)+1)
}

// Delete removes n, and reports whether it was a member.
func (s *SortedInts) Delete(n uint64) bool {
	offset, found := s.find(n)
	switch {
	case !found:
	case s.row.Spread:
		s.row.Count--
		s.deleteSubRow(store.SubMember, s.encode(n), SortedIntBytes)
	default:
		s.beginEdit()
		s.endEdit(cutPacked(s.packed, offset, offset+SortedIntBytes, 1))
	}
	return found
}

// Range yields the members from low to high inclusive, or in the opposite order. The loop must not modify the value.
func (s *SortedInts) Range(low, high uint64, reverse bool) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		if !s.row.Spread {
			count := countPacked(s.packed)
			for i := range count {
				if reverse {
					i = count - 1 - i
				}
				if n := packedIntAt(s.packed, i); low <= n && n <= high && !yield(n) {
					return
				}
			}
			return
		}
		s.Buf.from = binary.BigEndian.AppendUint64(s.Buf.from[:0], low)
		s.Buf.to = append(binary.BigEndian.AppendUint64(s.Buf.to[:0], high), 0)
		for name := range s.Tx.SubRows(s.DB, s.key, s.row.Version, store.SubMember, store.Bounds{From: s.Buf.from, To: s.Buf.to, Reverse: reverse}) {
			if len(name) != SortedIntBytes {
				check(errCorrupt)
			}
			if !yield(binary.BigEndian.Uint64(name)) {
				return
			}
		}
	}
}

// browseSortedInts uses an integer in decimal as the position.
func (s Space) browseSortedInts(key, after []byte, visit func(Item) bool) bool {
	ints, err := s.SortedInts(key)
	check(err)
	last, err := strconv.ParseUint(string(after), 10, 64)
	if after != nil && err != nil {
		return false
	}
	for n := range ints.Range(last, math.MaxUint64, false) {
		text := strconv.AppendUint(nil, n, 10)
		if (after == nil || n > last) && !visit(Item{Name: text, Position: text}) {
			break
		}
	}
	return true
}
