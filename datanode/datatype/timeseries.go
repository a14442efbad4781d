package datatype

import (
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

func timeSeriesOperations() operations {
	return operations{
		check: checkSeries, encoding: moduleEncoding, items: seriesItems, browse: Space.browseSeries,
		copy: Space.copyRows, copyPadding: seriesCopyPadding, relink: Space.relinkSeries,
		dump: writeTimeSeries(false), export: writeTimeSeries(true),
		restore: restoreModule(Space.prepareTimeSeriesRestore), size: (*Dump).timeSeriesStoredBytes,
		needsSplit: (*Dump).isTimeSeriesLarge, split: (*splitter).splitTimeSeries, preview: (*preview).addTimeSeries,
	}
}

// OpenTimeSeries opens the series at key into ts, and reports whether there is one. The error is ErrWrongType.
func (s *Space) OpenTimeSeries(ts *timeseries.Series, key []byte) (bool, error) {
	var row store.Row
	ok := s.Tx.Read(s.DB, key, &row)
	if s.countLookup(key, ok); !ok {
		return false, nil
	}
	if row.Type != keytype.TimeSeries {
		return false, ErrWrongType
	}
	ts.Load(s.Tx, s.DB, key, &row)
	return true, nil
}

// CreateTimeSeries makes ts an empty series at key, and records the events of a new key. The caller must save it.
func (s *Space) CreateTimeSeries(ts *timeseries.Series, key []byte, o timeseries.Options) {
	s.notifyBeforeWrite(s.DB, key, false)
	ts.Create(s.Tx, s.DB, key, o)
}

func checkSeries(row store.Row) error { return timeseries.CheckRow(&row) }

func seriesItems(row store.Row) int64 {
	samples, _ := timeseries.Counts(&row)
	return samples
}

// seriesCopyPadding counts the new name once for each key that will name a renamed series.
func seriesCopyPadding(row store.Row, to []byte) int64 {
	_, links := timeseries.Counts(&row)
	const overhead = 16 // The length of the name, a tag, and counters that become longer.
	return links * int64(len(to)+overhead)
}

// TagGrowth returns an upper bound on the bytes by which the tags of row grow if it is copied to another key.
func TagGrowth(row *store.Row, from, to []byte) int64 {
	if row.Type != keytype.TimeSeries {
		return 0
	}
	return min(int64(row.Groups)/store.TagSize(from), timeseries.LabelsMax+2) * int64(max(0, len(to)-len(from)))
}

// StoredBytesAt is like StoredBytes, but includes the copies of the key in the index of labels.
func (d *Dump) StoredBytesAt(key []byte) int64 {
	if d.Type() != keytype.TimeSeries {
		return d.StoredBytes()
	}
	if v, err := d.validateTimeSeries(nil); err == nil {
		return v.Bytes + v.Tags*int64(len(key))
	}
	return 0
}

// relinkSeries decides what becomes of a series' rules. As in Redis, a copy has none, and they follow a renamed key. A
// key that is moved or restored keeps its half of each rule, which is in force whenever the other key is there too.
func (s Space) relinkSeries(from, to []byte, row store.Row, reason copyReason) store.Row {
	var ts timeseries.Series
	ts.Load(s.Tx, s.DB, to, &row)
	switch {
	case reason == forCopy:
		ts.UnlinkCopy(from)
	case reason == forRename:
		ts.RelinkRenamed(from)
	case reason == forRestore && !s.AllSlots:
		ts.SetLinks(ts.Links().InSlotOf(to))
	}
	return ts.Finish()
}

// HasCrossSlotRule reports whether key is a series with a rule for an existing key in another slot. It takes no locks.
func (s Space) HasCrossSlotRule(key []byte) bool {
	var ts timeseries.Series
	return ts.Open(s.Tx, s.DB, key) && ts.Links().Filter(s.Exists).CrossesSlots(key)
}

// browseSeries uses a timestamp in decimal as the position.
func (s Space) browseSeries(key, after []byte, visit func(Item) bool) bool {
	last, valid := int64(-1), true
	if after != nil {
		last, valid = ParseInt(after)
	}
	var ts timeseries.Series
	if !valid || last == math.MaxInt64 || !ts.Open(s.Tx, s.DB, key) {
		return valid
	}
	for batch := range ts.Range(last+1, math.MaxInt64, false) {
		for _, x := range batch {
			if t := strconv.AppendInt(nil, x.Time, 10); !visit(pairItem(t, shortestScore(x.Value), t)) {
				return true
			}
		}
	}
	return true
}
