package datatype

import (
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/store"
)

// rewriteShare decides between deleting and rewriting: a collection is rewritten if more than this many elements are
// removed for each that stays. Writing a row costs more than deleting one.
const rewriteShare = 4

// Trim keeps only the n elements from position from, which must exist. In a list with one row per element, the other
// rows are normally deleted one by one. If few elements stay, Trim instead copies them to new rows, and the old rows
// are deleted in the background.
func (l *List) Trim(from, n int64) {
	size := l.Len()
	switch gone := size - n; {
	case gone == 0:
		l.Tx.SignalModifiedKey(l.DB, l.key)
	case n == 0:
		l.clear()
	case !l.row.Spread:
		start := l.seek(from).start
		end := l.seek(from + n - 1).at
		l.beginEdit()
		l.cut(end, len(l.packed), int(size-from-n))
		l.cut(packedHeader, start, int(from))
	case n*rewriteShare < gone || l.shouldRewrite(uint64(gone), uint64(gone)*(l.row.Bytes/l.row.Count)):
		l.rewrite(0, func(old *List, keep func(i int64, value []byte) bool) { old.Each(from, n, false, keep) })
	default:
		l.removeFromEnd(false, size-from-n)
		l.removeFromEnd(true, from)
	}
}

// rewrite replaces the list's elements with those that fn passes to keep, in order. fn may add at most one element.
// rewrite leaves up to the given number of wide, evenly spaced gaps (0 for none). The new rows get a new version number and
// are written to disk in steps, which doesn't block other writers. The old rows are deleted in the background.
func (l *List) rewrite(gaps int, fn func(old *List, keep func(i int64, value []byte) bool)) {
	// The callback makes these copies escape to the heap. l itself must stay on the caller's stack, because every LPOP
	// has a List.
	old, next := *l, *l
	next.startMultiRow()
	var layout store.ListLayout
	var i int64
	runLength := old.Len()/int64(gaps+1) + 1
	fn(&old, func(_ int64, value []byte) bool {
		index := store.ListHead + uint64(i+i/runLength*runLength*gapIndexesPerElement)
		next.putSubRow(store.SubMember, next.rowName(index), value, 0)
		layout.Append(index, 1)
		i++
		return true
	})
	layout.ApplyTo(&next.row)
	*l = next
}

// clear removes all elements in constant time. Any per-element rows are deleted later in the background.
func (l *List) clear() {
	l.changed = true
	if l.row.Spread {
		l.row.Count, l.row.Data = 0, nil
		return
	}
	l.packed, l.editable = emptyPacked[:], false
	l.forgetIndex()
}

// removeFromEnd removes n elements from the front or the back. At least one element must remain.
func (l *List) removeFromEnd(front bool, n int64) {
	if n > 0 {
		l.PopN(front, n, func([]byte) bool { return true })
	}
}

// Insert inserts value before or after the first element that equals pivot, and reports whether it found the pivot. In
// a list with one row per element, Insert makes room as list_gaps.go describes.
func (l *List) Insert(pivot, value []byte, behind bool) bool {
	at := int64(-1)
	l.Each(0, l.Len(), false, func(i int64, v []byte) bool {
		if string(v) == string(pivot) {
			at = i
		}
		return at < 0
	})
	if at < 0 {
		return false
	}
	if behind {
		at++
	}
	if l.fitsWholeAfter(1, chunkSize(len(value))) {
		start := len(l.packed)
		if at < l.Len() {
			start = l.seek(at).start
		}
		l.beginEdit()
		l.countEdit(1, len(value)+searchWeight*int(l.Len()))
		l.endEdit(putItems(l.packed, start, false, value))
		return true
	}
	l.convertToRows()
	if segments := l.planInsert(at); l.chooseSide(segments, 0) {
		l.moveSegments(segments)
		l.putSubRow(store.SubMember, l.elementRowName(at), value, 0)
		return true
	}
	size := l.Len()
	// Evenly spaced gaps keep the next insertions from rewriting the list again.
	l.rewrite(l.gapsAllowed()/2, func(old *List, keep func(int64, []byte) bool) {
		old.Each(0, at, false, keep)
		keep(at, value)
		old.Each(at, size-at, false, keep)
	})
	return true
}

// matches summarizes the list elements that equal some value.
type matches struct {
	n           int64
	first, last int64 // their positions
	// positions has all their positions in ascending order, unless they are too many to be deleted in place.
	positions []int64
}

// findEqual finds the first limit elements of a spread list that equal value, or in reverse the last.
func (l *List) findEqual(value []byte, reverse bool, limit int64) matches {
	m := matches{first: l.Len()}
	l.Each(0, l.Len(), reverse, func(i int64, v []byte) bool {
		if string(v) != string(value) {
			return true
		}
		m.n, m.first, m.last = m.n+1, min(m.first, i), max(m.last, i)
		if l.shouldRewrite(uint64(m.n), 0) {
			m.positions = nil
			return m.n < limit
		}
		if len(m.positions) == cap(m.positions) {
			l.Tx.ChargeBuffer(2 * segmentBytes * len(m.positions))
		}
		m.positions = append(m.positions, i)
		return m.n < limit
	})
	if reverse {
		slices.Reverse(m.positions)
	}
	return m
}

// Remove removes up to limit elements that equal value (all if limit is 0), and returns their number. It searches from
// the back if reverse is set. In a list with one row per element, Remove leaves or closes gaps as list_gaps.go describes.
func (l *List) Remove(value []byte, reverse bool, limit int64) int64 {
	if limit == 0 {
		limit = math.MaxInt64
	}
	if !l.row.Spread {
		return l.removePacked(value, reverse, limit)
	}
	m := l.findEqual(value, reverse, limit)
	switch {
	case m.n == 0:
	case m.n == l.Len():
		l.clear()
	case m.positions == nil || !l.removeInPlace(m.positions, len(value)):
		l.rewrite(0, func(old *List, keep func(int64, []byte) bool) {
			old.Each(0, old.Len(), false, func(i int64, v []byte) bool {
				return i >= m.first && i <= m.last && string(v) == string(value) || keep(i, v)
			})
		})
	}
	return m.n
}

// removeInPlace removes the elements at the ascending positions, which have size bytes each. It changes nothing and
// returns false if the list is better rewritten.
func (l *List) removeInPlace(positions []int64, size int) bool {
	segments := l.split(positions, true)
	l.closeGaps(segments)
	if !l.chooseSide(segments, int64(len(positions))) {
		return false
	}
	for _, i := range positions {
		l.deleteSubRow(store.SubMember, l.elementRowName(i), indexSize+uint64(size))
	}
	l.moveSegments(segments)
	return true
}

func (l *List) removePacked(value []byte, reverse bool, limit int64) int64 {
	var n int64
	l.Each(0, l.Len(), false, func(_ int64, v []byte) bool {
		if string(v) == string(value) {
			n++
		}
		return true
	})
	if n == 0 {
		return 0
	}
	skip := int64(0)
	if reverse {
		skip = max(n-limit, 0)
	}
	l.beginEdit()
	l.countEdit(int(min(n, limit)), int(min(n, limit))*len(value)+searchWeight*int(l.Len()))
	l.endEdit(cutItems(l.packed, value, skip, limit))
	return min(n, limit)
}
