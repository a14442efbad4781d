package family

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/internal/access/acl"
)

const (
	errSeriesMissing   = Error("ERR TSDB: the key does not exist")
	errSeriesWrongType = Error("ERR WRONGTYPE Operation against a key holding the wrong kind of value")
)

// errRetryInOwnBatch ends a blocked query that would delay the writer whose batch serves it. No client sees it.
var errRetryInOwnBatch = errors.New("the query is too long for another client's batch")

func timeSeriesQuerySpecs() []Spec {
	key, keys := At("1 RO access"), At("1# RO access")
	return []Spec{
		{Name: "ts.range", Arity: -4, Flags: flagsRead, Keys: key, Since: "8.0.0", Summary: "Lists or aggregates the samples between two times.", Run: onSeriesQuery(tsRangeCommand)},
		{Name: "ts.revrange", Arity: -4, Flags: flagsRead, Keys: key, Since: "8.0.0", Summary: "Lists or aggregates the samples between two times, newest first.", Run: onSeriesQuery(tsRangeCommand)},
		{Name: "ts.nrange", Arity: -5, Flags: flagsRead, Keys: keys, Since: "8.10.0", Summary: "Joins the ranges of several series by timestamp.", Run: onSeriesQuery(tsNRangeCommand)},
		{Name: "ts.nrevrange", Arity: -5, Flags: flagsRead, Keys: keys, Since: "8.10.0", Summary: "Joins the ranges of several series by timestamp, newest first.", Run: onSeriesQuery(tsNRangeCommand)},
		{Name: "ts.read", Arity: -3, Traits: TraitRelativeStart, Flags: flagsRead | FlagBlocking, Keys: key, Since: "8.10.0", Summary: "Reads the samples from a time on, and optionally blocks until there are enough.", Run: onSeriesQuery(tsReadCommand), Waits: tsReadWaits},
		{Name: "ts.mrange", Arity: -4, Flags: flagsRead, Since: "8.0.0", Summary: "Returns a range of each series that matches a filter, or of each group of them.", Run: onSeriesQuery(tsMRangeCommand)},
		{Name: "ts.mrevrange", Arity: -4, Flags: flagsRead, Since: "8.0.0", Summary: "Returns a range of each series that matches a filter, or of each group of them, newest first.", Run: onSeriesQuery(tsMRangeCommand)},
		{Name: "ts.mget", Arity: -3, Flags: flagsRead, Since: "8.0.0", Summary: "Returns the last sample of each series that matches a filter.", Run: onSeriesQuery(tsMGetCommand)},
		{Name: "ts.queryindex", Arity: -2, Flags: flagsRead, Since: "8.0.0", Summary: "Lists the series that match a filter.", Run: onSeriesQuery(tsQueryIndexCommand)},
		{Name: "ts.querylabels", Arity: -2, Flags: flagsRead, Since: "8.10.0", Summary: "Lists the names of labels, or the values of one label.", Run: onSeriesQuery(tsQueryLabelsCommand)},
	}
}

// QueryClient is what the queries of time series need of their Client. It is separate because that interface has been released.
type QueryClient interface {
	// MayUseKey reports whether the token's rules allow a key that the arguments don't name. If required is true, a denial is logged.
	MayUseKey(key []byte, need acl.Access, required bool) bool
	// Routed reports whether the command is one shard's part of a query, whose reply another session merges.
	Routed() bool
	// BeginLongQuery returns check, which yields the processor and returns an error if the query must end. Call end after the query.
	BeginLongQuery() (check func() error, end func())
}

// The work of a query is counted in steps, each of which takes about as long as aggregating a sample.
const (
	stepsPerValue = 16  // Writing a value of the reply, or scanning a row of the index.
	stepsPerSeek  = 512 // Opening a series, or a range of it.
	stepsPerCheck = 32 << 10
)

// seriesQuery is one call of a query. Once it has failed or its reply has overflowed, all its iterations end.
type seriesQuery struct {
	*Ctx
	data       *dataCall
	client     QueryClient
	series     *timeseries.Series // The series that was opened last.
	err        error
	steps      int
	check      func() error // Nil while the query is short.
	end        func()
	emptyBytes int64 // A lower bound for the size of the empty buckets in the reply so far. GROUPBY resets it for each series.
	hasEmpty   bool  // The reply has empty buckets.
}

