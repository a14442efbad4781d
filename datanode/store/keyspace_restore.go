package store

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/atolldb/atoll/internal/cluster/placement"
)

// Stage loads a namespace's rows from another store, such as a backup, into new keyspaces that no database uses yet.
// The rows stay invisible until Tx.AttachRestoreStage switches the databases over. If the Stage is abandoned, its rows are
// deleted in the background after stageGrace. A Stage isn't safe for concurrent use.
type Stage struct {
	ns       *Namespace
	revision uint64
	spaces   [Databases]*keyspace
	// until is the stored time, in Unix milliseconds, after which the loaded rows count as abandoned and are deleted.
	// It is 0 if the time isn't stored for every keyspace yet.
	until    int64
	tx       Tx              // Collects the rows until the next Flush.
	commitTx Tx              // Commits the collected rows. It is kept so that its buffers are reused.
	incoming *placement.Copy // Set by BeginCopy.
}

// NewRestoreStage returns an empty Stage, which loads rows from another store into a namespace. The rows of each large value
// carry a version number, and versions is the highest such number in the source store. This store continues above it,
// so that the numbers stay unique. revision is the revision of the cluster metadata in which the caller found the
// namespace.
func (s *Store) NewRestoreStage(namespace, versions, revision uint64) *Stage {
	storeMax(&s.versions, versions)
	return &Stage{ns: s.Namespace(namespace), revision: revision}
}

// Add copies a row of a database, in the form that EachRow yields. Rows are committed in batches, in the order in which
// they were added.
func (g *Stage) Add(db int, row, value []byte) error {
	if db < 0 || db >= Databases {
		return fmt.Errorf("copy the data to restore: database %d is out of range: the highest is %d", db, Databases-1)
	}
	if len(row) == 0 {
		return fmt.Errorf("copy the data to restore: %w: a row has no key", ErrDamage)
	}
	ks := g.spaces[db]
	if ks == nil {
		number := uint64(Databases) + g.ns.store.versions.Add(1)
		ks = g.ns.keyspace(number)
		g.spaces[db] = ks
		g.until = 0
	}
	k := rowKey{ns: g.ns.id, ks: ks.number, kind: row[0], prefix: ks.prefix, rest: row[1:]}
	if err := g.addToCounters(ks, k, value); err != nil {
		return err
	}
	g.tx.key = append(append(g.tx.key[:0], ks.prefix...), row...)
	g.tx.entry.set(g.tx.key, value)
	if len(g.tx.entry.records) < g.ns.store.spillStepBytes() {
		return nil
	}
	return g.Flush()
}

// addToCounters adds a row to the pending counter changes of its keyspace, as accountKeyRow does for a normal transaction.
func (g *Stage) addToCounters(ks *keyspace, k rowKey, value []byte) error {
	g.tx.ns = g.ns
	d := g.tx.counterDelta(ks)
	switch k.kind {
	case kindKey:
		r, err := decodeRow(value)
		if err != nil {
			return fmt.Errorf("copy the data to restore: %s: %w", quote(k.rest), err)
		}
		var c Counters
		m, _ := metaOf(len(k.rest), value, &r)
		c.add(m, 1)
		d.Keys += c.Keys
		d.Bytes += c.Bytes
		d.Expires += c.Expires
		d.Timed += c.Timed
	case kindSchema, kindIndex:
		d.Bytes += int64(len(k.rest) + len(value))
	case kindGarbage:
		return fmt.Errorf("copy the data to restore: %w: its rows include a marker for deleted data", ErrDamage)
	}
	return nil
}

// Flush commits the rows that were added since the last Flush. They remain invisible. Even without rows, it renews
// stageGrace when that is due.
func (g *Stage) Flush() error {
	s := g.ns.store
	if g.tx.entry.count == 0 && (g.until == 0 || g.until-s.opts.Now().UnixMilli() >= stageGrace.Milliseconds()/2) {
		return nil
	}
	in := s.Enter()
	if in == nil {
		return ErrClosed
	}
	defer in.Leave()
	tx := &g.commitTx
	if !g.ns.Begin(tx, TxOptions{Write: true, Revision: g.revision, Patient: true, anyCopy: g.incoming != nil}) {
		return errScript
	}
	defer tx.End()
	if g.ns.purged.Load() {
		return ErrPurged
	}
	if g.incoming != nil && g.ns.CopyState() != *g.incoming {
		return ErrCopyChanged
	}
	for _, ks := range g.spaces {
		// The Stage was idle for too long, so its rows are already being deleted.
		if ks != nil && (ks.dropped.Load() || g.ns.findKeyspace(ks.number) != ks) {
			return ErrNotDetached
		}
	}
	if now := tx.now; g.until-now < stageGrace.Milliseconds()/2 {
		g.until = now + stageGrace.Milliseconds()
		for db, ks := range g.spaces {
			if ks != nil {
				a := detachment{db: db, since: now}
				g.tx.entry.set(systemRow(sysDropped, g.ns.id, ks.number), a.encode(g.until))
			}
		}
	}
	step := tx.beginSpillStep()
	step.opts.anyCopy = tx.opts.anyCopy
	step.entry.records, g.tx.entry.records = g.tx.entry.records, step.entry.records[:0]
	step.entry.deltas, g.tx.entry.deltas = g.tx.entry.deltas, step.entry.deltas[:0]
	step.entry.count = g.tx.entry.count
	g.tx.entry.count = 0
	return s.commit(step)
}

