package family

import (
	"math"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// seriesRead holds the options of TS.READ. Its errors have no code in Redis.
type seriesRead struct {
	timeoutMS          int64
	countMin, countMax int64 // countMin is 0 without BLOCK.
}

func tsReadWaits(args [][]byte) bool {
	return len(args) > 3 && slices.ContainsFunc(args[3:], func(arg []byte) bool { return is(arg, "block") })
}

func (r *seriesRead) parse(w queryWords) error {
	block, limit := w.find("block"), w.find("max_count")
	if int64(len(w.args)) != 3*bit(block >= 0)+2*bit(limit >= 0) {
		return w.arityError()
	}
	var ok, isCount bool
	if block >= 0 {
		r.timeoutMS, ok = w.timestampAt(block + 1)
		if r.countMin, isCount = datatype.ParseInt(w.at(block + 2)); !ok || !isCount {
			return Error("TSDB: BLOCK milliseconds must be a non-negative integer")
		}
		if r.countMin < 1 {
			return Error("TSDB: BLOCK min_count must be a positive integer")
		}
	}
	if r.countMax = math.MaxInt64; limit >= 0 {
		if r.countMax, ok = datatype.ParseInt(w.at(limit + 1)); !ok || r.countMax < 1 {
			return Error("TSDB: MAX_COUNT must be a positive integer")
		}
	}
	if r.countMin > r.countMax {
		return Error("TSDB: BLOCK min_count must be <= MAX_COUNT")
	}
	return nil
}

func tsReadCommand(q *seriesQuery) error {
	var r seriesRead
	if err := r.parse(q.seriesWords(3)); err != nil {
		return err
	}
	cursor := q.Args[2]
	from, isTime := q.seriesWords(2).timestampAt(0)
	if !isTime && !is(cursor, "-") && !is(cursor, "+") && !is(cursor, "$") {
		return Error("TSDB: invalid timestamp")
	}
	found, err := q.data.OpenTimeSeries(q.series, q.Args[1])
	switch {
	case found && q.Waited:
		q.BlockedOn.keyExisted = true
	case found:
	case r.countMin > 0 && (q.Waited && !q.BlockedOn.keyExisted || !q.Waited && err == nil): // The series is yet to be created.
		r.block(q, from, false)
		return nil
	case err != nil:
		return err
	default:
		q.Out.Array(0)
		return nil
	}
	if last, ok := q.series.Last(); ok && !isTime && !is(cursor, "-") {
		from = last.Time + bit(is(cursor, "$"))
	}
	switch {
	case from < 0: // No sample can follow the largest timestamp.
		q.Out.Array(0)
	case r.countMin == 0 || r.hasEnough(q, from):
		writeSampleRows(q.Out, q.rows(&aggregate.Query{From: from, To: math.MaxInt64, Limit: r.countMax}, nil), q.spend)
	case q.err == nil:
		r.block(q, from, true)
	}
	return nil
}

// hasEnough runs in the batch of each write to the series, so it first tries to answer without counting samples.
func (r *seriesRead) hasEnough(q *seriesQuery, from int64) bool {
	if last, _ := q.series.Last(); last.Time-from < r.countMin-1 {
		return false
	}
	if r.countMin > 1 && q.series.Len() < r.countMin {
		return false
	}
	missing := r.countMin
	for batch := range q.series.Range(from, math.MaxInt64, false) {
		if missing -= int64(len(batch)); missing <= 0 || !q.spend(len(batch)) {
			break
		}
	}
	return missing <= 0
}

// block blocks the client. Later attempts get the timestamp from in place of + or $. After a timeout, a last attempt runs without BLOCK.
func (r *seriesRead) block(q *seriesQuery, from int64, exists bool) {
	number := func(n int64) []byte { return strconv.AppendInt(nil, n, 10) }
	read := [][]byte{q.Args[0], q.Args[1], number(from), []byte("MAX_COUNT"), number(r.countMax)}
	q.Client.Block(On{
		Keys: q.Args[1:2], Type: keytype.TimeSeries, Gone: true, keyExisted: exists, Timeout: milliseconds(r.timeoutMS),
		Args: append(read, []byte("BLOCK"), number(r.timeoutMS), number(r.countMin)), ArgsAfterTimeout: len(read),
		None: func(out *Reply) {
			out.Error("TSDB: blocking TS.READ (with BLOCK) is not allowed inside MULTI, EVAL, or a deny-blocking context")
		},
	})
}
