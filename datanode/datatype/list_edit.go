package datatype

import (
	"math"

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
		l.endEdit(cutPacked(l.packed, end, len(l.packed), int(size-from-n)))
		l.endEdit(cutPacked(l.packed, packedHeader, start, int(from)))
	case n*rewriteShare < gone || l.shouldRewrite(uint64(gone), uint64(gone)*(l.row.Bytes/l.row.Count)):
		l.rewrite(func(old *List, keep func(i int64, value []byte) bool) { old.Each(from, n, false, keep) })
	default:
		l.removeFromEnd(false, size-from-n)
		l.removeFromEnd(true, from)
	}
}

// rewrite replaces the list's elements with those that fn passes to keep, in order. The new rows get a new version
// number and are written to disk in steps, which doesn't block other writers. The old rows are deleted in the
// background.
func (l *List) rewrite(fn func(old *List, keep func(i int64, value []byte) bool)) {
	// The callback makes these copies escape to the heap. l itself must stay on the caller's stack, because every LPOP
	// has a List.
	old, next := *l, *l
	next.startMultiRow()
	next.row.Head = store.ListHead
	fn(&old, func(_ int64, value []byte) bool {
		next.append(value)
		return true
	})
	*l = next
}

// clear removes all elements in constant time. Any per-element rows are deleted later in the background.
func (l *List) clear() {
	l.changed = true
	if l.row.Spread {
		l.row.Count = 0
		return
	}
	l.packed, l.editable = emptyPacked[:], false
}

// removeFromEnd removes n elements from the front or the back. At least one element must remain.
func (l *List) removeFromEnd(front bool, n int64) {
	if n > 0 {
		l.PopN(front, n, func([]byte) bool { return true })
	}
}

// Insert inserts value before or after the first element that equals pivot, and reports whether it found the pivot. In
// a list with one row per element, Insert makes room by shifting the side with fewer bytes. If that is too much to
// change in place, it rewrites the whole list.
func (l *List) Insert(pivot, value []byte, behind bool) bool {
	at, before := int64(-1), uint64(0) // bytes of the elements in front of the new one
	l.Each(0, l.Len(), false, func(i int64, v []byte) bool {
		if string(v) == string(pivot) {
			at = i
			if behind {
				at++
				before += indexSize + uint64(len(v))
			}
			return false
		}
		before += indexSize + uint64(len(v))
		return true
	})
	if at < 0 {
		return false
	}
	if l.fitsOneRowAfter(1, chunkSize(len(value))) {
		start := len(l.packed)
		if at < l.Len() {
			start = l.seek(at).start
		}
		l.beginEdit()
		l.endEdit(putItems(l.packed, start, false, value))
		return true
	}
	l.convertToRows()
	size := l.Len()
	front := before < l.row.Bytes-before
	move, bytes := size-at, l.row.Bytes-before
	if front {
		move, bytes = at, before
	}
	if l.shouldRewrite(uint64(move), bytes) {
		l.rewrite(func(old *List, keep func(int64, []byte) bool) {
			old.Each(0, at, false, keep)
			keep(at, value)
			old.Each(at, size-at, false, keep)
		})
		return true
	}
	old := *l
	if front {
		l.row.Head--
		old.Each(0, at, false, l.sequentialWriter(0, 1))
	} else {
		old.Each(at, size-at, false, l.sequentialWriter(at+1, 1))
	}
	l.row.Count++
	l.putSubRow(store.SubMember, l.elementRowName(at), value, 0)
	return true
}

// sequentialWriter returns a callback that writes elements to consecutive positions, starting at to and advancing by step. It
// doesn't update the byte count, which a complete shift leaves unchanged.
func (l *List) sequentialWriter(to, step int64) func(int64, []byte) bool {
	return func(_ int64, value []byte) bool {
		l.Tx.PutSubRow(l.DB, l.key, l.row.Version, store.SubMember, l.elementRowName(to), value)
		to += step
		return true
	}
}

// matches summarizes the list elements that equal some value.
type matches struct {
	n           int64
	first, last int64  // their positions
	before      uint64 // bytes of the list before the first match
	through     uint64 // bytes of the list up to and including the last match
}

// findEqual finds the first limit elements that equal value, or in reverse the last.
func (l *List) findEqual(value []byte, reverse bool, limit int64) matches {
	var m matches
	var seen uint64
	l.Each(0, l.Len(), reverse, func(i int64, v []byte) bool {
		if string(v) == string(value) {
			if m.n++; m.n == 1 {
				m.first, m.before = i, seen
			}
			m.last, m.through = i, seen+indexSize+uint64(len(v))
		}
		seen += indexSize + uint64(len(v))
		return m.n < limit
	})
	if reverse {
		m.first, m.last = m.last, m.first
		m.before, m.through = l.row.Bytes-m.through, l.row.Bytes-m.before
	}
	return m
}

// Remove removes up to limit elements that equal value (all if limit is 0), and returns their number. It searches from
// the back if reverse is set. In a list with one row per element, Remove closes the gaps by shifting the side with
// fewer bytes. If that is too much to change in place, it rewrites the whole list.
func (l *List) Remove(value []byte, reverse bool, limit int64) int64 {
	if limit == 0 {
		limit = math.MaxInt64
	}
	if !l.row.Spread {
		return l.removePacked(value, reverse, limit)
	}
	m := l.findEqual(value, reverse, limit)
	size, gone := l.Len(), uint64(m.n)*(indexSize+uint64(len(value)))
	switch m.n {
	case 0:
		return 0
	case size:
		l.clear()
		return m.n
	}
	up, down := m.through-gone, l.row.Bytes-m.before-gone // The bytes to move if the front shifts up, or the back shifts down.
	front := up < down
	from, n, to, step := m.first, size-m.first, m.first, int64(1)
	if front {
		from, n, to, step = 0, m.last+1, m.last, -1
	}
	stays := func(i int64, v []byte) bool { return i < m.first || i > m.last || string(v) != string(value) }
	if l.shouldRewrite(uint64(n), min(up, down)) {
		l.rewrite(func(old *List, keep func(int64, []byte) bool) {
			old.Each(0, size, false, func(i int64, v []byte) bool { return !stays(i, v) || keep(i, v) })
		})
		return m.n
	}
	move := l.sequentialWriter(to, step)
	l.Each(from, n, front, func(i int64, v []byte) bool {
		if stays(i, v) {
			move(i, v)
		}
		return true
	})
	left := size - m.n // The first of the positions that are now vacant.
	if front {
		left = 0
	}
	for i := range m.n {
		l.Tx.DeleteSubRow(l.DB, l.key, l.row.Version, store.SubMember, l.elementRowName(left+i))
	}
	l.row.Bytes -= gone
	l.recordRemoval(front, m.n)
	return m.n
}

func (l *List) removePacked(value []byte, reverse bool, limit int64) int64 {
	n := l.findEqual(value, false, math.MaxInt64).n
	if n == 0 {
		return 0
	}
	skip := int64(0)
	if reverse {
		skip = max(n-limit, 0)
	}
	l.beginEdit()
	l.endEdit(cutItems(l.packed, value, skip, limit))
	return min(n, limit)
}