// Counters returns the size of the rows that Flush has committed.
func (g *Stage) Counters() (sum Counters) {
	for _, ks := range g.spaces {
		if ks != nil {
			sum.merge(ks.counters())
		}
	}
	return sum
}

// BeginCopy makes an empty Stage the source of the copy c, in a group that lacks it. The copy stays Incoming, and so
// isn't served, until CompleteCopy. BeginCopy returns ErrCopyChanged if the group has that copy or a later one.
func (g *Stage) BeginCopy(c placement.Copy) error {
	was := g.ns.CopyState()
	if was.IsComplete() && was.Move >= c.Move {
		return ErrCopyChanged
	}
	c.Phase = placement.Incoming
	g.incoming = &c
	return g.ns.store.SetCopyState(g.ns.id, g.revision, was, c)
}

// CompleteCopy calls attach, which must attach the Stage and commit, and then marks the copy as complete.
func (g *Stage) CompleteCopy(attach func(*Tx) error) error {
	err := g.ns.store.withMoveTx(g.ns.id, TxOptions{Write: true, Exclusive: true, Revision: g.revision}, func(tx *Tx) error {
		if g.ns.CopyState() != *g.incoming {
			return ErrCopyChanged
		}
		return attach(tx)
	})
	if err != nil {
		return err
	}
	return g.ns.store.SetCopyState(g.ns.id, g.revision, *g.incoming, placement.Arrive(*g.incoming))
}

// EachRow calls yield for each row in a namespace's databases. It passes the row's key without the database's prefix,
// and the row's value. Both slices are valid only during the call. The leftover rows of deleted or unfinished values
// are skipped. The store must not be written to in the meantime.
//
// EachRow returns the highest version number that the store has given to a value. Store.NewRestoreStage needs that number to load
// the rows into another store.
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

// KeyOfRow returns the Redis key that a row from EachRow belongs to. The result aliases row.
func KeyOfRow(row []byte) []byte {
	k := rowKey{kind: row[0], rest: row[1:]}
	if k.kind == kindExpiry {
		return k.rest[min(8, len(k.rest)):]
	}
	key, _ := k.userKey()
	return key
}

// DecodeKeyRow decodes a row from EachRow, and reports whether it is a valid key row.
func DecodeKeyRow(row, value []byte) (r Row, ok bool) {
	ok = row[0] == kindKey && r.decode(value) == nil
	return r, ok
}

func (s *Store) eachRowOf(ctx context.Context, ks *keyspace, yield func(row, value []byte) error) error {
	unreferenced, rows := make(map[uint64]bool), 0
	garbage := append(append([]byte(nil), ks.prefix...), kindGarbage)
	for k := range s.scanRows(garbage, prefixEnd(garbage)) {
		if len(k) == len(garbage)+8 {
			unreferenced[binary.BigEndian.Uint64(k[len(garbage):])] = true
		}
	}
	for k, v := range s.scanRows(ks.prefix, prefixEnd(ks.prefix)) {
		rows++
		if rows%yieldEvery == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		row := k[len(ks.prefix):]
		if row[0] == kindGarbage {
			continue
		}
		if len(unreferenced) > 0 {
			if _, version := (&rowKey{kind: row[0], rest: row[1:]}).userKey(); unreferenced[version] {
				continue
			}
		}
		if err := yield(row, v); err != nil {
			return err
		}
	}
	return nil
}

// AttachRestoreStage completes a restore: it replaces the contents of all databases with the rows that g has loaded. A database
// for which g has no rows is emptied. The transaction must lock the whole namespace.
func (tx *Tx) AttachRestoreStage(g *Stage) error {
	var list []DetachedDatabase
	for db, ks := range g.spaces {
		if ks != nil {
			list = append(list, DetachedDatabase{db, ks.counters(), ks})
		}
	}
	if err := tx.AttachKeyspaces(list); err != nil {
		return err
	}
	for db, ks := range g.spaces {
		if ks == nil {
			tx.emptyDB(tx.DB(db))
		}
	}
	return nil
}
