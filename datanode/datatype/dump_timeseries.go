package datatype

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// As in Redis, an RDB file has a series' compaction rules, and a DUMP payload doesn't. The payload of a lost write is
// the exception: see Space.DumpRules.

const (
	// restoreSamplesMax bounds the time of one RESTORE, since a byte of a payload can stand for 350 samples.
	restoreSamplesMax = 1 << 27
	// A series with more than splitSamplesAbove samples is imported in pieces of about splitSamples.
	splitSamplesAbove = 1 << 20
	splitSamples      = 1 << 15
	// yieldBatches is the number of batches of samples after which other clients may run.
	yieldBatches = 128
)

const errRuleAcrossSlots = timeseries.Error("the series has a compaction rule for a key in another slot, and the namespace now has several shards")

var errDumpSamples = fmt.Errorf("%w: a restored time series may have at most %d samples", store.ErrTooLarge, restoreSamplesMax)

// yielding lets other clients run during a long pass over samples.
func yielding(tx *store.Tx, samples iter.Seq[[]chunk.Sample]) iter.Seq[[]chunk.Sample] {
	return func(yield func([]chunk.Sample) bool) {
		n := 0
		samples(func(batch []chunk.Sample) bool {
			store.WorkBudget(tx).Spend(work.Compute(16 * len(batch))) // A decoded sample has 16 bytes.
			if n++; n%yieldBatches == 0 {
				store.Yield(tx)
			}
			return yield(batch)
		})
	}
}

// writeTimeSeries returns the dump operation, or the export operation. An export keeps stale links, which Redis ignores too.
func writeTimeSeries(export bool) func(*dumpWriter, Space, []byte) {
	return func(w *dumpWriter, s Space, key []byte) {
		var ts timeseries.Series
		ts.Open(s.Tx, s.DB, key)
		h := rdbformat.Header{Options: ts.Options, Labels: ts.Labels()}
		if export || s.DumpRules {
			h.Key, h.Links = key, ts.Links()
		}
		if export {
			w.parts = true // Redis' chunks may be 16 times as large as the rows.
		}
		s.Tx.ChargeBuffer(2 * int(ts.ChunkBytes))
		w.b = append(w.b, rdb.TypeModule)
		rdbformat.Write(h, yielding(s.Tx, ts.Range(0, math.MaxInt64, false)), func(part []byte) bool {
			w.b = append(w.b, part...)
			return w.more(len(w.b))
		})
	}
}

// seriesDump is a validated dump of a time series.
type seriesDump struct {
	*rdbformat.Reader
	timeseries.Size
	first int64 // The time of the first sample, if there is one.
}

// validateTimeSeries reads a whole dump. The errors are ErrDump, store.ErrTooLarge and a timeseries.Error.
func (d *Dump) validateTimeSeries(key []byte) (v seriesDump, err error) {
	if v.Reader, err = rdbformat.Open(d.body, d.newReader().memory.grow); err == nil {
		if d.ignoreRules {
			v.Links = timeseries.Links{}
		}
		v.ChunkBytes = rdbformat.ValidChunkBytes(v.ChunkBytes)
		err = v.measure(d, int64(len(key)))
	}
	if errors.Is(err, rdbformat.ErrMalformed) {
		err = ErrDump
	}
	return v, err
}

func (v *seriesDump) measure(d *Dump, keyBytes int64) error {
	if len(v.Source) > NameMax || slices.ContainsFunc(v.Rules, func(r timeseries.Rule) bool { return len(r.Destination) > NameMax }) {
		return ErrLongName
	}
	samples := v.Samples
	if d.memory != nil {
		samples = yielding(d.memory.tx, samples)
	}
	v.Size, v.Count = timeseries.SizeOf(v.Labels, v.Links), 0
	for batch := range samples {
		if v.Count == 0 {
			v.first = batch[0].Time
		}
		v.Count += int64(len(batch))
		switch v.Add(batch); {
		case d.split:
		case v.Count > restoreSamplesMax:
			return errDumpSamples
		case v.Bytes > store.MaxTxBytes || v.Bytes+v.Chunks*keyBytes > store.MaxSpillBytes:
			return errDumpTooLarge
		}
	}
	return v.Err
}

