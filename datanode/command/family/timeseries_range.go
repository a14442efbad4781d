package family

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
)

func tsRangeCommand(q *seriesQuery) error {
	var r seriesRange
	r.Reverse = q.Spec.Name == "ts.revrange"
	err := cmp.Or(q.data.openExistingSeries(q.series, q.Args[1]), r.parse(q.seriesWords(2), 1))
	if err == nil {
		writeSampleRows(q.Out, q.rowsOfNamed(&r), q.spend)
	}
	return err
}

// rowsOfNamed runs a range on the open series, whose key is one of the command's arguments and is therefore locked.
func (q *seriesQuery) rowsOfNamed(r *seriesRange) iter.Seq2[int64, []float64] {
	var latest *chunk.Sample
	if r.latest && q.mayReadSource() {
		if x, ok := q.series.Latest(); ok {
			latest = &x
		}
	}
	return q.rows(&r.Query, latest)
}

// seriesColumns holds the rows of one key of TS.NRANGE that are not in the reply yet.
type seriesColumns struct {
	width  int // Values in each row.
	times  []int64
	values []float64
}

// tsNRangeCommand reads one series after the other. Reading them side by side would take an iterator of the store for each, while
// the collected rows take about as much memory as the reply.
func tsNRangeCommand(q *seriesQuery) error {
	keys, ok := datatype.ParseInt(q.Args[1])
	if !ok || keys < 1 {
		return Error("ERR TSDB: numkeys must be a positive integer")
	}
	if keys > int64(len(q.Args)-4) {
		return q.seriesWords(0).arityError()
	}
	var r seriesRange
	r.Reverse = q.Spec.Name == "ts.nrevrange"
	if err := r.parse(q.seriesWords(2+int(keys)), int(keys)); err != nil {
		return err
	}
	table, width := allocate[seriesColumns](q.Ctx, int(keys)), 0
	for i := range table {
		if err := q.data.openExistingSeries(q.series, q.Args[2+i]); err != nil {
			return err
		}
		c := &table[i]
		r.Funcs, c.width = r.funcsOfKey[i], max(1, len(r.funcsOfKey[i]))
		width += c.width
		for t, values := range q.rowsOfNamed(&r) {
			if n := len(c.times); n == cap(c.times) {
				q.Tx.ChargeWorking((n + 1) * 8 * (1 + c.width))
				c.times, c.values = slices.Grow(c.times, n+1), slices.Grow(c.values, (n+1)*c.width)
			}
			if c.times, c.values = append(c.times, t), append(c.values, values...); !q.spend(c.width) {
				break
			}
		}
	}
	start, n := q.Out.Len(), 0
	for int64(n) < r.Limit && q.spend(stepsPerValue*width) && writeJoinedRow(q.Out, table, width, r.Reverse) {
		n++
	}
	q.Out.insertArray(start, n)
	return nil
}

// writeJoinedRow moves the values of the next timestamp from the table to the reply, and reports whether there was one.
func writeJoinedRow(out *Reply, table []seriesColumns, width int, reverse bool) bool {
	next := int64(-1)
	for i := range table {
		if times := table[i].times; len(times) > 0 && (next < 0 || (times[0] > next) == reverse) {
			next = times[0]
		}
	}
	if next < 0 {
		return false
	}
	out.Array(2)
	out.Int(next)
	out.Array(width)
	for i := range table {
		c := &table[i]
		if len(c.times) == 0 || c.times[0] != next {
			for range c.width {
				out.sampleValue(math.NaN())
			}
			continue
		}
		for _, v := range c.values[:c.width] {
			out.sampleValue(v)
		}
		c.times, c.values = c.times[1:], c.values[c.width:]
	}
	return true
}
