package aggregate

import (
	"math"
	"slices"
	"sort"

	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
)

// Aggregating a range.
//
// The simple way is to collect all buckets in ascending order, and to reverse and cut the list afterwards. But the newest ten
// buckets of a long series must not cost a scan of it, and empty buckets can outnumber any memory. So a query reads in its own
// direction, keeps one bucket open, and yields a row when a sample falls outside that bucket.
//
// Three results depend on samples outside a bucket, and even outside the range. These neighbors pass the query's filters, and are
// never NaN:
//
//   - TWA interpolates at a bucket's edges, which are cut to the range. Inside the range it doesn't do so towards a NaN.
//   - In an empty bucket, Last repeats the neighbor before it, and TWA interpolates between both neighbors.
//   - The empty buckets at either end of the range are reported only if they have neighbors on both sides.

func (r *run) aggregate() {
	r.states, r.last = make([]State, len(r.Funcs)), -1
	var previous chunk.Sample
	for batch := range r.samples {
		for len(batch) > 0 {
			if x := batch[0]; r.outside(x) && !r.advance(previous, x) {
				return
			}
			n := len(batch)
			if r.outside(batch[n-1]) {
				n = sort.Search(n, func(i int) bool { return r.outside(batch[i]) })
			}
			for i, f := range r.Funcs {
				if r.Reverse && (f == First || f == Last) {
					f = First + Last - f
				}
				r.states[i].Add(f, batch[:n]...)
			}
			previous, batch = batch[n-1], batch[n:]
		}
	}
	if r.last < 0 {
		r.fillEnd(r.From, r.To)
	} else if r.closeBucket(r.neighborForTWA(previous.Time, r.Reverse)) {
		r.fillBeside(r.Reverse)
	}
}

func (r *run) outside(x chunk.Sample) bool { return x.Time > r.last || x.Time < r.first }

// advance yields the rows that precede the bucket of next, and opens that bucket. previous is the sample before next, if a bucket is open.
func (r *run) advance(previous, next chunk.Sample) bool {
	first, last := r.Buckets.Bounds(next.Time)
	if r.last < 0 {
		r.openBucket(first, last, r.neighborForTWA(next.Time, !r.Reverse))
		return r.fillBeside(!r.Reverse)
	}
	neighbor := chunk.Sample{Value: math.NaN()}
	if i := slices.Index(r.Funcs, TWA); i >= 0 && r.states[i].Count > 0 {
		neighbor = r.states[i].Previous()
	}
	if !r.closeBucket(next) {
		return false
	}
	from, to := min(r.last, last)+1, max(r.first, first)-1
	if r.openBucket(first, last, neighbor); !r.Empty || from > to {
		return true
	}
	if !math.IsNaN(previous.Value+next.Value) && r.in.Latest == nil { // This saves two seeks for each gap.
		if r.before, r.after = append(r.before[:0], previous), append(r.after[:0], next); r.Reverse {
			r.before, r.after = r.after, r.before
		}
	}
	return r.fill(from, to)
}

// edges returns the times at which the query enters and leaves a bucket.
func (r *run) edges(first, last int64) (enter, leave int64) {
	if enter, leave = max(first, r.From), min(addCapped(last, 1), r.To); r.Reverse {
		return leave, enter
	}
	return enter, leave
}

// openBucket begins a bucket. The value of previous is NaN if there is no such neighbor.
func (r *run) openBucket(first, last int64, previous chunk.Sample) {
	r.first, r.last = first, last
	for i, f := range r.Funcs {
		if r.states[i] = (State{}); f == TWA && !math.IsNaN(previous.Value) {
			edge, _ := r.edges(first, last)
			r.states[i] = Enter(edge, previous)
		}
	}
}

