package family

import (
	"bytes"
	"fmt"
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

const (
	errNotSeries = Error("ERR TSDB: the key is not a TSDB key")
	// maddDecodedMax bounds the work of one TS.MADD to seconds. Each late sample makes each rule read its whole bucket again.
	maddDecodedMax = 1 << 29
	// seriesGrowthBytes is the allowance in the quota check for a new key row, and for what a sample adds through one rule.
	seriesGrowthBytes = 128
)

var errMAddWork = Error(fmt.Sprintf("LIMIT time series work: the command has read %d stored samples, so this sample was not added; send it again", maddDecodedMax))

// parseSampleValue accepts what Redis does: NaN, and finite numbers in the syntax of JSON.
func parseSampleValue(b []byte) (float64, bool) {
	isDigit := func(b []byte, i int) bool { return i < len(b) && b[i]-'0' <= 9 }
	unsigned := bytes.TrimPrefix(b, []byte("-"))
	if !isDigit(unsigned, 0) {
		const quietNaN = 0x7ff8 << 48 // That of C, which differs from Go's.
		return math.Float64frombits(quietNaN), is(unsigned, "nan") || is(b, "+nan")
	}
	for i, c := range unsigned {
		if c == '.' && !isDigit(unsigned, i+1) || c > '9' && c != 'e' && c != 'E' {
			return 0, false
		}
	}
	v, err := strconv.ParseFloat(string(b), 64)
	return v, err == nil && (unsigned[0] != '0' || !isDigit(unsigned, 1))
}

func (c *Ctx) parseSampleTime(b []byte) (int64, error) {
	switch t, ok := datatype.ParseInt(b); {
	case ok && t >= 0:
		return t, nil
	case ok:
		return 0, Error("ERR TSDB: invalid timestamp, must be a nonnegative integer")
	case string(b) == "*":
		return c.Tx.StartTime(), nil
	}
	return 0, Error("ERR TSDB: invalid timestamp")
}

// parseSample parses a timestamp and the value that follows it.
func (c *Ctx) parseSample(at int) (chunk.Sample, error) {
	v, ok := parseSampleValue(c.Args[at+1])
	if !ok {
		return chunk.Sample{}, Error("ERR TSDB: invalid value")
	}
	t, err := c.parseSampleTime(c.Args[at])
	return chunk.Sample{Time: t, Value: v}, err
}

func tsAddCommand(c *Ctx, w *dataCall) error {
	x, err := c.parseSample(2)
	if err != nil {
		return err
	}
	policy := timeseries.NoPolicy
	switch found, wrongType := w.OpenTimeSeries(&w.series, c.Args[1]); {
	case wrongType != nil:
		err = errNotSeries
	case !found:
		err = c.createSeries(w, 4)
	case len(c.Args) > 4:
		err = parsePolicy(c.seriesWords(4), "on_duplicate", &policy)
	}
	if err != nil {
		return err
	}
	return c.addSample(w, x, policy)
}

// addSample adds a sample to w.series, saves it and replies. It can't fail on a new series.
func (c *Ctx) addSample(w *dataCall, x chunk.Sample, p timeseries.Policy) error {
	w.series.TrackExpired(c.Format)
	t, err := w.series.Add(x, p)
	if err == nil {
		c.saveSeries(w)
		c.Out.Int(t)
	}
	return err
}

// tsIncrByCommand also implements TS.DECRBY.
func tsIncrByCommand(c *Ctx, w *dataCall) error {
	found, err := w.OpenTimeSeries(&w.series, c.Args[1])
	if err != nil {
		return errSeriesWrongType
	}
	amount, ok := datatype.ParseFloat(c.Args[2])
	if !ok {
		return Error("ERR TSDB: invalid increase/decrease value")
	}
	t, words := c.Tx.StartTime(), c.seriesWords(3)
	if at := words.find("timestamp"); at >= 0 {
		t, err = c.parseSampleTime(words.at(at + 1))
	}
	if err == nil && !found {
		err = c.createSeries(w, 3)
	}
	last, _ := w.series.Last()
	switch {
	case err != nil:
		return err
	case t < last.Time:
		return Error("TSDB: timestamp must be equal to or higher than the maximum existing timestamp")
	case math.IsNaN(last.Value):
		return Error("ERR TSDB: cannot increment/decrement NaN value")
	case c.Spec.Name == "ts.decrby":
		amount = -amount
	}
	return c.addSample(w, chunk.Sample{Time: t, Value: last.Value + amount}, timeseries.Last)
}

// tsMAddCommand gives each sample its own reply. Consecutive samples of one series share one write of its key row.
func tsMAddCommand(c *Ctx, w *dataCall) error {
	if len(c.Args)%3 != 1 {
		return c.seriesWords(1).arityError()
	}
	c.Out.Array(len(c.Args) / 3)
	var added [][]byte
	for i := 1; i < len(c.Args); {
		key, changed := c.Args[i], false
		for found := w.series.Open(c.Tx, c.DB, key); i < len(c.Args) && bytes.Equal(c.Args[i], key); i += 3 {
			x, err := c.parseSample(i + 1)
			switch {
			case err != nil:
			case !found:
				err = errNotSeries
			case w.series.Decoded > maddDecodedMax:
				err = errMAddWork
			default:
				w.series.TrackExpired(c.Format)
				x.Time, err = w.series.Add(x, timeseries.NoPolicy)
			}
			if err != nil {
				c.Fail(err)
				continue
			}
			c.Out.Int(x.Time)
			c.reportCompactions(w)
			if changed = true; w.Events != nil {
				added = append(added, key)
			}
		}
		if changed {
			w.series.Save()
		}
	}
	for _, key := range added { // In Redis, these follow the events of all destinations.
		w.Notify("ts.add", key)
	}
	return nil
}

// tsAddUnsent counts a new key row, or what the rules add. The sample itself takes less than its arguments count for.
func tsAddUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	rows := int64(1)
	if row, _ := tx.Get(tx.DB(db), args[1]); row.Type == keytype.TimeSeries {
		_, rows = timeseries.Counts(&row)
	}
	return 0, rows * seriesGrowthBytes
}

func tsMAddUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	for ; len(args) > 3; args = args[3:] {
		_, more := tsAddUnsent(tx, db, args)
		bytes += more
	}
	return 0, bytes
}
