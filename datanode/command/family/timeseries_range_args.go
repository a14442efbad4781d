package family

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
)

const (
	aggregatorsMax     = 16 // For one key, as in Redis.
	errAggregatorName  = Error("ERR TSDB: Unknown aggregation type")
	errAggregatorCount = Error("ERR TSDB: the number of AGGREGATION arguments must be equal to numkeys")
)

// queryWords are the arguments of a query. As in Redis, options may come in any order, the first of two equal options counts, and
// unknown words are ignored.
type queryWords struct {
	command string
	args    [][]byte
}

// find returns the position of an option, or -1.
func (w queryWords) find(option string) int {
	return slices.IndexFunc(w.args, func(arg []byte) bool { return is(arg, option) })
}

// at returns argument i, or nil if there is none.
func (w queryWords) at(i int) []byte {
	if i < len(w.args) {
		return w.args[i]
	}
	return nil
}

func (w queryWords) timestampAt(i int) (int64, bool) {
	t, ok := datatype.ParseInt(w.at(i))
	return t, ok && t >= 0
}

func (w queryWords) arityError() error {
	return Error("ERR wrong number of arguments for '" + w.command + "' command")
}

// seriesRange holds the arguments that all range queries have.
type seriesRange struct {
	aggregate.Query
	latest     bool
	funcsOfKey [][]aggregate.Func // Query.Funcs for each key.
}

// parse parses the two timestamps with which w begins, and the options. keys is the number of lists that follow AGGREGATION.
func (r *seriesRange) parse(w queryWords, keys int) error {
	var ok bool
	if r.From, ok = w.timestampAt(0); !ok && !is(w.at(0), "-") {
		return Error("ERR TSDB: wrong fromTimestamp")
	}
	if r.To, ok = w.timestampAt(1); is(w.at(1), "+") {
		r.To = math.MaxInt64
	} else if !ok {
		return Error("ERR TSDB: wrong toTimestamp")
	}
	r.latest, r.funcsOfKey = w.find("latest") >= 0, make([][]aggregate.Func, keys)
	return cmp.Or(r.parseLimit(w), r.parseAggregation(w), r.parseAlignment(w), r.parseValueFilter(w), r.parseTimeFilter(w))
}

func (r *seriesRange) parseLimit(w queryWords) error {
	r.Limit = math.MaxInt64
	for i := 0; i < len(w.args); i++ {
		if is(w.args[i], "aggregation") || is(w.args[i], "reduce") { // An aggregator is also called count.
			i += len(r.funcsOfKey)
		} else if is(w.args[i], "count") {
			var ok bool
			switch r.Limit, ok = datatype.ParseInt(w.at(i + 1)); {
			case i+1 == len(w.args):
				return Error("ERR TSDB: COUNT argument is missing")
			case !ok:
				return Error("ERR TSDB: Couldn't parse COUNT")
			case r.Limit < 1:
				return Error("ERR TSDB: Invalid COUNT value")
			}
			break
		}
	}
	return nil
}

func (r *seriesRange) parseAggregation(w queryWords) (err error) {
	at, keys := w.find("aggregation"), len(r.funcsOfKey)
	if at < 0 {
		return nil
	}
	for i := range keys {
		at++
		if _, isNumber := datatype.ParseInt(w.at(at)); keys > 1 && (isNumber || at >= len(w.args)) {
			return errAggregatorCount
		} else if keys > 1 && len(w.at(at)) == 0 {
			return errAggregatorName
		}
		if r.funcsOfKey[i], err = parseAggregators(w.at(at)); err != nil && keys > 1 {
			return err
		}
	}
	duration, ok := datatype.ParseInt(w.at(at + 1))
	switch _, isFunc := aggregate.Parse(w.at(at + 1)); {
	case isFunc && keys > 1:
		return errAggregatorCount
	case !ok:
		return Error("ERR TSDB: Couldn't parse AGGREGATION")
	case err != nil:
		return err
	case duration <= 0:
		return Error("ERR TSDB: bucketDuration must be greater than zero")
	}
	r.Funcs, r.Buckets.Duration = r.funcsOfKey[0], duration
	return r.parseBucketOptions(w, at+2)
}