// closeBucket yields the open bucket. The value of next is NaN if there is no such neighbor.
func (r *run) closeBucket(next chunk.Sample) bool {
	if !r.Empty && !slices.ContainsFunc(r.states, func(s State) bool { return s.Count > 0 }) {
		return true
	}
	for i, f := range r.Funcs {
		s := &r.states[i]
		if s.Count == 0 {
			r.values[i] = r.emptyValue(f, r.first, r.last)
			continue
		}
		if f == TWA && !math.IsNaN(next.Value) {
			_, edge := r.edges(r.first, r.last)
			s.Leave(edge, next)
		}
		r.values[i] = s.Result(f)
	}
	return r.emit(addCapped(r.first, r.Offset))
}

// fillBeside yields the empty buckets between the open bucket and the earlier or the later end of the range.
func (r *run) fillBeside(earlier bool) bool {
	if earlier {
		return r.first <= r.From || r.fillEnd(r.From, r.first-1)
	}
	return r.last >= r.To || r.fillEnd(r.last+1, r.To)
}

// fillEnd is fill for a gap at an end of the range.
func (r *run) fillEnd(from, to int64) bool {
	if !r.Empty {
		return true
	}
	r.findNeighbors(from)
	return len(r.before) == 0 || len(r.after) == 0 || r.fill(from, to)
}

// fill yields the buckets of the timestamps from from to to, which have no samples.
func (r *run) fill(from, to int64) bool {
	if !r.in.AllowEmpty(min((to-from)/r.Buckets.Duration+1, r.left)) {
		return false
	}
	t := from
	if r.Reverse {
		t = to
	}
	for from <= t && t <= to { // An overflow makes t negative.
		first, last := r.Buckets.Bounds(t)
		for i, f := range r.Funcs {
			r.values[i] = r.emptyValue(f, first, last)
		}
		if !r.emit(addCapped(first, r.Offset)) {
			return false
		}
		if t = last + 1; r.Reverse {
			t = first - 1
		}
	}
	return true
}

// emptyValue returns the value of a bucket in which f has found no sample.
func (r *run) emptyValue(f Func, first, last int64) float64 {
	if f != Last && f != TWA {
		return new(State).Result(f)
	}
	enter, leave := r.edges(first, last)
	start, end := min(enter, leave), max(enter, leave)
	r.findNeighbors(start)
	switch before, after := r.before, r.after; {
	case f == Last && len(before) > 0:
		return before[0].Value
	case f == Last:
	case len(before) > 0 && len(after) > 0:
		return (interpolate(before[0], after[0], start).Value + interpolate(before[0], after[0], end).Value) / 2
	// The first and the last value of a series hold for half the distance to their own neighbor.
	case len(before) > 1 && start-before[0].Time < (before[0].Time-before[1].Time)/2:
		return before[0].Value
	case len(after) > 1 && after[0].Time-end < (after[1].Time-after[0].Time)/2:
		return after[0].Value
	}
	return math.NaN()
}

// findNeighbors sets before and after for a time without a sample. It reuses them if it can, so that a run of NaNs is read only once.
func (r *run) findNeighbors(t int64) {
	if r.before == nil || len(r.before) > 0 && r.before[0].Time > t || len(r.after) > 0 && r.after[0].Time < t {
		r.before, r.after = r.neighbors(t, true, 2), r.neighbors(t, false, 2)
	}
}

// neighborForTWA returns the nearest earlier or later neighbor of t. Its value is NaN if there is none, or if no function needs it.
func (r *run) neighborForTWA(t int64, earlier bool) chunk.Sample {
	if slices.Contains(r.Funcs, TWA) {
		if found := r.neighbors(t, earlier, 1); len(found) > 0 {
			return found[0]
		}
	}
	return chunk.Sample{Value: math.NaN()}
}

// neighbors returns up to n of the nearest earlier or later neighbors of t. The result isn't nil.
func (r *run) neighbors(t int64, earlier bool, n int) []chunk.Sample {
	found, from, to := make([]chunk.Sample, 0, n), t, int64(math.MaxInt64)
	if earlier {
		from, to = 0, t
	}
	r.read(from, to, earlier, func(batch []chunk.Sample) bool {
		for _, x := range batch {
			if len(found) < n && x.Time != t && !math.IsNaN(x.Value) {
				found = append(found, x)
			}
		}
		return len(found) < n
	})
	return found
}
