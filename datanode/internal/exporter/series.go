package exporter

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
)

// The parts of a time series that a target may lose.
const (
	lostOpenBucket = "open bucket of a time series' compaction rule, which no command restores"
	lostIgnore     = "IGNORE of a time series, which Kvrocks lacks"
)

// samplesPerCommand bounds a TS.MADD, which repeats the key for each sample.
const samplesPerCommand = 256

// rule is a compaction rule. Rules are created at the end, because replacing either of a rule's keys would drop it.
type rule struct {
	Destination []byte `json:"destination"`
	Function    string `json:"function"`
	BucketMS    int64  `json:"bucket_ms"`
	AlignMS     int64  `json:"align_ms"`
}

// planSeries moves the rules from a dump to its ledger entry.
func (s *server) planSeries(w *write) {
	w.value.body = rdbformat.Rewrite(w.value.body, func(series *rdbformat.Reader) bool {
		for _, r := range series.Rules {
			w.entry.Rules = append(w.entry.Rules, rule{slices.Clone(r.Destination), r.Func.String(), r.Duration, r.Align})
			if r.Start != timeseries.NoBucket {
				w.entry.Lost = []string{lostOpenBucket}
			}
		}
		if s.kvrocks && ignoresSamples(series.Options) {
			w.entry.Lost = append(w.entry.Lost, lostIgnore)
		}
		w.value.linked = len(series.Rules) > 0 || series.Source != nil
		series.Links = timeseries.Links{}
		return w.value.linked
	})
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
	if series.Err != nil || s.kvrocks || !ignoresSamples(series.Options) {
		return series.Err
	}
	// IGNORE is set last, since it could drop some of the samples.
	return emit("TS.ALTER", key, "IGNORE", decimal(series.IgnoreMS), floatText(series.IgnoreValue))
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

// createRules creates the rules that the ledgers hold, and returns those that the target refuses.
func (t *target) createRules(ctx context.Context) (report importer.Report, err error) {
	for _, n := range t.nodes {
		err := n.scanLedger(ctx, func(page []write) error {
			var commands []command
			for _, w := range page {
				for _, r := range w.entry.Rules {
					if t.nodeOf(string(r.Destination)) != n {
						report = report.With(importer.LeftOut, "compaction rule between two slots", w.key)
						continue
					}
					commands = append(commands, inDB(w.db, "TS.CREATERULE", w.key, string(r.Destination), "AGGREGATION", r.Function, decimal(r.BucketMS), decimal(r.AlignMS)))
				}
			}
			replies, err := n.exchange(ctx, commands)
			for i, reply := range replies {
				// An interrupted run may have created the rule already.
				if refusal, ok := reply.(importer.ReplyError); ok && !strings.Contains(string(refusal), "already has a src rule") {
					report = report.With(importer.LeftOut, "compaction rule refused with "+string(refusal), commands[i].args[1])
				}
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return report, nil
}
