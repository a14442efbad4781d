package aggregate

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
)

// An accumulator is the state of one reducer for one group.
type accumulator interface {
	add(*run, Row)
	result(*run) expr.Value
}

// reduction is a REDUCE clause.
type reduction struct {
	function, name string
	args           search.Args
}

func (r *Request) defaultName(d reduction) string {
	var args []string
	for d.args.More() {
		args = append(args, strings.TrimLeft(r.text(&d.args, "REDUCE"), "@"))
	}
	return strings.ToLower("__generated_alias" + d.function + strings.Join(args, ","))
}

// A reducer reads the arguments of a reduction, and returns the constructor of its accumulators.
type reducer func(*planner, *reduction) func() accumulator

var reducers = map[string]reducer{
	"COUNT":             func(*planner, *reduction) func() accumulator { return func() accumulator { return new(counter) } },
	"COUNT_DISTINCT":    ofField(func(slot int) accumulator { return &distinctCounter{slot: slot} }),
	"COUNT_DISTINCTISH": ofField(func(slot int) accumulator { return &distinctCounter{slot: slot} }),
	"TOLIST":            ofField(func(slot int) accumulator { return &distinctList{slot: slot} }),
	"SUM":               statistic(math.NaN(), func(s *statistics) float64 { return s.sum }),
	"AVG":               statistic(math.NaN(), func(s *statistics) float64 { return s.sum / s.count }),
	"MIN":               statistic(math.Inf(1), func(s *statistics) float64 { return s.low }),
	"MAX":               statistic(math.Inf(-1), func(s *statistics) float64 { return s.high }),
	"STDDEV":            statistic(0, func(s *statistics) float64 { return math.Sqrt(s.squares / max(1, s.count-1)) }),
	"QUANTILE":          bindQuantile,
	"FIRST_VALUE":       bindFirstValue,
	"RANDOM_SAMPLE":     bindSample,
}

func (d *reduction) bind(p *planner) func() accumulator {
	bind, ok := reducers[strings.ToUpper(d.function)]
	if !ok {
		abort("No such reducer: %.100s", d.function)
	}
	newAccumulator := bind(p, d)
	if d.args.More() {
		abort("Unknown argument `%.100s` for %s", d.args.Rest[0], d.function)
	}
	return newAccumulator
}

// field reads the name of a field, and returns its slot.
func (d *reduction) field(p *planner) int {
	if !d.args.More() {
		abort("Missing arguments for %s", d.function)
	}
	return p.find(strings.TrimPrefix(d.args.Text(d.function), "@"), true, "Property is not present in document or pipeline: `%.100s`")
}

func ofField(newAccumulator func(slot int) accumulator) reducer {
	return func(p *planner, d *reduction) func() accumulator {
		slot := d.field(p)
		return func() accumulator { return newAccumulator(slot) }
	}
}

type counter int

func (c *counter) add(*run, Row)          { *c++ }
func (c *counter) result(*run) expr.Value { return expr.Number(float64(*c)) }

// statistics summarizes the numbers in a field, and ignores other values.
type statistics struct {
	slot                  int
	count, sum, low, high float64
	mean, squares         float64 // For Welford's method. squares is the sum of the squared differences from the mean.
	empty                 float64 // The result without any numbers.
	of                    func(*statistics) float64
}

func statistic(empty float64, of func(*statistics) float64) reducer {
	return ofField(func(slot int) accumulator {
		return &statistics{slot: slot, low: math.Inf(1), high: math.Inf(-1), empty: empty, of: of}
	})
}

func (s *statistics) add(r *run, row Row) {
	for _, v := range row.elements(s.slot) {
		r.meter.Spend(1)
		if x, ok := v.Float(); ok {
			s.count, s.sum, s.low, s.high = s.count+1, s.sum+x, min(s.low, x), max(s.high, x)
			difference := x - s.mean
			s.mean += difference / s.count
			s.squares += difference * (x - s.mean)
		}
	}
}

func (s *statistics) result(*run) expr.Value {
	if s.count == 0 {
		return expr.Number(s.empty)
	}
	return expr.Number(s.of(s))
}

type valueSet map[string]struct{}

