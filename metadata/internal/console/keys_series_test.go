package console

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestSeriesChart(t *testing.T) {
	type points = []adminapi.SeriesPoint
	const start, huge = 1767323045000, math.MaxFloat64
	for _, c := range []struct {
		points points
		want   seriesChart // Values has each readout once.
	}{
		{points{{TimeMs: 7, Samples: 1, Min: 1234567, Mean: 1234567, Max: 1234567}}, seriesChart{
			Line: "M300.0 50.0 h0", Band: "M300.0 50.0 300.0 50.0 Z", Top: "1234567", Bottom: "1234567", Latest: "1234567", From: "7", To: "7", Values: "1234567",
		}},
		{points{{TimeMs: start, Samples: 2, Min: -5, Mean: -2.5}, {TimeMs: start + 1000, Samples: 1, Min: 5, Mean: 5, Max: 5}}, seriesChart{
			Line: "M0.0 75.0 600.0 0.0 h0", Band: "M600.0 0.0 0.0 100.0 0.0 50.0 600.0 0.0 Z", Top: "5", Bottom: "-5", Latest: "5",
			From: "2026-01-02 03:04:05 UTC", To: "2026-01-02 03:04:06 UTC", Values: "-2.5|5", Merged: true,
		}},
		{points{{Samples: 2, Min: -huge, Max: huge}, {TimeMs: math.MaxInt64, Samples: 1}}, seriesChart{
			Line: "M0.0 50.0 600.0 50.0 h0", Band: "M600.0 50.0 0.0 100.0 0.0 0.0 600.0 50.0 Z", Top: "1.79769e+308", Bottom: "-1.79769e+308", Latest: "0",
			From: "0", To: "9223372036854775807", Values: "0", Merged: true,
		}},
	} {
		var p keyPage
		p.Series = &adminapi.Series{FirstMs: c.points[0].TimeMs, LastMs: c.points[len(c.points)-1].TimeMs, Points: c.points}
		got := *p.Chart()
		got.Values, got.Times = strings.Join(slices.Compact(strings.Split(got.Values, "|")), "|"), ""
		if got != c.want {
			t.Errorf("got  %+v\nwant %+v", got, c.want)
		}
	}
}