func (d *Dump) timeSeriesStoredBytes() int64 {
	if v, err := d.validateTimeSeries(nil); err == nil {
		return v.Bytes
	}
	return 0
}

func (v *seriesDump) appendAndSave(tx *store.Tx, ts *timeseries.Series) {
	for batch := range yielding(tx, v.Samples) {
		ts.Append(batch...)
	}
	ts.Save()
}

func (s Space) prepareTimeSeriesRestore(key []byte, d *Dump, expireMS int64) (write func(), err error) {
	d.ignoreRules = d.ignoreRules && !s.DumpRules
	v, err := d.validateTimeSeries(key)
	if err == nil && s.DumpRules && !s.AllSlots && v.CrossesSlots(key) {
		err = errRuleAcrossSlots
	}
	return func() {
		var ts timeseries.Series
		s.CreateTimeSeries(&ts, key, v.Options)
		ts.ExpireMS = expireMS
		ts.SetLabels(v.Labels)
		ts.SetLinks(v.Links)
		v.appendAndSave(s.Tx, &ts)
	}, err
}

// AppendSamples adds the samples of a dump to the end of the time series at key, whose rules and IGNORE option don't see
// them. The errors are those of Restore, and ErrWrongType.
func (s Space) AppendSamples(key []byte, d Dump) error {
	var ts timeseries.Series
	if exists, err := s.OpenTimeSeries(&ts, key); !exists {
		return cmp.Or[error](err, timeseries.Error("the key does not exist"))
	}
	if d.ChargeTo(s.Tx); d.kind != keytype.TimeSeries {
		return ErrDump
	}
	v, err := d.validateTimeSeries(key)
	if last, ok := ts.Last(); err == nil && ok && v.Count > 0 && v.first <= last.Time {
		err = rdbformat.ErrTimestamps
	}
	if err == nil {
		v.appendAndSave(s.Tx, &ts)
		s.Notify("restore", key)
	}
	return err
}

func (d *Dump) isTimeSeriesLarge() bool {
	r, err := rdbformat.Open(d.body, nil)
	return d.isBodyLarge() || err == nil && r.Count > splitSamplesAbove
}

// splitTimeSeries sends the series without samples, and then these by RESTORE APPEND. TS.MADD would pass them to the
// rules a second time, and no command could add the rules afterwards with their open buckets.
func (s *splitter) splitTimeSeries() error {
	v, err := s.dump.validateTimeSeries(s.key)
	if err != nil {
		return err
	}
	var piece []chunk.Sample
	if err := s.head(rdb.TypeModule, rdbformat.Append(nil, v.Header, slices.Chunk(piece, 1))); err != nil {
		return err
	}
	for batch := range v.Samples {
		if piece = append(piece, batch...); len(piece) < splitSamples && int64(len(piece)) < v.Count {
			continue
		}
		payload := rdbformat.Append([]byte{rdb.TypeModule}, rdbformat.Header{Options: timeseries.DefaultOptions()}, slices.Chunk(piece, len(piece)))
		if err := s.send("RESTORE", []byte("0"), appendFooter(payload, 0), []byte("APPEND")); err != nil {
			return err
		}
		piece, v.Count = piece[:0], v.Count-int64(len(piece))
	}
	return nil
}

func (p *preview) addTimeSeries(d *Dump) error {
	r, err := rdbformat.Open(d.body, nil)
	if err != nil {
		return ErrDump
	}
	p.text = fmt.Appendf(nil, "{samples: %d, last timestamp: %d, last value: %v}", r.Count, r.Last.Time, r.Last.Value)
	return nil
}