// insert reports whether v is new.
func (s *valueSet) insert(r *run, v expr.Value) bool {
	identity := r.identify(v)
	if _, ok := (*s)[string(identity)]; ok {
		return false
	}
	if *s == nil {
		r.hold(smallMapBytes)
		*s = valueSet{}
	}
	r.hold(mapEntryBytes + len(identity))
	(*s)[string(identity)] = struct{}{}
	return true
}

type distinctCounter struct {
	slot int
	seen valueSet
}

func (d *distinctCounter) add(r *run, row Row) {
	if v := row.Values[d.slot]; !v.IsNull() {
		d.seen.insert(r, v)
	}
}

func (d *distinctCounter) result(*run) expr.Value { return expr.Number(float64(len(d.seen))) }

type distinctList struct {
	slot   int
	seen   valueSet
	values []expr.Value
}

func (d *distinctList) add(r *run, row Row) {
	for _, v := range row.elements(d.slot) {
		if d.seen.insert(r, v) {
			r.hold(expr.Size(v))
			d.values = append(d.values, v)
		}
	}
}

func (d *distinctList) result(*run) expr.Value { return expr.List(d.values) }

// quantile finds the smallest number that the given fraction of the numbers doesn't exceed.
type quantile struct {
	slot     int
	fraction float64
	numbers  []float64
}

func bindQuantile(p *planner, d *reduction) func() accumulator {
	slot, fraction := d.field(p), d.args.Float(d.function)
	if fraction < 0 || fraction > 1 {
		abort("Percentage must be between 0.0 and 1.0")
	}
	if d.args.More() {
		d.args.Int("<resolution>", 1, SampleMax) // The result is exact anyway.
	}
	return func() accumulator { return &quantile{slot: slot, fraction: fraction} }
}

func (q *quantile) add(r *run, row Row) {
	for _, v := range row.elements(q.slot) {
		r.meter.Spend(1)
		if x, ok := v.Float(); ok {
			const numberBytes = 16 // Including the spare capacity.
			r.hold(numberBytes)
			q.numbers = append(q.numbers, x)
		}
	}
}

func (q *quantile) result(r *run) expr.Value {
	if len(q.numbers) == 0 {
		return expr.Number(math.NaN())
	}
	slices.SortFunc(q.numbers, func(a, b float64) int { r.meter.Spend(1); return cmp.Compare(a, b) })
	rank := int(math.Ceil(q.fraction * float64(len(q.numbers))))
	return expr.Number(q.numbers[max(rank, 1)-1])
}

// firstValue takes a field from the group's first row, optionally in the order of another field.
type firstValue struct {
	slot       int
	by         *sortKey
	value, key expr.Value
}

func bindFirstValue(p *planner, d *reduction) func() accumulator {
	f := firstValue{slot: d.field(p)}
	if d.args.Accept("BY") {
		f.by = &sortKey{slot: d.field(p), descending: acceptDescending(&d.args)}
	}
	return func() accumulator { return new(f) }
}

func (f *firstValue) add(r *run, row Row) {
	var key expr.Value
	if f.by != nil && !row.Values[f.by.slot].IsNull() {
		key = row.Values[f.by.slot]
	}
	if f.value.Kind() == expr.KindMissing || f.by != nil && f.by.compare(r.meter, key, f.key) < 0 {
		r.replace(&f.value, cmp.Or(row.Values[f.slot], expr.Null()))
		r.replace(&f.key, key)
	}
}

func (f *firstValue) result(*run) expr.Value { return f.value }

// sample is a reservoir sample.
type sample struct {
	slot, size, seen int
	values           []expr.Value
}

func bindSample(p *planner, d *reduction) func() accumulator {
	s := sample{slot: d.field(p), size: d.args.Int("<sample size>", 0, SampleMax)}
	return func() accumulator { return new(s) }
}

func (s *sample) add(r *run, row Row) {
	v := row.Values[s.slot]
	if v.Kind() == expr.KindMissing {
		return
	}
	if s.seen++; s.seen <= s.size {
		r.hold(expr.Size(v))
		s.values = append(s.values, v)
	} else if i := rand.IntN(s.seen); i < s.size {
		r.replace(&s.values[i], v)
	}
}

func (s *sample) result(*run) expr.Value { return expr.List(s.values) }
