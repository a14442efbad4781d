package timeseries

import (
	"testing"

	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/feature"
)

// An imported rule has its open bucket's state, but neither the expired samples nor, for these functions, their number.
// It stores no summary before the cluster's format allows one.
func TestLateSampleAfterAnImport(t *testing.T) {
	for f, want := range map[aggregate.Func]float64{aggregate.Sum: 502, aggregate.Max: 500, aggregate.First: 500, aggregate.Last: 1} {
		for _, format := range []uint64{feature.SeriesRuleSummary.Format() - 1, feature.SeriesRuleSummary.Format()} {
			st := storetest.Open(t)
			update(t, st, "d", func(s *Series) { s.SetLinks(Links{Source: []byte("k")}) })
			update(t, st, "k", func(s *Series) {
				rule := Rule{Destination: []byte("d"), Func: f, Buckets: aggregate.Buckets{Duration: 1000}, State: aggregate.State{Count: 1, Value: 500}}
				s.SetLinks(Links{Rules: []Rule{rule}})
				s.RetentionMS = 20
				s.Append(chunk.Sample{Time: 490, Value: 1}, chunk.Sample{Time: 500, Value: 1})
			})
			update(t, st, "k", func(s *Series) {
				s.TrackExpired(format)
				if _, err := s.Add(chunk.Sample{Time: 485, Value: 2}, NoPolicy); err != nil {
					t.Error(f, err)
				}
			})
			update(t, st, "k", func(s *Series) {
				got, _ := s.OpenBucket([]byte("d"))
				if got.Value != want || s.rules[0].expired.tracked != (format == feature.SeriesRuleSummary.Format()) {
					t.Errorf("%v in format %d: got %v, want %v; the summary is %+v", f, format, got.Value, want, s.rules[0].expired)
				}
			})
		}
	}
}
