package browse

import (
	"math"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	seriesSteps      = 300       // The number of intervals into which a series is divided.
	seriesSamplesMax = 1_500_000 // The samples that are read for one overview, during which the key is locked.
)

// readSeries returns the overview of an existing time series.
func (r *Reader) readSeries(key []byte) *adminapi.Series {
	var ts timeseries.Series
	ts.Open(r.Space.Tx, r.Space.DB, key)
	out := new(adminapi.Series)
	if r.Rules.AllowsCommand(acl.Lookup("ts.info")) {
		out.RetentionMs = ts.RetentionMS
		for _, l := range ts.Labels() {
			out.Labels = append(out.Labels, adminapi.Entry{Name: Name(l.Name), Value: value(l.Value, itemBytesMax)})
		}
	}
	first, _ := ts.First()
	last, _ := ts.Last()
	out.FirstMs, out.LastMs, out.StepMs = first.Time, last.Time, (last.Time-first.Time)/seriesSteps+1
	limit := seriesSamplesMax
	if ts.Len() > seriesSamplesMax {
		limit /= seriesSteps
	}
	for i := range (last.Time-first.Time)/out.StepMs + 1 {
		from := first.Time + i*out.StepMs
		if p := summarize(out, &ts, from, from+min(out.StepMs-1, last.Time-from), limit); p.Samples > 0 {
			p.Mean = max(p.Min, min(p.Mean, p.Max)) // Rounding may have moved it outside.
			out.Points = append(out.Points, p)
		}
	}
	return out
}

// summarize returns the point for up to limit samples in [from, to], and records in out what it leaves out.
func summarize(out *adminapi.Series, ts *timeseries.Series, from, to int64, limit int) (p adminapi.SeriesPoint) {
	for batch := range ts.Range(from, to, false) {
		for _, x := range batch {
			switch limit--; {
			case limit < 0:
				out.Partial = true
				return p
			case math.IsNaN(x.Value) || math.IsInf(x.Value, 0):
				out.NotFinite++
			case p.Samples == 0:
				p = adminapi.SeriesPoint{TimeMs: x.Time, Samples: 1, Min: x.Value, Mean: x.Value, Max: x.Value}
			default:
				p.Samples++
				share := 1 / float64(p.Samples) // A sum could overflow.
				p.Min, p.Mean, p.Max = min(p.Min, x.Value), p.Mean+(x.Value*share-p.Mean*share), max(p.Max, x.Value)
			}
		}
	}
	return p
}
