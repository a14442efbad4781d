package store

import (
	"context"
	"encoding/binary"
	"fmt"
)

// Stage takes the rows of a namespace from another store, such as a save: see aside. It is for one goroutine. What was added and not adopted the sweeper
// deletes after stageGrace.
type Stage struct {
	ns       *Namespace
	revision uint64
	spaces   [Databases]*keyspace
	until    int64 // of the rows that say that they are staged; 0: one isn't written yet
	tx       Tx    // collects the rows
	commitTx Tx    // commits them; reused, so that its buffers are
}

// Stage begins a stage of a namespace. Versions is the highest one that the other store has handed out: this group's go on above it. The revision is that of
// the view by which the namespace is known.
func (s *Store) Stage(namespace, versions, revision uint64) *Stage {
	storeMax(&s.versions, versions)
	return &Stage{ns: s.Namespace(namespace), revision: revision}
}

// Add copies a row of a database, as Rows yields it. Rows are committed in steps, in their order.
func (g *Stage) Add(db int, row, value []byte) error {
	if db < 0 || db >= Databases {
		return fmt.Errorf("stage rows: database %d, the highest is %d", db, Databases-1)
	}
	ks := g.spaces[db]
	if ks == nil {
		number := uint64(Databases) + g.ns.store.versions.Add(1)
		ks = g.ns.keyspace(number)
		g.spaces[db], g.until = ks, 0
	}
	k := rowKey{ns: g.ns.id, ks: ks.number, kind: row[0], prefix: ks.prefix, rest: row[1:]}
	if err := g.count(ks, k, value); err != nil {
		return err
	}
	g.tx.key = append(append(g.tx.key[:0], ks.prefix...), row...)
	g.tx.entry.set(g.tx.key, value)
	if len(g.tx.entry.records) < g.ns.store.spillStepBytes() {
		return nil
	}
	return g.Flush()
}

// count adds what a row counts for, as account does for the rows of a run.
func (g *Stage) count(ks *keyspace, k rowKey, value []byte) error {
	g.tx.ns = g.ns
	d := g.tx.delta(ks)
	switch k.kind {
	case kindKey:
		r, err := decodeRow(value)
		if err != nil {
			return fmt.Errorf("stage rows: %s: %w", quote(k.rest), err)
		}
		var c Counters
		m, _ := metaOf(len(k.rest), value, &r)
		c.add(m, 1)
		d.Keys, d.Bytes, d.Expires, d.Timed = d.Keys+c.Keys, d.Bytes+c.Bytes, d.Expires+c.Expires, d.Timed+c.Timed
	case kindGarbage:
		return fmt.Errorf("stage rows: %w", ErrDamage)
	}
	return nil
}

// Flush commits what was added.
func (g *Stage) Flush() error {
	s := g.ns.store
	if g.tx.entry.count == 0 {
		return nil
	}
	in := s.Enter()
	if in == nil {
		return ErrClosed
	}
	defer in.Leave()
	run := &g.commitTx
	if !g.ns.Begin(run, TxOptions{Write: true, Revision: g.revision, Patient: true}) {
		return errScript
	}
	defer run.End()
	if g.ns.purged.Load() {
		return ErrPurged
	}
	for _, ks := range g.spaces {
		if ks != nil && (ks.dropped.Load() || g.ns.findKeyspace(ks.number) != ks) { // its time was over, and its rows are going
			return ErrNotDetached
		}
	}
	if now := run.now; g.until-now < stageGrace.Milliseconds()/2 {
		g.until = now + stageGrace.Milliseconds()
		for db, ks := range g.spaces {
			if ks != nil {
				a := detachment{db: db, since: now}
				g.tx.entry.set(systemRow(sysDropped, g.ns.id, ks.number), a.encode(g.until))
			}
		}
	}
	step := run.beginSpillStep()
	step.entry.records, g.tx.entry.records = g.tx.entry.records, step.entry.records[:0]
	step.entry.deltas, g.tx.entry.deltas = g.tx.entry.deltas, step.entry.deltas[:0]
	step.entry.count, g.tx.entry.count = g.tx.entry.count, 0
	return s.commit(step)
}

// EachRow yields the rows of a namespace's databases in a store that nobody writes to: what is behind the keyspace in each key, and the value. Both are good for
// one call. Rows of dead collections are left out. Versions is for Stage.
func (s *Store) EachRow(ctx context.Context, namespace uint64, yield func(db int, row, value []byte) error) (versions uint64, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case Damage:
			err = r.Err
		default:
			panic(r)
		}
	}()
	n := s.Namespace(namespace)
	for db := range Databases {
		if err := s.eachRowOf(ctx, n.database(db), func(row, value []byte) error { return yield(db, row, value) }); err != nil {
			return 0, err
		}
	}
	return s.applied.Load().Versions, nil
}

func (s *Store) eachRowOf(ctx context.Context, ks *keyspace, yield func(row, value []byte) error) error {
	dead, rows := make(map[uint64]bool), 0
	garbage := append(append([]byte(nil), ks.prefix...), kindGarbage)
	for k := range s.scanRows(garbage, prefixEnd(garbage)) {
		if len(k) == len(garbage)+8 {
			dead[binary.BigEndian.Uint64(k[len(garbage):])] = true
		}
	}
	for k, v := range s.scanRows(ks.prefix, prefixEnd(ks.prefix)) {
		if rows++; rows%yieldEvery == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		row := k[len(ks.prefix):]
		if row[0] == kindGarbage {
			continue
		}
		if isSub(row[0]) && len(dead) > 0 {
			if _, version := (&rowKey{kind: row[0], rest: row[1:]}).userKey(); dead[version] {
				continue
			}
		}
		if err := yield(row, v); err != nil {
			return err
		}
	}
	return nil
}

// AdoptStage gives the databases what a stage holds, in an exclusive run, and empties those that it has no rows of.
func (tx *Tx) AdoptStage(g *Stage) error {
	var list []DetachedDatabase
	for db, ks := range g.spaces {
		if ks != nil {
			list = append(list, DetachedDatabase{db, ks.counters(), ks})
		}
	}
	if err := tx.Adopt(list); err != nil {
		return err
	}
	for db, ks := range g.spaces {
		if ks == nil {
			tx.emptyDB(tx.DB(db))
		}
	}
	return nil
}
