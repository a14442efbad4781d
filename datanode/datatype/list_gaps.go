package datatype

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/feature"
)

// With consecutive indexes, any position of a list is one lookup away, but a change in the middle has to move up to half
// of the rows. So a list may have a few gaps, which are ranges of unused indexes. The key row records them, and a position
// is still resolved without reading another row.
//
// A change is planned in memory, and then carried out:
//
//  1. The list is split into segments at its gaps and at the changed positions.
//  2. An insertion needs a free index. It shifts the segments between its position and the nearest gap that is wide
//     enough, by half of that gap's width. Either end of the list counts as such a gap. The shift leaves a gap at the
//     insertion point, so further insertions nearby are cheap.
//  3. The longest segments stay where they are. All others move next to a neighbor, which closes the gap between the two.
//     That keeps the number of gaps at or below gapsMax.
//  4. The rows whose index has changed are moved. If that is too much work, the other side of the list moves instead.
//     If that is too much work as well, the list is rewritten.
//
// Removing one element therefore moves at most 1/gapsMax of the list, and normally no more than the shorter side. LINSERT
// into a long part of a list that has no gaps yet may rewrite the list. Near a wide gap, it costs about as much as a removal.
//
// Below feature.ListGaps no gaps are allowed, so only the longest segment stays in place.

const (
	// gapsMax is the most gaps that a list has. Each adds about 4 bytes to the key row, which every push and pop writes.
	// Moving fewer rows to close a gap leaves more gaps to search across, and makes LREM no faster.
	gapsMax = 64
	// gapIndexesPerElement is the number of indexes that a new gap gets for each element that was moved to make it. It is
	// small, so that indexes stay near store.ListHead, where the store's caches recognize them as those of a list.
	gapIndexesPerElement = 16
)

// segment is a part of a list whose elements have consecutive indexes, both before and after a change.
type segment struct {
	from, to uint64 // The index of the first element before and after the change.
	count    uint64
	anchored bool // Closing gaps doesn't move the segment.
	added    bool // The segment is an inserted element. It has no row to move, so from must equal to.
}

// segmentBytes is the memory that planning a change needs for one segment and its position.
const segmentBytes = 40

func (l *List) gapsAllowed() int {
	if !feature.ListGaps.EnabledAt(l.Format) {
		return 0
	}
	return gapsMax
}

// locate returns the index of the element at position i of a spread list, and the positions [first, end) of the elements
// between the gaps around it. For the position after the last element, it returns the next free index.
func (l *List) locate(i int64) (index uint64, first, end int64) {
	if len(l.row.Data) == 0 {
		return l.row.Head + uint64(i), 0, int64(l.row.Count)
	}
	for start, count := range l.row.ListRuns {
		first, end = end, end+int64(count)
		if index = start + uint64(i-first); i < end {
			break
		}
	}
	return index, first, end
}

// dropGapsOutside updates the key row of a list of which only the elements at the positions [from, to) are left.
func (l *List) dropGapsOutside(from, to int64) {
	var layout store.ListLayout
	var first int64
	for index, count := range l.row.ListRuns {
		if low, high := max(first, from), min(first+int64(count), to); low < high {
			layout.Append(index+uint64(low-first), uint64(high-low))
		}
		first += int64(count)
	}
	layout.ApplyTo(&l.row)
}

// split divides a spread list at its gaps, and before each of the ascending positions. If remove is set, it leaves out the
// elements at these positions.
func (l *List) split(positions []int64, remove bool) []segment {
	segments := make([]segment, 0, len(positions)+len(l.row.Data)/2+2)
	var at, end int64
	for index, count := range l.row.ListRuns {
		end += int64(count)
		addUpTo := func(until int64) {
			if from := index + count - uint64(end-at); at < until {
				segments = append(segments, segment{from: from, to: from, count: uint64(until - at)})
			}
			at = until
		}
		for ; len(positions) > 0 && positions[0] < end; positions = positions[1:] {
			if addUpTo(positions[0]); remove {
				at++
			}
		}
		addUpTo(end)
	}
	return segments
}

// planInsert returns the segments of the list with a new element at a position. The new element's segment needs no move.
func (l *List) planInsert(position int64) []segment {
	segments := l.split([]int64{position}, false)
	k := 0
	for ; position > 0; k++ {
		position -= int64(segments[k].count)
	}
	if l.gapsAllowed() > 0 {
		makeRoom(segments, k)
	}
	added := segment{to: segments[0].to - 1, count: 1, added: true}
	if k > 0 {
		added.to = segments[k-1].to + segments[k-1].count
	}
	segments = slices.Insert(segments, k, added)
	l.closeGaps(segments)
	segments[k].from = segments[k].to
	return segments
}

// makeRoom shifts segments so that at least one index is free before segments[k].
func makeRoom(segments []segment, k int) {
	left, leftMoved, leftShift := nearestGap(segments, k, -1)
	right, rightMoved, rightShift := nearestGap(segments, k, 1)
	if leftMoved < rightMoved {
		for i := left; i < k; i++ {
			segments[i].to -= leftShift
		}
		return
	}
	for i := k; i < right; i++ {
		segments[i].to += rightShift
	}
}

