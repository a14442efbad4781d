package exporter

import (
	"context"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
)

// rule is a compaction rule. Rules are created at the end, because replacing either of a rule's keys would drop it.
type rule struct {
	Destination []byte `json:"destination"`
	Function    string `json:"function"`
	BucketMS    int64  `json:"bucket_ms"`
	AlignMS     int64  `json:"align_ms"`
}

func (r rule) command(key string) []string {
	return []string{"TS.CREATERULE", key, string(r.Destination), "AGGREGATION", r.Function, decimal(r.BucketMS), decimal(r.AlignMS)}
}

// createRules creates the rules that the ledgers hold, and returns those that the target refuses.
func (t *target) createRules(ctx context.Context) (report importer.Report, err error) {
	create := t.addRules
	if t.server.kvrocks {
		create = t.replaySeries
	}
	for _, n := range t.nodes {
		err := n.scanLedger(ctx, func(page []write) error {
			var sources []write
			for _, w := range page {
				var possible []rule
				for _, r := range w.entry.Rules {
					if t.nodeOf(string(r.Destination)) == n {
						possible = append(possible, r)
					} else {
						report = report.With(importer.LeftOut, "compaction rule between two slots", w.key)
					}
				}
				w.entry.Rules = possible
				if len(possible) > 0 {
					sources = append(sources, w)
				}
			}
			if len(sources) == 0 {
				return nil
			}
			return create(ctx, n, sources, func(key string, refusal importer.ReplyError) {
				report = report.With(importer.LeftOut, "compaction rule refused with "+string(refusal), key)
			})
		})
		if err != nil {
			return nil, err
		}
	}
	return report, nil
}

// addRules creates the rules of series that have their samples already.
func (t *target) addRules(ctx context.Context, n *node, sources []write, refused func(string, importer.ReplyError)) error {
	var commands []command
	for _, w := range sources {
		for _, r := range w.entry.Rules {
			commands = append(commands, command{t.server.routes[w.db], r.command(w.key)})
		}
	}
	replies, err := n.exchange(ctx, commands)
	for i, reply := range replies {
		// An interrupted run may have created the rule already.
		if refusal, ok := reply.(importer.ReplyError); ok && !strings.Contains(string(refusal), "already has a src rule") {
			refused(commands[i].args[1], refusal)
		}
	}
	return err
}

// replaySeries is addRules for Kvrocks. There, a rule that is added to a series with samples computes buckets from the last chunk alone,
// and overwrites closed buckets with them. So the series is created again, and gets its samples after its rules. That also restores
// the open buckets. The destinations then get their own samples back, which may be more.
func (t *target) replaySeries(ctx context.Context, n *node, sources []write, refused func(string, importer.ReplyError)) error {
	// After an interruption, no change in the feed would repair the keys, so the next run must copy all of them.
	if err := n.amendState(ctx, func(s *state) { s.checkpoint = "" }); err != nil {
		return err
	}
	status, err := t.readSource(ctx)
	if err != nil {
		return err
	}
	byDB := map[int][]write{}
	for _, w := range sources {
		byDB[w.db] = append(byDB[w.db], w)
	}
	for db, sources := range byDB {
		err := t.withDatabase(ctx, status, db, func(d *sourceDB) (err error) {
			for i := 0; i < len(sources) && err == nil; i++ {
				err = t.replayOne(ctx, n, d, sources[i], refused)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *target) replayOne(ctx context.Context, n *node, d *sourceDB, source write, refused func(string, importer.ReplyError)) error {
	keys := []string{source.key}
	for _, r := range source.entry.Rules {
		keys = append(keys, string(r.Destination))
	}
	series := map[string]*value{}
	err := d.plan(ctx, keys, func(w *write) {
		if w.value != nil && w.value.linked {
			series[w.key] = w.value.clone()
		}
	})
	if err != nil || series[source.key] == nil { // It has expired.
		return err
	}
	out := &sender{node: n, db: t.server.routes[source.db]}
	emit := func(args ...string) error { return out.add(ctx, args) }
	for key, v := range series {
		if err := recreateSeries(v, key, emit); err != nil {
			return err
		}
	}
	if err := out.flush(ctx); err != nil {
		return err
	}
	if err := t.addRules(ctx, n, []write{source}, refused); err != nil {
		return err
	}
	for _, key := range keys { // The source comes first.
		if v := series[key]; v != nil {
			if err := refillSeries(v, key, emit); err != nil {
				return err
			}
		}
	}
	return out.flush(ctx)
}

func recreateSeries(v *value, key string, emit emitFunc) error {
	series, err := rdbformat.Open(v.body, nil)
	if err != nil {
		return err
	}
	if err := emit("DEL", key); err != nil {
		return err
	}
	return emit(createSeries(key, series.Header)...)
}

// refillSeries replaces the samples of a series.
func refillSeries(v *value, key string, emit emitFunc) error {
	series, err := rdbformat.Open(v.body, nil)
	if err != nil {
		return err
	}
	if err := emit("TS.DEL", key, "-", "+"); err != nil {
		return err
	}
	if err := addSamples(series, key, emit); err != nil || v.expireMS == 0 {
		return err
	}
	return emit("PEXPIREAT", key, decimal(v.expireMS))
}

// sender sends commands that must all succeed, in batches.
type sender struct {
	node  *node
	db    int
	batch write
	bytes int
}

func (s *sender) add(ctx context.Context, args []string) error {
	s.bytes += s.batch.addCommand(s.db, args)
	if s.bytes < batchBytesMax {
		return nil
	}
	return s.flush(ctx)
}

func (s *sender) flush(ctx context.Context) error {
	commands := s.batch.commands
	s.batch.commands = nil
	s.bytes = 0
	if err := s.node.doAll(ctx, commands...); err != nil {
		return fmt.Errorf("restore a time series with its compaction rules: %w", err)
	}
	return nil
}
