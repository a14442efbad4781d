package exporter

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/internal/verify"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

const differencesShown = 20

// Comparison is the result of comparing the namespace with the target.
type Comparison struct {
	Keys, Different int64
	// LeftOut counts the keys that differ only in what the target can't hold.
	LeftOut int64
	// First describes the first differences.
	First []string

	missing int64 // The differences in which the target lacks the key.
}

func (c *Comparison) addDifference(subject, what string) {
	c.Different++
	if len(c.First) < differencesShown {
		c.First = append(c.First, subject+": "+what)
	}
}

// verifier is the verify.Database of an export.
type verifier struct {
	*target
	export     *Export
	result     *Comparison
	source     *sourceDB
	unfinished bool // The export is still following, so the target lags, and may have no compaction rules.
}

// compareKeys compares all keys of both sides. The target must be connected.
func (e *Export) compareKeys(ctx context.Context, unfinished bool) error {
	t := e.target
	source, err := t.readSource(ctx)
	e.beginStep("comparing", source.keys)
	result := &Comparison{}
	for db := 0; db < databasesMax && err == nil; db++ {
		err = t.withDatabase(ctx, source, db, func(d *sourceDB) error {
			v := verifier{target: t, export: e, result: result, source: d, unfinished: unfinished}
			return v.compareDatabase(ctx)
		})
	}
	if err == nil {
		e.result.Comparison = result
	}
	return err
}

// targetDB returns the target's number of the database.
func (v *verifier) targetDB() int { return v.server.routes[v.source.db] }

func (v *verifier) compareDatabase(ctx context.Context) error {
	if v.targetDB() == nowhere {
		return v.source.scan(ctx, func(keys []string) error {
			v.count(int64(len(keys)))
			v.result.LeftOut += int64(len(keys))
			return nil
		})
	}
	run := verify.Comparison{Database: v, AtRest: !v.unfinished, SourceEmpty: len(v.source.shards) == 0, Count: v.count, Report: v.report}
	return run.Run(ctx)
}

func (v *verifier) count(keys int64) { v.result.Keys = v.export.stepKeys.Add(keys) }

func (v *verifier) report(key string, d verify.Difference) {
	if d.Kind == verify.KeyMissing {
		v.result.missing++
	}
	v.result.addDifference(fmt.Sprintf("%.200q in database %d", key, v.source.db), string(d.Kind))
}

func (v *verifier) ScanSource(ctx context.Context, visit func(keys []string) error) error {
	return v.source.scan(ctx, visit)
}

func (v *verifier) ScanCopy(ctx context.Context, visit func(keys []string) error) error {
	return v.scanKeys(ctx, v.targetDB(), func(_ *node, keys []string) error { return visit(keys) })
}

func (v *verifier) AbsentFromSource(ctx context.Context, keys []string) ([]string, error) {
	return v.source.absent(ctx, keys)
}

func (v *verifier) CompareKeys(ctx context.Context, keys []string) (verify.Findings, error) {
	all := verify.Findings{Differences: map[string]verify.Difference{}}
	for _, shard := range v.source.shards {
		byNode := map[*node][]string{}
		for _, key := range shard.OwnKeys(keys) {
			n := v.nodeOf(key)
			byNode[n] = append(byNode[n], key)
		}
		for n, keys := range byNode {
			if err := n.selectDB(ctx, v.targetDB()); err != nil {
				return all, err
			}
			found, err := v.source.comparer.Compare(ctx, shard.conn, n.conn, keys)
			if err == nil && len(found) > 0 {
				err = v.dropExpected(ctx, n, found)
			}
			if err != nil {
				return all, err
			}
			for key, mismatch := range found {
				all.Differences[key] = verify.Difference{Kind: verify.Kind(mismatch)}
			}
		}
	}
	return all, nil
}

// dropExpected removes the differences that the export's report accounts for, and those that only come from a bitmap's type.
func (v *verifier) dropExpected(ctx context.Context, n *node, found map[string]importer.Mismatch) (failure error) {
	err := v.source.plan(ctx, slices.Collect(maps.Keys(found)), func(w *write) {
		equal := false
		switch mismatch := found[w.key]; {
		case w.entry.explains(mismatch):
			v.result.LeftOut++
			equal = true
		case w.value == nil:
		case mismatch == importer.OptionsDiffer:
			equal = w.value.linked && v.unfinished
		case mismatch == importer.ValuesDiffer && w.value.kind == keytype.String && v.server.kvrocks && failure == nil:
			equal, failure = v.hasEqualBitmap(ctx, n, w)
		}
		if equal {
			delete(found, w.key)
		}
	})
	if err := cmp.Or(err, failure); err != nil || !n.hasLedger {
		return err
	}
	for key, mismatch := range found { // Only the ledger knows the values that the target has refused.
		text, err := n.text(ctx, "HGET", n.ledgerKey, dbKey{v.source.db, key}.ledgerField())
		if err != nil {
			return err
		}
		var recorded entry
		if json.Unmarshal([]byte(text), &recorded) == nil && recorded.explains(mismatch) {
			v.result.LeftOut++
			delete(found, key)
		}
	}
	return nil
}

func (e entry) explains(mismatch importer.Mismatch) bool {
	switch mismatch {
	case importer.KeyMissing:
		return e.Omitted != ""
	case importer.FieldExpiriesDiffer:
		return slices.Contains(e.Lost, lostFieldExpiries)
	case importer.OptionsDiffer:
		return slices.Contains(e.Lost, lostIgnore)
	}
	return false
}