// parseAggregators parses a list such as "min,max".
func parseAggregators(list []byte) (funcs []aggregate.Func, _ error) {
	for name := range bytes.SplitSeq(list, []byte(",")) {
		f, ok := aggregate.Parse(name)
		switch {
		case len(name) == 0:
			return nil, Error("ERR TSDB: Empty aggregation type in list")
		case len(funcs) == aggregatorsMax:
			return nil, Error("ERR TSDB: Too many aggregation types")
		case !ok:
			return nil, errAggregatorName
		}
		funcs = append(funcs, f)
	}
	return funcs, nil
}

// parseBucketOptions parses EMPTY and BUCKETTIMESTAMP, which may be anywhere from position next on, as in Kvrocks.
func (r *seriesRange) parseBucketOptions(w queryWords, next int) error {
	empty, at := w.find("empty"), w.find("buckettimestamp")
	r.Empty = empty >= 0
	switch word := w.at(at + 1); {
	case r.Empty && empty < next:
		return Error("ERR TSDB: EMPTY flag should be the 3rd or 5th flag after AGGREGATION flag")
	case at < 0:
	case at < next:
		return Error("ERR TSDB: BUCKETTIMESTAMP flag should be the 3rd or 4th flag after AGGREGATION flag")
	case at+1 == len(w.args):
		return w.arityError()
	case is(word, "mid") || is(word, "~"):
		r.Offset = r.Buckets.Duration / 2
	case is(word, "end") || is(word, "+"):
		r.Offset = r.Buckets.Duration
	case !is(word, "start") && !is(word, "-"):
		return Error("ERR TSDB: unknown BUCKETTIMESTAMP parameter")
	}
	return nil
}

func (r *seriesRange) parseAlignment(w queryWords) error {
	at := w.find("align")
	word := w.at(at + 1)
	start, end := is(word, "start") || is(word, "-"), is(word, "end") || is(word, "+")
	switch t, ok := w.timestampAt(at + 1); {
	case at < 0:
	case at+1 == len(w.args):
		return w.arityError()
	case !ok && !start && !end:
		return Error("ERR TSDB: unknown ALIGN parameter")
	case r.Funcs == nil:
		return Error("ERR TSDB: ALIGN parameter can only be used with AGGREGATION")
	case start && is(w.at(0), "-"):
		return Error("ERR TSDB: start alignment can only be used with explicit start timestamp")
	case end && is(w.at(1), "+"):
		return Error("ERR TSDB: end alignment can only be used with explicit end timestamp")
	case start:
		r.Buckets.Align = r.From
	case end:
		r.Buckets.Align = r.To
	default:
		r.Buckets.Align = t
	}
	return nil
}

func (r *seriesRange) parseValueFilter(w queryWords) error {
	at := w.find("filter_by_value")
	if at < 0 {
		return nil
	}
	if at+2 >= len(w.args) {
		return Error("ERR TSDB: FILTER_BY_VALUE one or more arguments are missing")
	}
	if r.ValueMin, r.ByValue = datatype.ParseFloat(w.at(at + 1)); !r.ByValue {
		return Error("ERR TSDB: Couldn't parse MIN")
	}
	if r.ValueMax, r.ByValue = datatype.ParseFloat(w.at(at + 2)); !r.ByValue {
		return Error("ERR TSDB: Couldn't parse MAX")
	}
	return nil
}

func (r *seriesRange) parseTimeFilter(w queryWords) error {
	at := w.find("filter_by_ts")
	if at < 0 {
		return nil
	}
	for t, ok := w.timestampAt(at + 1); ok; t, ok = w.timestampAt(at + 1 + len(r.Times)) {
		r.Times = append(r.Times, t)
	}
	if slices.Sort(r.Times); r.Times == nil {
		return Error("ERR TSDB: FILTER_BY_TS one or more arguments are missing")
	}
	return nil
}
