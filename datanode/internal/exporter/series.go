package exporter

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
)

// The parts of a time series that a target may lose.
const (
	lostOpenBucket = "open bucket of a time series' compaction rule, which no command restores"
	lostIgnore     = "IGNORE of a time series, which Kvrocks lacks"
	lostTWA        = "compaction rule with TWA, which Kvrocks lacks"
)

// roundingError is the relative difference that the order of additions explains.
const roundingError = 1e-12

// samplesPerCommand bounds a TS.MADD, which repeats the key for each sample.
const samplesPerCommand = 256

// planSeries moves the rules from a dump to its ledger entry.
func (s *server) planSeries(w *write) {
	w.value.body = rdbformat.Rewrite(w.value.body, func(series *rdbformat.Reader) bool {
		for _, r := range series.Rules {
			s.planRule(&w.entry, series, r)
		}
		if s.kvrocks && ignoresSamples(series.Options) {
			w.entry.lose(lostIgnore)
		}
		w.value.linked = len(series.Rules) > 0 || series.Source != nil
		series.Links = timeseries.Links{}
		return w.value.linked
	})
}

func (s *server) planRule(e *entry, series *rdbformat.Reader, r timeseries.Rule) {
	denied := s.firstDenied("TS.CREATERULE")
	if s.kvrocks {
		denied = cmp.Or(denied, s.firstDenied("TS.DEL"))
	}
	switch {
	case denied != "":
		e.lose(deniedKind("compaction rule", denied))
		return
	case s.kvrocks && r.Func == aggregate.TWA:
		e.lose(lostTWA)
		return
	case s.kvrocks && !replayRestores(series, r), !s.kvrocks && r.Start != timeseries.NoBucket:
		e.lose(lostOpenBucket)
	}
	e.Rules = append(e.Rules, rule{slices.Clone(r.Destination), r.Func.String(), r.Duration, r.Align})
}

// replayRestores reports whether a rule's open bucket is the aggregate of the samples that the series has in it. It isn't if some of
// them have expired, or are older than the rule.
func replayRestores(series *rdbformat.Reader, r timeseries.Rule) bool {
	rebuilt := []timeseries.Rule{{Func: r.Func, Buckets: r.Buckets, Start: timeseries.NoBucket}}
	rdbformat.RebuildBuckets(rebuilt, series.Last.Time, series.Samples)
	if rebuilt[0].Start != r.Start || r.Start == timeseries.NoBucket {
		return rebuilt[0].Start == r.Start
	}
	want, got := r.State.Result(r.Func), rebuilt[0].State.Result(r.Func)
	return cmp.Compare(want, got) == 0 || math.Abs(want-got) <= roundingError*math.Abs(want)
}

func ignoresSamples(o timeseries.Options) bool { return o.IgnoreMS != 0 || o.IgnoreValue != 0 }

func floatText(f float64) string { return strconv.FormatFloat(f, 'g', -1, 64) }

func (s *server) buildSeries(v *value, key string, emit emitFunc) error {
	series, err := rdbformat.Open(v.body, nil)
	if err != nil {
		return err
	}
	if err := emit(createSeries(key, series.Header)...); err != nil {
		return err
	}
	if err := addSamples(series, key, emit); err != nil || s.kvrocks || !ignoresSamples(series.Options) {
		return err
	}
	// IGNORE is set last, since it could drop some of the samples.
	return emit("TS.ALTER", key, "IGNORE", decimal(series.IgnoreMS), floatText(series.IgnoreValue))
}

func addSamples(series *rdbformat.Reader, key string, emit emitFunc) error {
	for batch := range series.Samples {
		for samples := range slices.Chunk(batch, samplesPerCommand) {
			args := []string{"TS.MADD"}
			for _, sample := range samples {
				args = append(args, key, decimal(sample.Time), floatText(sample.Value))
			}
			if err := emit(args...); err != nil {
				return err
			}
		}
	}
	return series.Err
}

func createSeries(key string, h rdbformat.Header) []string {
	encoding := "COMPRESSED"
	if h.Uncompressed {
		encoding = "UNCOMPRESSED"
	}
	args := []string{"TS.CREATE", key, "RETENTION", decimal(h.RetentionMS), "ENCODING", encoding, "CHUNK_SIZE", decimal(h.ChunkBytes)}
	if h.Duplicates != timeseries.NoPolicy {
		args = append(args, "DUPLICATE_POLICY", strings.ToUpper(h.Duplicates.String()))
	}
	if len(h.Labels) > 0 {
		args = append(args, "LABELS")
	}
	for _, label := range h.Labels {
		args = append(args, string(label.Name), string(label.Value))
	}
	return args
}