// onSeriesQuery adapts a query to the signature of Spec.Run. An error replaces what the query has written.
func onSeriesQuery(run func(*seriesQuery) error) func(*Ctx) {
	return onSeries(func(c *Ctx, w *dataCall) error {
		q, start := &seriesQuery{Ctx: c, data: w, series: &w.series, client: c.Client.(QueryClient), end: func() {}}, c.Out.Len()
		defer func(limit int) { c.Out.limit = limit; q.end() }(c.Out.limit)
		err := run(q)
		// RequestMemory fails if the connection has been evicted, because other connections hold the memory.
		if q.hasEmpty && c.Out.Overflowed() && c.Out.Err() == nil && c.Out.RequestMemory(0) {
			c.Out.Rewind(start)
			q.refuseEmpty()
		}
		if err = cmp.Or(q.err, err); err != nil {
			c.Out.Truncate(start)
		}
		if errors.Is(err, errRetryInOwnBatch) {
			c.Client.Block(On{RetryNow: true})
			return nil
		}
		return err
	})
}

// spend counts work, and reports whether the query continues.
func (q *seriesQuery) spend(steps int) bool {
	switch q.steps += steps; {
	case q.steps < stepsPerCheck || q.err != nil:
	case q.Served:
		q.err = errRetryInOwnBatch
	default:
		if q.check == nil {
			q.check, q.end = q.client.BeginLongQuery()
		}
		q.steps, q.err = 0, q.check()
	}
	return q.err == nil && !q.Out.Overflowed()
}

// mayReadSource reports whether the open series is the destination of a rule whose open bucket the client may see.
func (q *seriesQuery) mayReadSource() bool {
	source := q.series.Links().Source
	return source != nil && q.client.MayUseKey(source, acl.Read, false)
}

// rows runs a range on the open series. latest is the open bucket of the series' rule, or nil.
func (q *seriesQuery) rows(r *aggregate.Query, latest *chunk.Sample) iter.Seq2[int64, []float64] {
	if last, ok := q.series.Last(); ok && latest != nil && latest.Time <= last.Time { // A client has written to the rule's destination.
		latest = nil
	}
	return r.Rows(aggregate.Input{
		Latest:     latest,
		AllowEmpty: func(n int64) bool { return q.allowEmpty(n, len(r.Funcs)) },
		Range: func(from, to int64, reverse bool) iter.Seq[[]chunk.Sample] {
			return func(yield func([]chunk.Sample) bool) {
				if q.spend(stepsPerSeek) {
					q.series.Range(from, to, reverse)(func(batch []chunk.Sample) bool { return q.spend(len(batch)*max(1, len(r.Funcs))) && yield(batch) })
				}
			}
		},
	})
}

// allowEmpty fails the query if n more empty buckets can't fit into a reply even in their shortest form. For the rest of the query, it
// also keeps the reply an eighth below client-memory, at which the connection would be closed.
func (q *seriesQuery) allowEmpty(n int64, values int) bool {
	rowBytes := int64(len("*2\r\n:0\r\n") + values*len("+0\r\n"))
	q.Out.limit = min(cmp.Or(q.Out.limit, math.MaxInt), cmp.Or(int(q.Client.ReplyBytes()/8*7), math.MaxInt))
	if n > (int64(q.Out.limit)-q.emptyBytes)/rowBytes {
		q.refuseEmpty()
	}
	q.emptyBytes += n * rowBytes
	q.hasEmpty = true
	return q.err == nil
}

func (q *seriesQuery) refuseEmpty() {
	q.err = Error(fmt.Sprintf("LIMIT reply: the EMPTY buckets need more than the %d bytes that output-max and client-memory allow; use COUNT, longer buckets or a shorter range", q.Out.limit))
}

// writeSampleRows writes an array of rows for as long as spend allows, and returns their number.
func writeSampleRows(out *Reply, rows iter.Seq2[int64, []float64], spend func(steps int) bool) (n int) {
	start := out.Len()
	for t, values := range rows {
		out.Array(1 + len(values))
		out.Int(t)
		for _, v := range values {
			out.sampleValue(v)
		}
		if n++; !spend(stepsPerValue * len(values)) {
			break
		}
	}
	out.insertArray(start, n)
	return n
}