// nearestGap searches for a gap from the start of segments[k], in the direction of step. The gap that it finds is before
// segments[i], or at an end of the list if i is 0 or len(segments). moved is the number of elements on the way to the gap.
// width is the number of indexes to take from the gap.
//
// It passes over a gap that has fewer than moved indexes, since the next insertions would soon move those elements again.
func nearestGap(segments []segment, k, step int) (i int, moved, width uint64) {
	for i = k; i > 0 && i < len(segments); i += step {
		if width = segments[i].from - segments[i-1].from - segments[i-1].count; width >= max(moved, 1) {
			return i, moved, (width + 1) / 2
		}
		moved += segments[min(i, i+step)].count
	}
	return i, moved, 1 + gapIndexesPerElement*moved
}

// closeGaps moves short segments next to a neighbor, until no more gaps are left than allowed. A segment always moves if
// its bytes, plus rowWeight for each element, are within the size limit of a single-row list. That costs less than a gap
// in the key row. The bytes are estimated from the list's average.
func (l *List) closeGaps(segments []segment) {
	alwaysMoveMax := uint64(l.Limits.forType(store.TypeList).Bytes) / (rowWeight + l.row.Bytes/l.row.Count)
	first := len(segments)
	for gaps := range min(l.gapsAllowed()+1, len(segments)) {
		longest, count := 0, uint64(0)
		for i, s := range segments {
			if !s.anchored && s.count > count {
				longest, count = i, s.count
			}
		}
		if gaps > 0 && count <= alwaysMoveMax {
			break
		}
		segments[longest].anchored, first = true, min(first, longest)
	}
	for i := first - 1; i >= 0; i-- {
		segments[i].to = segments[i+1].to - segments[i].count
	}
	for i := first + 1; i < len(segments); i++ {
		if !segments[i].anchored {
			segments[i].to = segments[i-1].to + segments[i-1].count
		}
	}
}

// chooseSide reports whether a planned change is cheap enough to make in place. The plan counts elements, so it may move a
// few very large ones. In that case chooseSide shifts the whole plan, so that the other end of the list moves.
func (l *List) chooseSide(segments []segment, deleted int64) bool {
	if !l.movesTooMuch(segments, deleted) {
		return true
	}
	first, last := segments[0], segments[len(segments)-1]
	shift := cmp.Or(first.from-first.to, last.from-last.to) // Negative shifts wrap around.
	for i := range segments {
		s := &segments[i]
		if s.to += shift; s.added {
			s.from = s.to
		}
	}
	return shift != 0 && !l.movesTooMuch(segments, deleted)
}

// movesTooMuch reports whether the list is better rewritten than changed in place, by moving segments and deleting a
// number of rows. It reads the rows that would move, because they may be much larger than the list's average.
func (l *List) movesTooMuch(segments []segment, deleted int64) bool {
	rows, bytes := uint64(deleted), uint64(0)
	for _, s := range segments {
		if s.from != s.to {
			// moveRows writes every element, and deletes the old rows that the segment doesn't overwrite.
			rows += s.count + min(s.count, max(s.from, s.to)-min(s.from, s.to))
		}
	}
	if !l.shouldRewrite(rows, l.row.Bytes) {
		return false
	}
	for _, s := range segments {
		if s.from != s.to && !l.shouldRewrite(rows, bytes) {
			l.eachRow(s.from, 0, int64(s.count), false, func(_ int64, value []byte) bool {
				bytes += indexSize + uint64(len(value))
				return !l.shouldRewrite(rows, bytes)
			})
		}
	}
	return l.shouldRewrite(rows, bytes)
}

// moveSegments moves the rows of all segments to their new indexes, and records these in the key row. Rows that move down
// are visited in ascending order and the others in descending order, so that each is read before it is overwritten.
func (l *List) moveSegments(segments []segment) {
	var layout store.ListLayout
	for _, s := range segments {
		if layout.Append(s.to, s.count); s.to < s.from {
			l.moveRows(s)
		}
	}
	for _, s := range slices.Backward(segments) {
		if s.to > s.from {
			l.moveRows(s)
		}
	}
	layout.ApplyTo(&l.row)
	l.changed = true
}

// moveRows moves the rows of one segment. It deletes those that the segment doesn't overwrite itself, although a segment
// that moves later may write them again.
func (l *List) moveRows(s segment) {
	l.eachRow(s.from, 0, int64(s.count), s.to > s.from, func(i int64, value []byte) bool {
		l.Tx.PutSubRow(l.DB, l.key, l.row.Version, store.SubMember, l.rowName(s.to+uint64(i)), value)
		if old := s.from + uint64(i); old < s.to || old >= s.to+s.count {
			l.Tx.DeleteSubRow(l.DB, l.key, l.row.Version, store.SubMember, l.rowName(old))
		}
		return true
	})
}

// rowName returns the name of the row with an index. It is valid until the next call.
func (l *List) rowName(index uint64) []byte {
	l.Buf.name = binary.BigEndian.AppendUint64(l.Buf.name[:0], index)
	return l.Buf.name
}
