package datatype

import (
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/store"
)

// List is a list that one command has opened. Read and modify it, and then call Save. A call of Trim or PopN must not
// be combined with any other change before Save.
//
// A large list has one row per element, named by an 8-byte big-endian index. The key's main row holds the first index and
// any gaps between the indexes (list_gaps.go), so any position is reached without a scan.
type List struct{ collection }

const indexSize = 8

// List opens the list at key, an empty one when nothing is there.
func (s Space) List(key []byte) (l List, err error) {
	err = l.open(&s, key, store.TypeList)
	return l, err
}

// NewList starts a new list that replaces the value at key when it is saved.
func (s Space) NewList(key []byte) List { return List{s.newCollection(key, store.TypeList)} }

// elementRowName returns the row name of the element at position i. It is valid until the next name is made.
func (l *List) elementRowName(i int64) []byte {
	index, _, _ := l.locate(i)
	return l.rowName(index)
}

// ResolveRange converts an inclusive range of Redis indexes, where negative ones count from the end, to a start position and a
// count.
func (l *List) ResolveRange(start, stop int64) (from, n int64) {
	size := l.Len()
	if start < 0 {
		start = max(size+start, 0)
	}
	if stop < 0 {
		stop += size
	}
	stop = min(stop, size-1)
	return start, max(stop-min(start, size)+1, 0)
}

// resolveIndex converts an index, which counts from the end if negative, to a position. It reports whether the position is
// in range.
func (l *List) resolveIndex(index int64) (int64, bool) {
	size := l.Len()
	if index < 0 {
		index += size
	}
	return index, index >= 0 && index < size
}

// ElementAt returns the element at an index, negative ones counting from the end.
func (l *List) ElementAt(index int64) ([]byte, bool) {
	i, ok := l.resolveIndex(index)
	if !ok {
		return nil, false
	}
	if l.row.Spread {
		return l.element(l.elementRowName(i)), true
	}
	return l.seek(i).data, true
}

// element reads the row of an element, which must exist.
func (l *List) element(name []byte) []byte {
	value, ok := l.getSubRow(store.SubMember, name)
	if !ok {
		check(errCorrupt)
	}
	return value
}

// seek returns an iterator at position i of a list that is stored in one row. i must be in range.
func (l *List) seek(i int64) items {
	w := walkItems(l.packed)
	if l.hasIndex() {
		w.at = l.index.offset(int(i))
		w.left -= int(i)
		i = 0
	}
	for w.next() {
		if i == 0 {
			return w
		}
		i--
	}
	check(errCorrupt)
	return w
}

// Each calls fn for the n elements from position from, backwards if reverse is set, until fn returns false. The
// elements must exist. The value is only valid during the call. fn must not change the list.
func (l *List) Each(from, n int64, reverse bool, fn func(i int64, value []byte) bool) {
	switch {
	case n <= 0:
	case l.row.Spread:
		l.eachSpread(from, from+n, reverse, fn)
	case reverse:
		l.eachReverse(from, n, fn)
	default:
		w := l.seek(from)
		for i := from; fn(i, w.data); {
			if i++; i == from+n {
				return
			}
			if !w.next() {
				check(errCorrupt)
			}
		}
	}
}

// eachSpread is Each for the positions [from, to) of a spread list. It reads each run of consecutive indexes separately,
// which skips the deleted rows in the gaps.
func (l *List) eachSpread(from, to int64, reverse bool, fn func(i int64, value []byte) bool) {
	for more := true; more && from < to; {
		i := from
		if reverse {
			i = to - 1
		}
		index, first, end := l.locate(i)
		first, end = max(first, from), min(end, to)
		if first >= end {
			check(errCorrupt) // The key row counts fewer elements than the caller expects.
		}
		more = l.eachRow(index-uint64(i-first), first, end-first, reverse, fn)
		if reverse {
			to = first
		} else {
			from = end
		}
	}
}

// eachRow calls fn for n rows at consecutive indexes. The first has the given index, and is at position from. The result
// is false if fn has returned false.
func (l *List) eachRow(index uint64, from, n int64, reverse bool, fn func(i int64, value []byte) bool) bool {
	l.Buf.from = binary.BigEndian.AppendUint64(l.Buf.from[:0], index)
	l.Buf.to = binary.BigEndian.AppendUint64(l.Buf.to[:0], index+uint64(n))
	b := store.Bounds{From: l.Buf.from, To: l.Buf.to, Reverse: reverse}
	i, step := from, int64(1)
	if reverse {
		i, step = from+n-1, -1
	}
	for name, value := range l.Tx.SubRows(l.DB, l.key, l.row.Version, store.SubMember, b) {
		if len(name) != indexSize || binary.BigEndian.Uint64(name) != index+uint64(i-from) {
			check(errCorrupt)
		}
		if !fn(i, value) {
			return false
		}
		i += step
		n--
	}
	if n != 0 {
		check(errCorrupt) // the key row counts more elements than there are
	}
	return true
}

// eachReverse iterates backwards over a range of a list that is stored in one row. Without an index, it first finds the elements'
// offsets in a forward pass.
func (l *List) eachReverse(from, n int64, fn func(i int64, value []byte) bool) {
	if l.hasIndex() {
		for i := from + n - 1; i >= from && fn(i, l.memberAt(l.index.offset(int(i)))); i-- {
		}
		return
	}
	index := l.Buf.index[:0]
	w := walkItems(l.packed)
	for w.next() {
		index = append(index, int32(w.start))
	}
	check(w.err)
	l.Buf.index = index
	for i := from + n - 1; i >= from; i-- {
		value, _, err := readChunk(l.packed, int(index[i]))
		check(err)
		if !fn(i, value) {
			return
		}
	}
}

