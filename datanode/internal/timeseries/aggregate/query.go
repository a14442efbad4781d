package aggregate

import (
	"iter"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
)

// Query selects samples of a series, and optionally aggregates them.
type Query struct {
	From, To int64 // both included, and not negative
	Reverse  bool
	Limit    int64 // the most rows; positive

	Times              []int64 // if not empty, the only timestamps to read, in ascending order
	ByValue            bool    // read only the values from ValueMin to ValueMax
	ValueMin, ValueMax float64

	Funcs   []Func // if not empty, each bucket becomes a row with a value for each function
	Buckets Buckets
	Offset  int64 // from the start of a bucket to the timestamp of its row
	Empty   bool  // report the empty buckets between samples too
}

// Input is what a query reads.
type Input struct {
	// Range yields the samples between two timestamps, both included. The query may overwrite a batch, and nests ranges.
	Range func(from, to int64, reverse bool) iter.Seq[[]chunk.Sample]
	// Latest, if not nil, follows the last sample. As in Redis, it is never a neighbor of an empty bucket or of the range.
	Latest *chunk.Sample
	// AllowEmpty is asked before n empty buckets become rows, since the data doesn't bound their number. False ends the query.
	AllowEmpty func(n int64) bool
}

// Rows yields the timestamp and the values of each row of the result. The values are valid until the next row.
func (q *Query) Rows(in Input) iter.Seq2[int64, []float64] {
	return func(yield func(int64, []float64) bool) {
		r := &run{Query: q, in: in, yield: yield, left: q.Limit, values: make([]float64, max(1, len(q.Funcs)))}
		switch {
		case q.From > q.To:
		case len(q.Funcs) > 0:
			r.aggregate()
		default:
			for batch := range r.samples {
				for _, x := range batch {
					if r.values[0] = x.Value; !r.emit(x.Time) {
						return
					}
				}
			}
		}
	}
}

// run is one execution of a query. Its methods that return a bool report whether it continues.
type run struct {
	*Query
	in     Input
	yield  func(int64, []float64) bool
	left   int64     // rows until the limit
	values []float64 // of the next row

	states      []State // of the open bucket, one for each function
	first, last int64   // the bounds of the open bucket
	// before and after are the nearest samples around the latest empty bucket, nearest first. They are nil until they are needed.
	before, after []chunk.Sample
}

func (r *run) emit(t int64) bool {
	r.left--
	return r.yield(t, r.values) && r.left > 0
}

// samples yields the selected samples in the query's order.
func (r *run) samples(yield func([]chunk.Sample) bool) {
	var latest []chunk.Sample
	if x := r.in.Latest; x != nil && x.Time >= r.From && x.Time <= r.To {
		latest = r.filter([]chunk.Sample{*x})
	}
	if r.Reverse && !yield(latest) {
		return
	}
	if r.read(r.From, r.To, r.Reverse, yield) && !r.Reverse {
		yield(latest)
	}
}

// read yields the stored samples between two timestamps that pass the filters.
func (r *run) read(from, to int64, reverse bool, yield func([]chunk.Sample) bool) bool {
	for seek := true; seek; {
		if seek = false; len(r.Times) > 0 {
			i, _ := slices.BinarySearch(r.Times, from)
			j, found := slices.BinarySearch(r.Times, to)
			if !found {
				j--
			}
			if i > j {
				break
			}
			from, to = r.Times[i], r.Times[j]
		}
		for batch := range r.in.Range(from, to, reverse) {
			if len(batch) == 0 {
				continue
			}
			reached := batch[len(batch)-1].Time
			if batch = r.filter(batch); !yield(batch) {
				return false
			}
			// The next wanted timestamp may be many chunks away.
			if seek = len(r.Times) > 0 && len(batch) == 0 && from < reached && reached < to; seek {
				if reverse {
					to = reached - 1
				} else {
					from = reached + 1
				}
				break
			}
		}
	}
	return true
}

func (r *run) filter(batch []chunk.Sample) []chunk.Sample {
	if !r.ByValue && len(r.Times) == 0 {
		return batch
	}
	return slices.DeleteFunc(batch, func(x chunk.Sample) bool {
		_, listed := slices.BinarySearch(r.Times, x.Time)
		return len(r.Times) > 0 && !listed || r.ByValue && !(x.Value >= r.ValueMin && x.Value <= r.ValueMax)
	})
}
