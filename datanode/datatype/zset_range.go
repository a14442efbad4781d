package datatype

import (
	"encoding/binary"
	"iter"
	"math"
	"sort"

	"github.com/atolldb/atoll/datanode/store"
)

// Span is a contiguous range of a sorted set's members. It is valid until the set is modified, or another Span is made
// through the same Space.
type Span struct {
	from, to int          // single-row set: positions [from, to)
	bounds   store.Bounds // large set: the range of rows
	none     bool         // the span is empty
	all      bool         // every member
}

func (z *ZSet) scoreRows(b store.Bounds) iter.Seq2[[]byte, []byte] {
	return z.Tx.SubRows(z.DB, z.key, z.row.Version, store.SubScore, b)
}

// buildOffsetIndex fills Buf.index with the offset of each element of a single-row set, unless the set has a packedIndex. It
// returns the number of elements.
func (z *ZSet) buildOffsetIndex() int {
	if z.hasIndex() {
		return z.index.count
	}
	z.finishDraft()
	index := z.Buf.index[:0]
	w := walkScores(z.packed)
	for w.next() {
		index = append(index, int32(w.start))
	}
	check(w.err)
	z.Buf.index = index
	return len(index)
}

// elementOffset returns where the packed element at a position starts, which may be the end. buildOffsetIndex must precede it.
func (z *ZSet) elementOffset(i int) int {
	switch {
	case i == countPacked(z.packed):
		return len(z.packed)
	case z.hasIndex():
		return z.index.offset(i)
	}
	return int(z.Buf.index[i])
}

// element returns the packed element at a position. buildOffsetIndex must precede it.
func (z *ZSet) element(i int) (member []byte, score float64) {
	at := z.elementOffset(i)
	score, err := decodeScore(z.packed[at : at+scoreSize])
	check(err)
	member, _, err = readChunk(z.packed, at+scoreSize)
	check(err)
	return member, score
}

// parseScoreRowName parses a row name of the form score|member.
func (z *ZSet) parseScoreRowName(name []byte) (member []byte, score float64) {
	if len(name) < scoreSize {
		check(errCorrupt)
	}
	score, err := decodeScore(name[:scoreSize])
	check(err)
	return name[scoreSize:], score
}

// FullSpan is the span of every member.
func (z *ZSet) FullSpan() Span {
	if z.row.Spread {
		return Span{all: true}
	}
	return Span{to: z.buildOffsetIndex(), all: true}
}

// SpanByScore is the span of the members whose scores are in r.
func (z *ZSet) SpanByScore(r ScoreRange) Span {
	if r.Empty() {
		return Span{none: true}
	}
	if z.row.Spread {
		b := z.emptyBounds()
		b.From = binary.BigEndian.AppendUint64(b.From, after(r.Min, r.MinOpen))
		b.To = binary.BigEndian.AppendUint64(b.To, after(r.Max, !r.MaxOpen))
		z.Buf.from, z.Buf.to = b.From, b.To
		if math.IsInf(r.Min, -1) && !r.MinOpen { // A nil bound needs no rank lookup.
			b.From = nil
		}
		if math.IsInf(r.Max, 1) && !r.MaxOpen {
			b.To = nil
		}
		return Span{bounds: b}
	}
	n := z.buildOffsetIndex()
	from := z.search(n, func(_ []byte, score float64) bool { return !r.belowMin(score) })
	to := z.search(n, func(_ []byte, score float64) bool { return r.aboveMax(score) })
	return Span{from: from, to: max(from, to)}
}

// search returns the first of the n positions of a packed set from which isPast is true, or n.
func (z *ZSet) search(n int, isPast func(member []byte, score float64) bool) int {
	return sort.Search(n, func(i int) bool { return isPast(z.element(i)) })
}

// SpanAfter returns the span of the members that sort after the given score and member, which needn't exist any more.
func (z *ZSet) SpanAfter(score float64, member []byte) Span {
	if !z.row.Spread {
		n := z.buildOffsetIndex()
		from := z.search(n, func(m []byte, s float64) bool { return s > score || s == score && string(m) > string(member) })
		return Span{from: from, to: n}
	}
	return Span{bounds: store.Bounds{From: append(append(appendScore(nil, score), member...), 0)}}
}

// after returns the sortable encoding of score, plus 1 if behind is set. The largest score is infinity, so the addition
// can't overflow.
func after(score float64, behind bool) uint64 {
	u := sortable(score)
	if behind {
		u++
	}
	return u
}

// emptyBounds returns empty bounds that reuse the scratch buffers.
func (z *ZSet) emptyBounds() store.Bounds {
	if z.Buf.from == nil {
		z.Buf.from, z.Buf.to = make([]byte, 0, 64), make([]byte, 0, 64)
	}
	return store.Bounds{From: z.Buf.from[:0], To: z.Buf.to[:0]}
}