// beginEdit validates the encoded elements of a single-row list, and copies them to a buffer where they may be modified.
func (l *List) beginEdit() {
	if !l.editable {
		w := walkItems(l.packed)
		for w.next() {
		}
		check(w.err)
	}
	l.collection.beginEdit()
}

// fitsWholeAfter reports whether the list may stay packed after it grows by that many elements and bytes.
func (l *List) fitsWholeAfter(elements, bytes int) bool {
	return !l.row.Spread && l.fitsWhole(int(l.Len())+elements, len(l.packed)+bytes)
}

// Push adds values one by one at the front of the list if front is set, and otherwise at the back.
func (l *List) Push(front bool, values ...[]byte) {
	if size := itemsSize(values); l.fitsWholeAfter(len(values), size) {
		l.beginEdit()
		l.countEdit(len(values), size)
		at := len(l.packed)
		if front {
			at = packedHeader
		}
		l.endEdit(putItems(l.packed, at, front, values...))
		return
	}
	l.convertToRows()
	for _, v := range values {
		if !front {
			l.append(v)
			continue
		}
		l.row.Head, l.row.Count = l.row.Head-1, l.row.Count+1
		l.putSubRow(store.SubMember, l.rowName(l.row.Head), v, 0)
	}
}

// append writes a row for value after the last element. The list must have one row per element.
func (l *List) append(value []byte) {
	l.putSubRow(store.SubMember, l.elementRowName(int64(l.row.Count)), value, 0)
	l.row.Count++
}

// convertToRows converts the list from a single row to one row per element. Callers do this before they add an element that
// wouldn't fit in the single row.
func (l *List) convertToRows() {
	if l.row.Spread {
		return
	}
	l.startMultiRow()
	l.row.Head = store.ListHead
	w := walkItems(l.packed)
	for w.next() {
		l.append(w.data)
	}
	check(w.err)
}

// Pop removes the first element, or the last, and returns it, valid until the next change.
func (l *List) Pop(front bool) ([]byte, bool) {
	size := l.Len()
	if size == 0 {
		return nil, false
	}
	i := size - 1
	if front {
		i = 0
	}
	if l.row.Spread {
		name := l.elementRowName(i)
		value := l.element(name)
		l.deleteSubRow(store.SubMember, name, indexSize+uint64(len(value)))
		l.recordRemoval(front, 1)
		return value, true
	}
	w := l.seek(i)
	if l.editable { // Removing the element overwrites it in the buffer, so copy it first.
		l.Buf.from = append(l.Buf.from[:0], w.data...)
		w.data = l.Buf.from
	}
	l.beginEdit()
	l.cut(w.start, w.at, 1)
	return w.data, true
}

// recordRemoval updates the list's count, first index and gaps after the rows of n elements were deleted at one end.
func (l *List) recordRemoval(front bool, n int64) {
	l.changed = true
	from, to, outermost := int64(0), l.Len()-n, l.Len()-1
	if front {
		from, to, outermost = n, l.Len(), 0
	}
	if _, first, end := l.locate(outermost); n >= end-first && n < l.Len() { // A whole run is gone, and its gap with it.
		l.dropGapsOutside(from, to)
		return
	}
	l.row.Head, l.row.Count = l.row.Head+uint64(from), uint64(to-from)
}

// PopN calls fn for n elements at the front or the back, which must exist, and then removes them. If fn returns false,
// nothing is removed.
func (l *List) PopN(front bool, n int64, fn func(value []byte) bool) {
	from, taken := int64(0), true
	if !front {
		from = l.Len() - n
	}
	whole := !l.row.Spread || n == l.Len() || l.shouldRewrite(uint64(n), uint64(n)*(l.row.Bytes/l.row.Count))
	sizes := l.Buf.index[:0]
	l.Each(from, n, !front, func(_ int64, value []byte) bool {
		if taken = fn(value); !whole {
			sizes = append(sizes, int32(len(value)))
		}
		return taken
	})
	switch {
	case !taken:
	case whole && front:
		l.Trim(n, l.Len()-n)
	case whole:
		l.Trim(0, from)
	default:
		for i, size := range sizes {
			at := int64(i)
			if !front {
				at = from + n - 1 - at
			}
			l.deleteSubRow(store.SubMember, l.elementRowName(at), indexSize+uint64(size))
		}
		l.recordRemoval(front, n)
		l.Buf.index = sizes
	}
}

// Set replaces the element at an index, negative ones counting from the end, and reports whether there is one.
func (l *List) Set(index int64, value []byte) bool {
	i, ok := l.resolveIndex(index)
	if !ok {
		return false
	}
	if !l.row.Spread {
		w := l.seek(i)
		if l.fitsWholeAfter(0, chunkSize(len(value))-(w.at-w.start)) {
			l.beginEdit()
			l.countEdit(1, len(value))
			l.endEdit(setItem(l.packed, w.start, w.at, value))
			return true
		}
		l.convertToRows()
	}
	name := l.elementRowName(i)
	size, ok := l.subRowSize(name)
	if !ok {
		check(errCorrupt)
	}
	l.putSubRow(store.SubMember, name, value, size)
	return true
}
