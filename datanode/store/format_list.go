package store

import (
	"encoding/binary"
	"fmt"
)

// The elements of a spread list have ascending indexes, starting at Row.Head. A run is a sequence of elements at
// consecutive indexes, and a gap is the range of unused indexes between two runs. Row.Data lists the gaps in order, each
// as two numbers:
//
//  1. Its first index, relative to the end of the previous gap, or to ListHead for the first gap (signed varint).
//  2. Its width (varint).
//
// The gaps don't depend on Head and Count, so a push or a pop leaves them as they are, unless it empties a run. A list
// without gaps has no Data. Releases before feature.ListGaps report a list's key row with Data as damaged.

// errListGaps means that a list's key row has a malformed gap, or an empty gap or run.
var errListGaps = fmt.Errorf("%w: a list's key row has invalid gaps between its elements", ErrDamage)

// readListLayout decodes the last fields in the key row of a spread list. The gaps are validated only where they are
// used, because a write decodes its key row several times.
func (r *Row) readListLayout(b []byte) error {
	if len(b) < headSize || len(b) == headSize+1 { // A gap has at least two bytes.
		return fmt.Errorf("%w: a key row has an invalid length", ErrDamage)
	}
	r.Head = binary.BigEndian.Uint64(b)
	if len(b) > headSize {
		r.Data = b[headSize:]
	}
	return nil
}

// ListRuns yields the first index and the length of each run of consecutive indexes in a spread list, in order. It panics
// with a Damage when it reaches an invalid gap.
func (r *Row) ListRuns(yield func(index, count uint64) bool) {
	if err := r.walkListRuns(yield); err != nil {
		panic(Damage{err})
	}
}

func (r *Row) walkListRuns(yield func(index, count uint64) bool) error {
	index, left := r.Head, r.Count
	for b, to := r.Data, uint64(ListHead); len(b) > 0; {
		offset, n := binary.Varint(b)
		width, m := binary.Uvarint(b[max(n, 0):])
		from := to + uint64(offset)
		to = from + width
		if n <= 0 || m <= 0 || from <= index || to <= from || from-index >= left {
			return errListGaps
		}
		if !yield(index, from-index) {
			return nil
		}
		b, index, left = b[n+m:], to, left-(from-index)
	}
	yield(index, left)
	return nil
}

// ListLayout builds the fields of a spread list's key row that say which indexes its elements have. The zero value is a
// list without elements.
type ListLayout struct {
	head, count uint64
	end         uint64 // The index after the last element.
	gapEnd      uint64 // The end of the last gap, relative to ListHead.
	gaps        []byte
}

// Append adds count elements at consecutive indexes. count must be positive, and index higher than all indexes so far.
func (l *ListLayout) Append(index, count uint64) {
	if l.count == 0 {
		l.head = index
	} else if index != l.end {
		l.gaps = binary.AppendUvarint(binary.AppendVarint(l.gaps, int64(l.end-ListHead-l.gapEnd)), index-l.end)
		l.gapEnd = index - ListHead
	}
	l.count += count
	l.end = index + count
}

// ApplyTo sets the Head, the Count and the gaps of r.
func (l *ListLayout) ApplyTo(r *Row) {
	r.Head = l.head
	r.Count = l.count
	r.Data = l.gaps
}
