package exporter

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

const (
	differencesShown = 20
	// While the namespace takes writes, a key counts as different only if it still differs in each of some rechecks.
	rechecks     = 3
	recheckEvery = time.Second
	suspectsMax  = 100_000 // The most keys that wait for a recheck.
)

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

// verifier compares one database.
type verifier struct {
	*target
	export     *Export
	result     *Comparison
	source     *sourceDB
	unfinished bool // The export is still following, so the target lags, and may have no compaction rules.
	suspects   map[string]importer.Mismatch
}

// compareKeys compares all keys of both sides. The target must be connected.
func (e *Export) compareKeys(ctx context.Context, unfinished bool) error {
	t := e.target
	source, err := t.readSource(ctx)
	e.beginStep("comparing", source.keys)
	result := &Comparison{}
	for db := 0; db < databasesMax && err == nil; db++ {
		err = t.withDatabase(ctx, source, db, func(d *sourceDB) error {
			v := verifier{target: t, export: e, result: result, source: d, unfinished: unfinished, suspects: map[string]importer.Mismatch{}}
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
	err := v.source.scan(ctx, func(keys []string) error {
		v.result.Keys = v.export.stepKeys.Add(int64(len(keys)))
		return v.comparePage(ctx, keys)
	})
	if err == nil && v.targetDB() != nowhere {
		err = v.scanKeys(ctx, v.targetDB(), func(_ *node, keys []string) error { return v.findExtraKeys(ctx, keys) })
	}
	if err != nil {
		return err
	}
	return v.settleSuspects(ctx)
}

// findExtraKeys compares those of the target's keys that the source lacks. The others have been compared already.
func (v *verifier) findExtraKeys(ctx context.Context, keys []string) error {
	if len(v.source.shards) == 0 {
		for _, key := range keys {
			v.report(key, importer.KeyExtra)
		}
		return nil
	}
	absent, err := v.source.absent(ctx, keys)
	if err != nil {
		return err
	}
	return v.comparePage(ctx, absent)
}

func (v *verifier) comparePage(ctx context.Context, keys []string) error {
	if v.targetDB() == nowhere {
		v.result.LeftOut += int64(len(keys))
		return nil
	}
	if err := v.findSuspects(ctx, keys); err != nil || len(v.suspects) < suspectsMax {
		return err
	}
	return v.settleSuspects(ctx)
}

func (v *verifier) findSuspects(ctx context.Context, keys []string) error {
	for _, shard := range v.source.shards {
		byNode := map[*node][]string{}
		for _, key := range shard.OwnKeys(keys) {
			n := v.nodeOf(key)
			byNode[n] = append(byNode[n], key)
		}
		for n, keys := range byNode {
			if err := n.selectDB(ctx, v.targetDB()); err != nil {
				return err
			}
			found, err := v.source.comparer.Compare(ctx, shard.conn, n.conn, keys)
			if err == nil && len(found) > 0 {
				err = v.dropExpected(ctx, n, found)
			}
			if err != nil {
				return err
			}
			maps.Copy(v.suspects, found)
		}
	}
	return nil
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

// settleSuspects reports the keys that keep differing. Even without writes, a key may expire between the reads of the two sides.
func (v *verifier) settleSuspects(ctx context.Context) error {
	tries := 1
	if v.unfinished {
		tries = rechecks
	}
	for ; tries > 0 && len(v.suspects) > 0; tries-- {
		if err := scan.Wait(ctx, recheckEvery); err != nil {
			return err
		}
		keys := slices.Collect(maps.Keys(v.suspects))
		clear(v.suspects)
		for page := range slices.Chunk(keys, pageKeys) {
			if err := v.findSuspects(ctx, page); err != nil {
				return err
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(v.suspects)) {
		v.report(key, v.suspects[key])
	}
	clear(v.suspects)
	return nil
}

func (v *verifier) report(key string, mismatch importer.Mismatch) {
	if mismatch == importer.KeyMissing {
		v.result.missing++
	}
	v.result.addDifference(fmt.Sprintf("%.200q in database %d", key, v.source.db), string(mismatch))
}