// SpanByLex returns the span of the members in r. As in Redis, the result is only meaningful if all scores are equal. In a
// large set, only the members with the lowest score are considered.
func (z *ZSet) SpanByLex(r LexRange) Span {
	if r.Empty() {
		return Span{none: true}
	}
	if z.row.Spread {
		return z.multiRowSpanByLex(r)
	}
	n := z.buildOffsetIndex()
	if z.largePacked {
		_, lowest := z.element(0)
		from := z.search(n, func(member []byte, score float64) bool { return score > lowest || !r.belowMin(member) })
		to := z.search(n, func(member []byte, score float64) bool { return score > lowest || r.aboveMax(member) })
		return Span{from: from, to: max(from, to)}
	}
	from := 0
	for from < n {
		if member, _ := z.element(from); !r.belowMin(member) {
			break
		}
		from++
	}
	to := from
	for to < n {
		if member, _ := z.element(to); r.aboveMax(member) {
			break
		}
		to++
	}
	return Span{from: from, to: to}
}

func (z *ZSet) multiRowSpanByLex(r LexRange) Span {
	score := math.Inf(1)
	for name := range z.scoreRows(store.Bounds{}) {
		_, score = z.parseScoreRowName(name)
		break
	}
	b := z.emptyBounds()
	b.From = append(appendScore(b.From, score), r.min...)
	if r.minEnd == lexOpen {
		b.From = append(b.From, 0)
	}
	if r.maxEnd == lexPlus {
		b.To = binary.BigEndian.AppendUint64(b.To, after(score, true))
	} else {
		b.To = append(appendScore(b.To, score), r.max...)
		if r.maxEnd == lexClosed {
			b.To = append(b.To, 0)
		}
	}
	z.Buf.from, z.Buf.to = b.From, b.To
	return Span{bounds: b}
}

// SpanByRank is the span of the members from start to stop, both included, negative ones counting from the end;
// in reverse the highest score has rank 0.
func (z *ZSet) SpanByRank(start, stop int64, reverse bool) Span {
	n := z.Len()
	if start < 0 {
		start = max(n+start, 0)
	}
	if stop < 0 {
		stop = n + stop
	}
	stop = min(stop, n-1)
	if start > stop {
		return Span{none: true}
	}
	if reverse {
		start, stop = n-1-stop, n-1-start
	}
	if !z.row.Spread {
		z.buildOffsetIndex()
		return Span{from: int(start), to: int(stop) + 1}
	}
	if start == 0 && stop == n-1 {
		return Span{all: true}
	}
	b := z.emptyBounds()
	b.From = z.rowNameAtRank(b.From, start)
	if stop == n-1 {
		b.To = nil
	} else {
		b.To = z.rowNameAtRank(b.To, stop+1)
		z.Buf.to = b.To
	}
	z.Buf.from = b.From
	return Span{bounds: b}
}

// shallow is the distance from either end of a large set within which a scan finds a rank faster than the rank index
// does.
const shallow = 128

// rankIndex returns the index that maps between ranks and rows of a large sorted set.
func (z *ZSet) rankIndex() *store.Ranks {
	return z.Tx.Ranks(z.DB, z.key, z.row.Version, store.SubScore, nil, z.Len())
}

// rowNameAtRank appends the row name, score|member, of the member with the given rank.
func (z *ZSet) rowNameAtRank(dst []byte, rank int64) []byte {
	back := z.Len() - 1 - rank
	if min(rank, back) >= shallow {
		name := z.rankIndex().At(rank)
		if name == nil {
			check(errCorrupt) // the key row counts more members than there are
		}
		return append(dst, name...)
	}
	reverse := back < rank
	if reverse {
		rank = back
	}
	for name := range z.scoreRows(store.Bounds{Reverse: reverse}) {
		if rank == 0 {
			return append(dst, name...)
		}
		rank--
	}
	check(errCorrupt)
	return dst
}

// Count is the number of members in a span.
func (z *ZSet) Count(s Span) int64 {
	switch {
	case s.none:
		return 0
	case s.all:
		return z.Len()
	case !z.row.Spread:
		return int64(s.to - s.from)
	}
	return z.rankIndex().Count(s.bounds)
}

