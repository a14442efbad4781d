package exporter

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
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
	db         int
	source     sourceStatus
	unfinished bool // The export is still following, so the target lags, and has no compaction rules.
	shards     []sourceShard
	comparer   *importer.KeyComparer
	suspects   map[string]importer.Mismatch
}

type sourceShard struct {
	importer.Shard
	conn *importer.Conn
}

// compareKeys compares all keys of both sides. The target must be connected.
func (e *Export) compareKeys(ctx context.Context, t *target, unfinished bool) error {
	source, err := t.readSource(ctx)
	e.beginStep("comparing", source.keys)
	result := &Comparison{}
	for db := 0; db < databasesMax && err == nil; db++ {
		v := verifier{target: t, export: e, result: result, db: db, source: source, unfinished: unfinished}
		err = v.compareDatabase(ctx)
	}
	if err == nil {
		e.result.Comparison = result
	}
	return err
}

func (v *verifier) compareDatabase(ctx context.Context) error {
	v.comparer = importer.NewKeyComparer(v.server.kvrocks)
	v.suspects = map[string]importer.Mismatch{}
	defer func() {
		for _, shard := range v.shards {
			_ = shard.conn.Close()
		}
	}()
	if err := v.connectShards(ctx); err != nil {
		return err
	}
	for _, shard := range v.shards {
		err := scanSource(ctx, shard.conn, func(keys []string) error {
			v.result.Keys = v.export.stepKeys.Add(int64(len(keys)))
			return v.comparePage(ctx, keys)
		})
		if err != nil {
			return err
		}
	}
	for i := 0; i < len(v.nodes) && v.db < v.server.databases; i++ {
		if err := v.nodes[i].scanKeys(ctx, v.db, func(keys []string) error { return v.findExtraKeys(ctx, keys) }); err != nil {
			return err
		}
	}
	return v.settleSuspects(ctx)
}

// connectShards skips an empty database, which a namespace that ignores SELECT would answer for with the keys of database 0.
func (v *verifier) connectShards(ctx context.Context) error {
	if v.db > 0 && !v.source.hasKeys[v.db] {
		return nil
	}
	shards, err := v.listShards(ctx)
	for i := 0; i < len(shards) && err == nil; i++ {
		var conn *importer.Conn
		if conn, err = shards[i].Dial(ctx); err == nil {
			v.shards = append(v.shards, sourceShard{shards[i], conn})
			err = selectSourceDB(ctx, conn, v.db)
		}
	}
	return err
}

// findExtraKeys compares those of the target's keys that the source lacks. The others have been compared already.
func (v *verifier) findExtraKeys(ctx context.Context, keys []string) error {
	if len(v.shards) == 0 {
		for _, key := range keys {
			v.report(key, importer.KeyExtra)
		}
	}
	for _, shard := range v.shards {
		absent, err := v.comparer.Absent(ctx, shard.conn, shard.OwnKeys(keys))
		if err == nil {
			err = v.comparePage(ctx, absent)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (v *verifier) comparePage(ctx context.Context, keys []string) error {
	if v.db >= v.server.databases {
		v.result.LeftOut += int64(len(keys))
		return nil
	}
	if err := v.findSuspects(ctx, keys); err != nil || len(v.suspects) < suspectsMax {
		return err
	}
	return v.settleSuspects(ctx)
}

func (v *verifier) findSuspects(ctx context.Context, keys []string) error {
	for _, shard := range v.shards {
		byNode := map[*node][]string{}
		for _, key := range shard.OwnKeys(keys) {
			n := v.nodeOf(key)
			byNode[n] = append(byNode[n], key)
		}
		for n, keys := range byNode {
			if err := n.selectDB(ctx, v.db); err != nil {
				return err
			}
			found, err := v.comparer.Compare(ctx, shard.conn, n.conn, keys)
			if err == nil && len(found) > 0 {
				err = v.dropExpected(ctx, shard.conn, n, found)
			}
			if err != nil {
				return err
			}
			maps.Copy(v.suspects, found)
		}
	}
	return nil
}

// dropExpected removes the differences that the export's report accounts for.
func (v *verifier) dropExpected(ctx context.Context, source *importer.Conn, n *node, found map[string]importer.Mismatch) error {
	reader := v.server.planningReader(source, v.db, func(w *write) {
		if w.entry.explains(found[w.key]) {
			v.result.LeftOut++
			delete(found, w.key)
		} else if found[w.key] == importer.OptionsDiffer && w.value != nil && w.value.linked && v.unfinished {
			delete(found, w.key)
		}
	})
	if err := reader.CopyKeys(ctx, slices.Collect(maps.Keys(found))); err != nil || !n.hasLedger {
		return err
	}
	for key, mismatch := range found { // Only the ledger knows the values that the target has refused.
		text, err := n.text(ctx, "HGET", n.ledgerKey, dbKey{v.db, key}.ledgerField())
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
	v.result.addDifference(fmt.Sprintf("%.200q in database %d", key, v.db), string(mismatch))
}
