package aggregate

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"pgregory.net/rapid"
)

func near(a, b float64) bool {
	return a == b || math.IsNaN(a) && math.IsNaN(b) || math.Abs(a-b) < 1e-6*max(1, min(math.Abs(a), math.Abs(b)))
}

// inputOf serves samples in batches of a size, and counts them in read.
func inputOf(samples []chunk.Sample, size int, read *int) Input {
	return Input{AllowEmpty: func(int64) bool { return true }, Range: func(from, to int64, reverse bool) iter.Seq[[]chunk.Sample] {
		within := slices.DeleteFunc(slices.Clone(samples), func(x chunk.Sample) bool { return x.Time < from || x.Time > to })
		if reverse {
			slices.Reverse(within)
		}
		return func(yield func([]chunk.Sample) bool) {
			slices.Chunk(within, size)(func(batch []chunk.Sample) bool { *read += len(batch); return yield(batch) })
		}
	}}
}

func expectRows(t rapid.TB, rows iter.Seq2[int64, []float64], want []chunk.Sample) {
	t.Helper()
	var got []chunk.Sample
	for time, values := range rows {
		got = append(got, chunk.Sample{Time: time, Value: values[0]})
	}
	if !slices.EqualFunc(got, want, func(a, b chunk.Sample) bool { return a.Time == b.Time && near(a.Value, b.Value) }) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func drawSeries(t *rapid.T) (samples []chunk.Sample) {
	times := rapid.SliceOfDistinct(rapid.Int64Range(0, 100), rapid.ID).Draw(t, "times")
	for _, time := range slices.Sorted(slices.Values(times)) {
		samples = append(samples, chunk.Sample{Time: time, Value: float64(rapid.IntRange(-9, 9).Draw(t, "value"))})
	}
	return samples
}

// byDefinition applies a function other than TWA to at least one value, of which none is NaN.
func byDefinition(f Func, values []float64) float64 {
	n, sum, squares := float64(len(values)), 0.0, 0.0
	for _, v := range values {
		sum += v
	}
	for _, v := range values {
		squares += (v - sum/n) * (v - sum/n)
	}
	low, high := slices.Min(values), slices.Max(values)
	return [...]float64{
		Min: low, Max: high, Range: high - low, Sum: sum, Avg: sum / n, Count: n, CountAll: n, First: values[0], Last: values[len(values)-1],
		VarP: squares / n, VarS: squares / max(n-1, 1), StdP: math.Sqrt(squares / n), StdS: math.Sqrt(squares / max(n-1, 1)),
	}[f]
}

// meanOfCurve integrates the line through the samples, one millisecond at a time.
func meanOfCurve(samples []chunk.Sample, from, to int64) (mean float64) {
	at := func(t int64) float64 {
		i := slices.IndexFunc(samples, func(x chunk.Sample) bool { return x.Time >= t })
		a, b := samples[max(i-1, 0)], samples[i]
		return b.Value - (b.Value-a.Value)*float64(b.Time-t)/float64(max(b.Time-a.Time, 1))
	}
	if from, to = max(from, samples[0].Time), min(to, samples[len(samples)-1].Time); from == to {
		return at(from)
	}
	for t := from; t < to; t++ {
		mean += (at(t) + at(t+1)) / 2 / float64(to-from)
	}
	return mean
}

func inOrderOf(q *Query, rows []chunk.Sample) []chunk.Sample {
	if q.Reverse {
		slices.Reverse(rows)
	}
	return rows[:min(len(rows), int(q.Limit))]
}

// modelRows computes each bucket by itself.
func modelRows(q *Query, samples []chunk.Sample) (rows []chunk.Sample) {
	samples = slices.DeleteFunc(slices.Clone(samples), func(x chunk.Sample) bool {
		return q.ByValue && (x.Value < q.ValueMin || x.Value > q.ValueMax) || len(q.Times) > 0 && !slices.Contains(q.Times, x.Time)
	})
	f, d := q.Funcs[0], q.Buckets.Duration
	for start := q.Buckets.Align%d - d; start <= q.To; start += d {
		from, to := max(start, q.From), min(start+d-1, q.To)
		var before, inside []float64
		for _, x := range samples {
			if x.Time < from {
				before = append(before, x.Value)
			} else if x.Time <= to {
				inside = append(inside, x.Value)
			}
		}
		row := chunk.Sample{Time: max(start, 0) + q.Offset}
		switch {
		case from > to, inside == nil && (!q.Empty || before == nil || len(before) == len(samples)), f == CountNaN && !q.Empty:
			continue
		case f == TWA:
			row.Value = meanOfCurve(samples, from, min(start+d, q.To))
		case inside != nil:
			row.Value = byDefinition(f, inside)
		case f == Last:
			row.Value = before[len(before)-1]
		case !slices.Contains([]Func{Sum, Count, CountNaN, CountAll}, f):
			row.Value = math.NaN()
		}
		rows = append(rows, row)
	}
	return inOrderOf(q, rows)
}

func TestQueryAgainstModel(t *testing.T) {
	for f := Min; f.Valid(); f++ {
		t.Run(f.String(), rapid.MakeCheck(func(t *rapid.T) {
			number := func(name string, least, most int64) int64 { return rapid.Int64Range(least, most).Draw(t, name) }
			q := &Query{
				From: number("from", 0, 60), To: 110 - number("to", 0, 90), Limit: 50 - number("limit", 0, 49), Offset: number("offset", 0, 1),
				Reverse: rapid.Bool().Draw(t, "reverse"), Empty: rapid.Bool().Draw(t, "empty"), ByValue: rapid.Bool().Draw(t, "by value"),
				ValueMin: -2, ValueMax: 5, Funcs: []Func{f}, Buckets: Buckets{number("duration", 1, 30), number("align", 0, 200)},
			}
			for time, step := int64(0), number("step", 0, 3); step > 1 && time < 100; time += step {
				q.Times = append(q.Times, time)
			}
			samples := drawSeries(t)
			expectRows(t, q.Rows(inputOf(samples, int(number("batch", 1, 9)), new(int))), modelRows(q, samples))
		}))
	}
}

func TestMergedGroupsAgainstModel(t *testing.T) {
	for f := Min; f.Valid(); f++ {
		if !f.Reduces() {
			continue
		}
		t.Run(f.String(), rapid.MakeCheck(func(t *rapid.T) {
			q := &Query{Reverse: rapid.Bool().Draw(t, "reverse"), Limit: rapid.Int64Range(1, 100).Draw(t, "limit")}
			merged, values := Group{Func: f}, make([][]float64, 101)
			for range 3 {
				shard := Group{Func: f}
				for _, x := range append(drawSeries(t), drawSeries(t)...) {
					shard.Add(x)
					values[x.Time] = append(values[x.Time], x.Value)
				}
				merged.Merge(shard.Partial(q))
			}
			var want []chunk.Sample
			for time, list := range values {
				if list != nil {
					want = append(want, chunk.Sample{Time: int64(time), Value: byDefinition(f, list)})
				}
			}
			expectRows(t, merged.Rows(q), inOrderOf(q, want))
		}))
	}
}

func TestAverageSurvivesOverflow(t *testing.T) {
	q, merged := &Query{Limit: 1}, Group{Func: Avg}
	for _, values := range [][]float64{{1.7e308}, {1.5e308}, {math.NaN()}, {1.6e308, 1.2e308, 1e308}} {
		shard := Group{Func: Avg}
		for _, v := range values {
			shard.Add(chunk.Sample{Value: v})
		}
		merged.Merge(shard.Partial(q))
	}
	expectRows(t, merged.Rows(q), []chunk.Sample{{Value: 1.4e308}})
}

func TestDeviationOfEqualValuesIsANumber(t *testing.T) {
	var s State
	for range 100 {
		if s.Add(StdP, chunk.Sample{Value: 0.1}); !near(s.Result(StdP), 0) {
			t.Fatalf("%d equal values deviate by %v", s.Count, s.Result(StdP))
		}
	}
}

func TestBucketsAtTheEndOfTime(t *testing.T) {
	const end = math.MaxInt64
	in := inputOf([]chunk.Sample{{Time: 0, Value: 1}, {Time: end, Value: 2}}, 1, new(int))
	for buckets, want := range map[Buckets][]chunk.Sample{
		{end, 0}:       {{Time: 0, Value: 1}, {Time: end, Value: 2}},
		{end, end - 1}: {{Time: 0, Value: 1}, {Time: end - 1, Value: 2}},
		{1 << 62, 1}:   {{Time: 0, Value: 1}, {Time: 1}, {Time: 1<<62 + 1, Value: 2}},
	} {
		t.Run(fmt.Sprint(buckets), func(t *testing.T) {
			q := &Query{To: end, Limit: 9, Funcs: []Func{Sum}, Buckets: buckets, Empty: true}
			expectRows(t, q.Rows(in), want)
			q.Reverse = true
			expectRows(t, q.Rows(in), inOrderOf(q, want))
		})
	}
}

func TestRunOfNaNsIsNotReadForEachBucket(t *testing.T) {
	samples := make([]chunk.Sample, 1000)
	for i := range samples[1:] {
		samples[i+1] = chunk.Sample{Time: int64(2 * (i + 1)), Value: math.NaN()}
	}
	for _, reverse := range []bool{false, true} {
		q, read, rows := &Query{To: 5000, Reverse: reverse, Limit: 5000, Funcs: []Func{Last, TWA}, Buckets: Buckets{Duration: 1}, Empty: true}, 0, 0
		for range q.Rows(inputOf(samples, 10, &read)) {
			rows++
		}
		if rows != 1999 || read > 3*len(samples) {
			t.Errorf("%d rows have read %d samples", rows, read)
		}
	}
}

func FuzzMerge(f *testing.F) {
	q, seed := &Query{Limit: math.MaxInt64}, Group{Func: Avg}
	seed.Add(chunk.Sample{Time: 1, Value: 2})
	f.Add(seed.Partial(q))
	f.Fuzz(func(t *testing.T, partial []byte) {
		g := Group{Func: Avg}
		if ok := g.Merge(partial); ok != (len(partial)%PartialRowBytes == 0) || len(g.Partial(q)) > len(partial) {
			t.Errorf("%d bytes became %d rows, with the result %v", len(partial), g.Len(), ok)
		}
	})
}
