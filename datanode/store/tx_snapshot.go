package store

import (
	"iter"

	"github.com/atolldb/atoll/datanode/store/fence"
	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
)

// txSnapshot is the past that a transaction sees. Nothing is known of it but its rows: the caches, the filter and what ranks go by tell of the present.
type txSnapshot struct {
	*snapshot
	counters [Databases]Counters
	index    uint64
}

// Still begins a transaction that sees the namespace as it was at one moment, for as long as it takes, and writes nothing. It has no locks and needs no
// lease: nobody waits for it. What it costs meanwhile is the memory of the write buffers of that moment, and the room of the files that Pebble has
// replaced since. So its caller bounds how many there are, and how long each takes, and ends it soon after Over says so. Errors are ErrClosed, and those of
// the disk.
func (n *Namespace) Still(tx *Tx) error {
	s := n.store
	if !s.life.addUser() {
		return ErrClosed
	}
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	v, err := s.openSnapshot()
	if err != nil {
		s.life.users.Done()
		return err
	}
	tx.store, tx.ns, tx.opts = s, n, TxOptions{}
	tx.snapshot = &txSnapshot{snapshot: v, index: s.applied.Load().Index}
	tx.purged, tx.durability, tx.clock = n.purged.Load(), Durability(n.durability.Load()), s.opts.Now().UnixMilli()
	tx.now, tx.isImport = tx.clock, false
	for i := range Databases {
		ks := n.database(i)
		tx.remap = append(tx.remap, remap{i, ks})
		tx.snapshot.counters[i] = ks.counters()
	}
	return nil
}

// Over reports whether the store is closing, which waits for a Still transaction.
func (tx *Tx) Over() bool { return tx.store.life.ctx.Err() != nil }

// Shown returns what has to be Settled before anyone is told of what a Still transaction sees.
func (tx *Tx) Shown() (index uint64, d Durability) {
	return tx.snapshot.index, tx.durability | Seen
}

// Then are the counters of a database as a Still transaction sees it.
func (tx *Tx) Then(db int) Counters { return tx.snapshot.counters[db] }

// yieldVisits is after how many keys a Still transaction lets others go first.
const yieldVisits = 32

// Visit yields the live keys of a database in order, in a Still transaction, with their rows. What the transaction has returned for one key is dead at
// the next.
func (tx *Tx) Visit(db DB) iter.Seq2[[]byte, Row] {
	return func(yield func(key []byte, r Row) bool) {
		if !tx.purged {
			tx.visit(db, yield)
		}
	}
}

func (tx *Tx) visit(db DB, yield func(key []byte, r Row) bool) {
	prefix := append(append([]byte(nil), db.ks.prefix...), kindKey)
	own := tx.openWriteCursor(&tx.keys, prefix, prefix, false)
	visits := 0
	for k, v := range tx.scan(own, prefix, prefixEnd(prefix), false) {
		if visits++; visits%yieldVisits == 0 {
			tx.store.opts.Yield()
		}
		var r Row
		r.mustDecode(v)
		if r.expired(tx.now) {
			continue
		}
		tx.Forget()
		p := tx.keys.add(xxhash.Sum64(k), k)
		p.value, p.exists, p.loaded = tx.keys.Copy(v), true, true
		r = Row{}
		if r.mustDecode(p.value); !yield(p.key[len(prefix):], r) {
			return
		}
	}
}

// Forget lets go of all that a Still transaction has read, which is dead then.
func (tx *Tx) Forget() {
	tx.keys.reset()
	tx.others.reset()
	tx.mem.release(tx.ns)
}

// Rest gives back the places that are for runs that hold much, before a Still transaction waits for somebody.
func (tx *Tx) Rest() { tx.mem.release(tx.ns) }

// clone returns the same past, for another walk.
func (v *txSnapshot) clone() *snapshot {
	w := snapshotPool.Get().(*snapshot)
	it, err := v.pebble.it.Clone(pebble.CloneOptions{})
	if err != nil {
		panicOnReadError("open iterator", err)
	}
	v.buffers.pin() // which can't fail, since v holds them
	w.buffers, w.views = v.buffers, append(w.views[:0], v.views...)
	w.pebble.it = it
	w.initCursors()
	return w
}

// readSnapshot is read in the past.
func (tx *Tx) readSnapshot(s *rowSet, key []byte) ([]byte, bool) {
	v := tx.reader.snapshot
	if tx.reader.snapshot = nil; v == nil {
		v = tx.newSnapshot()
	}
	defer func() { tx.reuseSnapshot(v) }()
	v.seek(new(writeCursor), key, append(key[:len(key):len(key)], 0), false)
	r := v.row()
	if v.pebble.err != nil {
		panicOnReadError("read row", v.pebble.err)
	}
	if r == nil || !r.Here || v.rangeDeleted(r.Key, v.layer) {
		return nil, false
	}
	tx.reserve(len(r.Value))
	return s.Copy(r.Value), true
}

// fenceIndex returns the index by which a transaction ranks rows.
func (tx *Tx) fenceIndex(prefix []byte, rows int64) *fence.Index {
	if tx.snapshot != nil {
		return fence.New(rows)
	}
	return tx.store.ranks.open(prefix, rows)
}

// closeSnapshot ends what Still has begun.
func (tx *Tx) closeSnapshot() {
	if tx.snapshot != nil {
		tx.snapshot.close()
		tx.snapshot = nil
		tx.store.life.users.Done()
	}
}
