package store

import (
	"bytes"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/storage/liverows"
	"github.com/atolldb/atoll/datanode/store/internal/cache/listcache"
	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
)

// indexSnapshot is the point in time that all queries of one transaction read. A query can't lock the keys that it will find.
type indexSnapshot struct {
	tx      Tx // A snapshot transaction, which lives within its parent's Enter and Leave.
	view    txSnapshot
	settled uint64
	spills  int // The parent's txSpill.count when the snapshot was opened.
	// The keyspace of the first query has no row in its expiry index before expiryFrom.
	keyspace   *keyspace
	expiryFrom expiryPosition
	live       liverows.Map // That keyspace's liveIndexRows.
}

var indexSnapshotPool = sync.Pool{New: func() any { return new(indexSnapshot) }}

// Snapshot returns rows whose reads see the store at one point in time, plus the transaction's own writes.
func (r IndexRows) Snapshot() IndexRows {
	UpdateIndexes(r.tx)
	x := &r.tx.indexes
	if x.snapshot != nil && x.snapshot.spills != r.tx.spill.count { // Spilled tags are in neither the snapshot nor the transaction.
		x.closeSnapshot()
	}
	if x.snapshot == nil && x.openSnapshot(r.tx, r.db.ks) {
		x.snapshot.raiseExpiryFloor()
	}
	x.dependsOn = max(x.dependsOn, min(r.db.ks.indexes.lastWrite.Load(), x.snapshot.view.index))
	r.snapshot = true
	return r
}

// openSnapshot reports whether the caller must call raiseExpiryFloor.
func (x *txIndexes) openSnapshot(parent *Tx, ks *keyspace) (raise bool) {
	s, settled := parent.store, uint64(0)
	if !parent.opts.background {
		parent.ns.hasLongWork.Store(true)
	}
	if parent.opts.Write {
		settled = parent.ns.numbers.lowest(s)
	}
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	v, err := s.openSnapshot()
	if err != nil {
		panicOnReadError("open iterator", err)
	}
	q := indexSnapshotPool.Get().(*indexSnapshot)
	q.view.snapshot = v
	q.view.index = s.applied.Load().Index
	q.tx.store = s
	q.tx.ns = parent.ns
	q.tx.opts = TxOptions{Waits: parent.opts.Waits}
	q.tx.snapshot = &q.view
	q.tx.clock = parent.clock
	q.tx.now = parent.now
	q.tx.purged = parent.purged
	q.tx.indexes.parent = parent
	x.snapshot = q
	q.settled = settled
	q.spills = parent.spill.count

	if live := s.indexing.liveRowsOf(ks); live != nil && !parent.opts.background {
		q.live = live.rows.Copy()
		ks.indexes.live.Get() // Only queries keep the copy in the cache.
	}

	q.keyspace = ks
	return q.readExpiryFloor()
}

func (x *txIndexes) closeSnapshot() {
	if q := x.snapshot; q != nil {
		x.snapshot = nil
		q.close()
	}
}

func (q *indexSnapshot) close() {
	q.tx.snapshot = nil
	q.tx.indexes.parent = nil
	q.tx.opts = TxOptions{}
	q.keyspace = nil
	q.live = liverows.Map{}
	q.tx.End()
	q.view.close()
	indexSnapshotPool.Put(q)
}

// reader returns the transaction that reads the stored rows.
func (r IndexRows) reader() *Tx {
	if r.snapshot {
		return &r.tx.indexes.snapshot.tx
	}
	return r.tx
}

// ReadKey returns the transaction in which to read the value of a key. In a snapshot, that invalidates the previous key's value.
func (r IndexRows) ReadKey(key []byte) (*Tx, DB) {
	if !r.snapshot || r.tx.isWritable() && r.tx.keys.findKey(r.rowKey(kindKey, key)) != nil {
		return r.tx, r.db
	}
	r.reader().FreeReadRows()
	r.tx.indexes.snapshot.loadCachedKey(r.db, key)
	return r.reader(), r.db
}

// loadCachedKey loads the main row of an indexed key through the row cache, unless such a key was written after the snapshot. An
// entry advances lastWrite before it changes the cache, so lastWrite must be checked after the lookup.
func (q *indexSnapshot) loadCachedKey(db DB, key []byte) {
	tx := &q.tx
	p, fresh := tx.findOrAddKeyRow(db, key)
	if !fresh {
		return
	}
	id := tx.ns.cacheID(p.hash, p.key)
	found := tx.store.rowCache.Get(id, p.key, &tx.keys.Arena)
	tx.reserveRowMemory(0)
	current := !tx.purged && db.ks.indexes.lastWrite.Load() <= q.view.index
	if current && found.Exists {
		p.loaded = true
		p.value = found.Value
		p.exists = true
	} else {
		tx.readKeyRow(p, len(key))
	}
	if current && p.exists {
		var row Row
		row.mustDecode(p.value)
		meta, kind := metaOf(len(key), p.value, &row)
		p.old = meta
		if !found.Hit {
			tx.store.rowCache.Fill(id, p.key, rowcache.Read{Value: p.value, Meta: meta, Kind: kind, Seq: found.Seq})
		}
	}
}

// listNameBytes is the length of the part in which the names of a list's rows differ.
const listNameBytes = 8

// CachedList returns what build makes of a list: the rows whose names consist of prefix and 8 more bytes. In a snapshot, the result
// is cached until one of these rows changes, and must not be modified. variant names the function build. If patch isn't nil,
// it may be called instead, with the result for another snapshot and the last 8 bytes of the names of the rows that may differ.
func CachedList[T any](r IndexRows, prefix []byte, variant string, build func() (value T, bytes int), patch func(T, []uint64) (T, int)) T {
	if !r.snapshot || r.wroteRowsWith(prefix) {
		value, _ := build()
		return value
	}
	v := listcache.Variant{Name: variant, Generation: r.tx.ns.cacheGeneration.Load()}
	return listcache.Get(r.tx.store.indexing.lists, r.rowKey(kindIndex, prefix), v, r.reader().snapshot.index, build, patch)
}

// CanCache reports whether CachedList would cache a result of about that size.
func (r IndexRows) CanCache(prefix []byte, bytes int) bool {
	return r.snapshot && !r.wroteRowsWith(prefix) && r.tx.store.indexing.lists.HasRoom(bytes)
}

func (r IndexRows) wroteRowsWith(prefix []byte) bool {
	if !r.tx.indexes.wrote {
		return false
	}
	key := r.rowKey(kindIndex, prefix)
	row := r.tx.orderedWrites(&r.tx.others).Seek(key, writeindex.Search{States: writeindex.Written | writeindex.Deleted})
	return row != nil && bytes.HasPrefix(row.Key, key)
}
