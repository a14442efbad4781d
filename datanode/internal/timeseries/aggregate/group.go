package aggregate

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
)

const (
	// GroupRowBytes is about the memory that a Group needs for each timestamp.
	GroupRowBytes = 160
	// PartialRowBytes is the size of a row in a partial result: the timestamp, Count, Value, Second and Overflowed.
	PartialRowBytes = 33
)

// Reduces reports whether f can reduce a Group. These are the functions that don't depend on the order of their values.
func (f Func) Reduces() bool { return f.Valid() && f != First && f != Last && f != TWA }

// Group reduces several series to one, timestamp by timestamp. The series are added one after the other, so its memory doesn't
// depend on their number. Each shard reduces its own series, and the shards' partial results are then merged.
type Group struct {
	Func  Func
	rows  []groupRow
	index map[int64]int // from a timestamp to its place in rows
	next  int           // the place after the one that was used last
}

type groupRow struct {
	time  int64
	state State
}

// Len returns the number of timestamps.
func (g *Group) Len() int { return len(g.rows) }

// Add adds one sample of a series.
func (g *Group) Add(x chunk.Sample) { g.stateAt(x.Time).Add(g.Func, x) }

func (g *Group) stateAt(t int64) *State {
	i := g.next
	if i == len(g.rows) || g.rows[i].time != t { // Usually all series have the same timestamps.
		if g.index == nil {
			g.index = make(map[int64]int)
		}
		var ok bool
		if i, ok = g.index[t]; !ok {
			i = len(g.rows)
			g.index[t], g.rows = i, append(g.rows, groupRow{time: t})
		}
	}
	g.next = i + 1
	return &g.rows[i].state
}

// sorted returns the rows in the order of q, up to its limit. Nothing may be added afterwards.
func (g *Group) sorted(q *Query) []groupRow {
	if slices.SortFunc(g.rows, func(a, b groupRow) int { return cmp.Compare(a.time, b.time) }); q.Reverse {
		slices.Reverse(g.rows)
	}
	return g.rows[:min(int64(len(g.rows)), q.Limit)]
}

// Rows yields the result in the order of q, up to its limit. Nothing may be added afterwards.
func (g *Group) Rows(q *Query) iter.Seq2[int64, []float64] {
	return func(yield func(int64, []float64) bool) {
		var value [1]float64
		for _, row := range g.sorted(q) {
			if value[0] = row.state.Result(g.Func); g.Func == Sum && row.state.Count == 0 {
				value[0] = math.NaN()
			}
			if !yield(row.time, value[:]) {
				return
			}
		}
	}
}

// Partial is like Rows, but returns the rows' states for Merge. Nodes exchange this form.
func (g *Group) Partial(q *Query) []byte {
	rows := g.sorted(q)
	b := make([]byte, 0, len(rows)*PartialRowBytes)
	for _, row := range rows {
		s := &row.state
		for _, word := range [...]uint64{uint64(row.time), uint64(s.Count), math.Float64bits(s.Value), math.Float64bits(s.Second)} {
			b = binary.LittleEndian.AppendUint64(b, word)
		}
		if b = append(b, 0); s.Overflowed {
			b[len(b)-1] = 1
		}
	}
	return b
}

// Merge adds another group's partial result, and reports whether it consisted of whole rows.
func (g *Group) Merge(b []byte) bool {
	for ; len(b) >= PartialRowBytes; b = b[PartialRowBytes:] {
		word := func(i int) uint64 { return binary.LittleEndian.Uint64(b[8*i:]) }
		g.stateAt(int64(word(0))).merge(g.Func, State{
			Count: int64(word(1)), Value: math.Float64frombits(word(2)), Second: math.Float64frombits(word(3)), Overflowed: b[32] != 0,
		})
	}
	return len(b) == 0
}

func (s *State) merge(f Func, o State) {
	count := s.Count + o.Count
	switch {
	case o.Count == 0:
	case s.Count == 0:
		*s = o
	case f == Min || f == Max || f == Range:
		s.Value, s.Second = max(s.Value, o.Value), min(s.Second, o.Second)
	case f == Avg && (s.Overflowed || o.Overflowed || math.IsInf(s.Value+o.Value, 0)):
		share := float64(s.Count) / float64(count)
		s.Value = float64(s.Result(f)*share) + float64(o.Result(f)*(1-share))
		s.Overflowed = true
	default:
		s.Value, s.Second = s.Value+o.Value, s.Second+o.Second
	}
	s.Count = count
}
