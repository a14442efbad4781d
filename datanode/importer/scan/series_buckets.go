package scan

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/internal/seriesinfo"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
)

// destination holds the replies of TS.GET and TS.GET LATEST for a rule's destination. Each has at most one sample, and only the
// second shows the rule's open bucket.
type destination struct{ stored, latest []chunk.Sample }

// readDestinations returns the destinations of rules by their keys, as far as the source shows them. Kvrocks ignores LATEST,
// and RedisTimeSeries before 1.8 refuses it.
func (r *Reader) readDestinations(ctx context.Context, rules []timeseries.Rule) (found map[string]*destination, err error) {
	if r.kvrocks || r.canonical {
		return nil, nil
	}
	for found = map[string]*destination{}; len(rules) > 0 && err == nil; {
		var commands [][]string
		for size := 0; len(rules) > 0 && size < askBytes && len(commands) < batchKeys; rules = rules[1:] {
			key := string(rules[0].Destination)
			commands, size = append(commands, []string{"TS.GET", key}, []string{"TS.GET", key, "LATEST"}), size+len(key)
		}
		var previous []chunk.Sample
		err = Pipeline(ctx, r.Conn, commands, func(i int, reply any) error {
			last, _ := seriesinfo.AppendSamples(nil, []any{reply}) // An empty series gives no sample.
			if pair, ok := reply.([]any); ok && len(pair) == 2*len(last) && i%2 == 1 {
				found[commands[i][1]] = &destination{stored: previous, latest: last}
			}
			previous = last
			return nil
		})
	}
	return found, err
}

// correctBucket compares an open bucket that was rebuilt from the samples with d, which may be nil. They differ if the bucket has
// samples that have expired, or that are older than the rule. It returns the note for the report, which is empty if the bucket is now exact.
func (r *Reader) correctBucket(h *rdbformat.Header, rule *timeseries.Rule, d *destination) Left {
	rebuilt := Left{Type: "open bucket of a compaction rule", As: "the aggregate of all its samples"}
	inexact := Left{Type: "exact open bucket of a compaction rule, if samples in it have expired or are older than the rule", Estimated: true}
	expired := retainedFrom(h) > rule.Start
	switch {
	case r.surveying && h.RetentionMS > 0 && rule.Duration-1 > h.RetentionMS: // Samples may expire before the import ends.
		return inexact
	case rule.Start == timeseries.NoBucket:
		return Left{}
	case d == nil && expired:
		return inexact
	case d == nil:
		return rebuilt
	}
	open, current := !sameSamples(d.stored, d.latest), len(d.latest) > 0 && d.latest[0].Time == rule.Start
	switch {
	case open != current:
		return inexact
	case !open: // The rule has seen no sample yet.
		rule.Start, rule.State = timeseries.NoBucket, aggregate.State{}
	case !math.IsNaN(h.Last.Value) && rule.State.SetResult(rule.Func, d.latest[0].Value): // After a NaN, the bucket may be empty.
	case expired || resultDiffers(rule, d.latest[0].Value):
		return inexact
	case len(d.stored) == 0: // In its first bucket, the rule may have reached the same result with fewer samples.
		return rebuilt
	}
	return Left{}
}

// resultDiffers reports whether the open bucket's value differs from the source's by more than rounding.
func resultDiffers(rule *timeseries.Rule, source float64) bool {
	if rule.Func == aggregate.VarP || rule.Func == aggregate.VarS {
		source = max(source, 0) // Rounding can make Redis' variance negative.
	}
	return math.Abs(rule.State.Result(rule.Func)-source) > 1e-12*math.Abs(source)
}

// retainedFrom returns the earliest time that the retention allows.
func retainedFrom(h *rdbformat.Header) int64 { return h.Last.Time - cmp.Or(h.RetentionMS, h.Last.Time) }

// samplesChanged reports whether the source now has other samples from a time on.
func (r *Reader) samplesChanged(ctx context.Context, key string, from int64, samples iter.Seq[[]chunk.Sample]) (bool, error) {
	now, err := r.readSamples(ctx, key, from)
	if gone := errors.Is(err, errChanged); gone || importer.Refused(err) {
		return gone, nil
	}
	var before []chunk.Sample
	for batch := range samples {
		if i := slices.IndexFunc(batch, func(x chunk.Sample) bool { return x.Time >= from }); i >= 0 {
			before = append(before, batch[i:]...)
		}
	}
	return !sameSamples(before, now), err
}

func sameSamples(a, b []chunk.Sample) bool {
	return slices.EqualFunc(a, b, func(x, y chunk.Sample) bool { return x.Time == y.Time && cmp.Compare(x.Value, y.Value) == 0 })
}