// Walk calls fn for the members of a span, backwards if reverse is set, until fn returns false. It skips the first skip
// members, and visits at most limit (all if limit is negative). The slices are only valid during the call, and fn must
// not change the set.
func (z *ZSet) Walk(s Span, reverse bool, skip, limit int64, fn func(member []byte, score float64) bool) {
	if s.none || limit == 0 || skip < 0 {
		return
	}
	if z.row.Spread {
		s.bounds.Reverse = reverse
		if skip >= shallow {
			var ok bool
			if s.bounds, ok = z.rankIndex().Skip(s.bounds, skip); !ok {
				return
			}
			skip = 0
		}
		for name := range z.scoreRows(s.bounds) {
			if skip > 0 {
				skip--
				continue
			}
			if !fn(z.parseScoreRowName(name)) {
				return
			}
			if limit--; limit == 0 {
				return
			}
		}
		return
	}
	n := int64(s.to - s.from)
	for i := skip; i < n; i++ {
		at := s.from + int(i)
		if reverse {
			at = s.to - 1 - int(i)
		}
		if !fn(z.element(at)) {
			return
		}
		if limit--; limit == 0 {
			return
		}
	}
}

// Pop calls fn for count members from the start, or from the end in reverse, and then removes them. If fn returns
// false, nothing is removed.
func (z *ZSet) Pop(reverse bool, count int64, fn func(member []byte, score float64) bool) {
	all, taken := z.FullSpan(), true
	z.Buf.to = z.Buf.to[:0]
	z.Walk(all, reverse, 0, count, func(member []byte, score float64) bool {
		z.Buf.to = append(z.Buf.to[:0], z.scoreRowName(score, member)...)
		taken = fn(member, score)
		return taken
	})
	switch {
	case !taken:
	case count == 1 && z.Len() > 1 && z.row.Spread: // Fast path that avoids a second scan.
		z.deleteMember(z.parseScoreRowName(z.Buf.to))
	default:
		z.DeleteSpan(all, reverse, count)
	}
}

// DeleteSpan removes up to limit members of a span (all if limit is negative), and returns their number. It starts at
// the end of the span if reverse is set.
func (z *ZSet) DeleteSpan(s Span, reverse bool, limit int64) int64 {
	if s.none || limit == 0 {
		return 0
	}
	if z.row.Spread {
		if s.all && (limit < 0 || limit >= z.Len()) {
			n := z.Len()
			z.clear()
			return n
		}
		if gone := z.bulkDeleteCount(s, limit); gone > 0 && (z.Len()-gone)*rewriteShare < gone || z.shouldRewrite(2*uint64(gone), uint64(gone)*(z.row.Bytes/z.row.Count)) {
			z.deleteSpanByRewrite(s, reverse, gone)
			return gone
		}
		var n int64
		s.bounds.Reverse = reverse
		for name := range z.scoreRows(s.bounds) { // yields the rows as they were before the first deletion
			z.deleteMember(z.parseScoreRowName(name))
			if n++; n == limit {
				break
			}
		}
		return n
	}
	n := s.to - s.from
	if limit >= 0 && int64(n) > limit {
		n = int(limit)
		if reverse {
			s.from = s.to - n
		} else {
			s.to = s.from + n
		}
	}
	if n == 0 {
		return 0
	}
	z.cut(z.elementOffset(s.from), z.elementOffset(s.to), n)
	return int64(n)
}

// rewriteFrom is the number of removed members above which a rewrite is considered.
const rewriteFrom = 1000

// bulkDeleteCount returns how many members DeleteSpan will remove from a large set, or 0 if they are at most rewriteFrom.
func (z *ZSet) bulkDeleteCount(s Span, limit int64) int64 {
	if z.Len() <= rewriteFrom || limit >= 0 && limit <= rewriteFrom {
		return 0
	}
	if !s.all {
		seen := 0
		for range z.scoreRows(s.bounds) {
			if seen++; seen > rewriteFrom {
				break
			}
		}
		if seen <= rewriteFrom {
			return 0
		}
	}
	n := z.Count(s)
	if limit >= 0 {
		n = min(n, limit)
	}
	return n
}

// deleteSpanByRewrite removes the first n members of a span, or the last n in reverse, by copying all other members to new rows.
// The old rows are deleted in the background, so this transaction needn't hold their deletions in memory.
func (z *ZSet) deleteSpanByRewrite(s Span, reverse bool, n int64) {
	before := int64(0) // The number of members before the first one that is removed.
	if s.bounds.From != nil {
		before = z.rankIndex().CountBelow(s.bounds.From)
	}
	if reverse {
		before += z.Count(s) - n
	}
	old := *z
	z.startMultiRow()
	keep := func(member []byte, score float64) bool {
		z.AddNew(member, score)
		return true
	}
	old.Walk(Span{all: true}, false, 0, before, keep)
	old.Walk(Span{all: true}, false, before+n, -1, keep)
}

// clear removes all members in constant time. Save then deletes the key, and the members' rows are deleted in the
// background.
func (z *ZSet) clear() {
	z.row.Count = 0
	z.changed = true
}
