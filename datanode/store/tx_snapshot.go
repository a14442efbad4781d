package store

import (
	"cmp"
	"context"
	"iter"

	"github.com/atolldb/atoll/datanode/store/fence"
	"github.com/cespare/xxhash/v2"
)

// txSnapshot is the point-in-time view of a snapshot transaction. Such a transaction must not use the store's caches or
// its in-memory Bloom filter, because they describe the current state.
type txSnapshot struct {
	*snapshot
	counters [Databases]Counters
	index    uint64
	reader   *snapshotReader // Nil in a query's snapshot, which lives within a command.
}

// BeginSnapshot begins a snapshot transaction: a read-only transaction that sees the namespace at one point in time, however
// long it runs. It takes no locks and doesn't need Store.Enter, so it blocks neither writes nor role changes.
//
// The snapshot pins the current write buffers in memory, and keeps sstables on disk that compactions have replaced. The
// caller must therefore limit the number and duration of snapshot transactions. It must also end them soon after
// Tx.SnapshotContext ends. The error is ErrClosed or an I/O error.
func (n *Namespace) BeginSnapshot(tx *Tx) error {
	s := n.store
	if !s.life.tryHoldOpen() {
		return ErrClosed
	}
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	v, err := s.openSnapshot()
	if err != nil {
		s.life.users.Done()
		return err
	}
	tx.store = s
	tx.ns = n
	tx.opts = TxOptions{}
	lifetime := cmp.Or(s.life.ctx, context.Background()) // A store that is being opened or verified has no context.
	tx.snapshot = &txSnapshot{snapshot: v, index: s.applied.Load().Index, reader: s.disk.readers.add(lifetime, n.tenant())}
	tx.purged = n.purged.Load()
	tx.durability = Durability(n.durability.Load())
	tx.clock = s.opts.Now().UnixMilli()
	tx.now = tx.clock
	tx.isImport = false
	for i := range Databases {
		ks := n.database(i)
		tx.remap = append(tx.remap, remap{i, ks})
		tx.snapshot.counters[i] = ks.counters()
	}
	return nil
}

// SnapshotContext returns a context that ends when a snapshot transaction must end: because the store is closing, or because the
// disk needs the space that the snapshot holds.
func (tx *Tx) SnapshotContext() context.Context { return tx.snapshot.reader.ctx }

// StoreClosing reports whether the store is closing. Close waits for all snapshot transactions to end.
func (tx *Tx) StoreClosing() bool { return tx.store.life.ctx.Err() != nil }

// StoreDone returns a channel that is closed when StoreClosing becomes true.
func (tx *Tx) StoreDone() <-chan struct{} { return tx.store.life.ctx.Done() }

// SnapshotDependency returns the log index and durability level to pass to Store.WaitDurable before any data from a snapshot transaction
// is sent to a client.
func (tx *Tx) SnapshotDependency() (index uint64, d Durability) {
	return tx.snapshot.index, tx.durability | Seen
}

// SnapshotCounters returns the counters of a database as of a snapshot transaction's point in time.
func (tx *Tx) SnapshotCounters(db int) Counters { return tx.snapshot.counters[db] }

// yieldVisits is the number of keys that SnapshotKeys processes between two calls of Options.Yield.
const yieldVisits = 32

// SnapshotKeys yields the unexpired keys of a database in order, with their rows. It requires a snapshot transaction. All
// slices that the transaction returns while the caller handles one key become invalid at the next key.
func (tx *Tx) SnapshotKeys(db DB) iter.Seq2[[]byte, Row] {
	return func(yield func(key []byte, r Row) bool) {
		if !tx.purged {
			tx.eachSnapshotKey(db, yield)
		}
	}
}

func (tx *Tx) eachSnapshotKey(db DB, yield func(key []byte, r Row) bool) {
	prefix := append(append([]byte(nil), db.ks.prefix...), kindKey)
	visits := 0
	for k, v := range tx.scan(ownWrites{}, prefix, prefixEnd(prefix), false) {
		visits++
		if visits%yieldVisits == 0 {
			tx.store.opts.Yield()
		}
		var r Row
		r.mustDecode(v)
		if r.expired(tx.now) {
			continue
		}
		tx.FreeReadRows()
		p := tx.keys.add(xxhash.Sum64(k), k)
		p.value = tx.keys.Copy(v)
		p.exists = true
		p.loaded = true
		r = Row{}
		r.mustDecode(p.value)
		if !yield(p.key[len(prefix):], r) {
			return
		}
	}
}

// FreeReadRows frees all rows that a snapshot transaction has read. Slices that it has returned become invalid.
func (tx *Tx) FreeReadRows() {
	tx.keys.reset()
	tx.others.reset()
	tx.mem.release(tx.ns)
}

// ReleaseBudget releases the transaction's memory budget and its semaphore slots for large transactions. Call it before a
// snapshot transaction blocks, so that it doesn't hold up other transactions.
func (tx *Tx) ReleaseBudget() { tx.mem.release(tx.ns) }

// clone returns an independent snapshot of the same point in time, for use by another scan.
func (v *txSnapshot) clone() *snapshot {
	w := snapshotPool.Get().(*snapshot)
	it := v.cloneIterator()
	v.buffers.pin() // This can't fail, because v has already pinned the buffers.
	w.buffers = v.buffers
	w.views = append(w.views[:0], v.views...)
	w.pebble.it = it
	w.initCursors()
	return w
}

// get reads one row for the snapshot transaction tx. The value is valid until the next call.
func (v *txSnapshot) get(tx *Tx, key []byte) (value []byte, exists bool) {
	hash := v.buffers[0].Hash(key)
	for _, view := range v.views {
		if value, exists, known := view.Get(hash, key); known {
			return value, exists
		}
	}
	r := &tx.reader.points
	if r.iter == nil {
		r.iter = v.cloneIterator()
		r.counted = 0
	}
	defer tx.endTimedRead(tx.beginTimedRead())
	r.read(tx.ns, key, true, func(found []byte) { value, exists = found, true })
	return value, exists
}

func (v *txSnapshot) cloneIterator() iterator {
	it, err := v.pebble.it.Clone()
	if err != nil {
		panicOnReadError("open iterator", err)
	}
	return it
}

// readSnapshot reads one row from a snapshot transaction's snapshot into the arena of s.
func (tx *Tx) readSnapshot(s *rowSet, key []byte) ([]byte, bool) {
	value, exists := tx.snapshot.get(tx, key)
	if !exists {
		return nil, false
	}
	tx.reserveRowMemory(len(value))
	return s.Copy(value), true
}

// rankIndex returns the index that speeds up rank queries over the rows with a prefix. A snapshot transaction gets a
// private, empty index, because the store's cached index describes the current rows.
func (tx *Tx) rankIndex(prefix []byte, rows int64) *fence.Index {
	if tx.snapshot != nil {
		return fence.New(rows)
	}
	return tx.store.ranks.open(prefix, rows)
}

// closeSnapshot closes the point-in-time view of a snapshot transaction. For other transactions it does nothing.
func (tx *Tx) closeSnapshot() {
	if tx.snapshot != nil {
		tx.snapshot.close()
		tx.store.removeReader(tx.snapshot.reader)
		tx.snapshot = nil
		tx.store.life.users.Done()
	}
}
