package store

import (
	"context"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store/internal/background/duequeue"
	"github.com/atolldb/atoll/datanode/store/internal/cache/slotcache"
)

// Indexer connects the search indexes to the store.
//
// The simple way would be to let each node derive its indexes from its keys. They would then need their own recovery, and a rebuild
// after every full sync, move and restore. Instead an index is rows in its database's keyspace, and the transaction that changes a
// document also changes these rows. Everything that copies or deletes a keyspace takes them along. The store doesn't know what they mean.
//
// Every write to a key ends in Tx.notify, which lists the key if an index covers it. UpdateIndexes passes the listed keys to the
// database's Catalog, at the latest when the transaction commits.
//
// What must hold:
//
//   - Definitions change only in exclusive transactions, so every transaction can use the cached Catalog without a lock.
//   - No two transactions change one row at the same time. A row belongs to a key's lock, or to the keyspace's one IndexJob.
//   - A row counts in Counters.Bytes with the length of its name and its value.
type Indexer interface {
	// Load parses the definitions of a database, of which there is at least one.
	Load(definitions [][]byte) (Catalog, error)
	// Maintain does a bounded amount of background work for a database. The primary calls it after the database's index rows have
	// changed, and again as long as work is left.
	Maintain(job *IndexJob) (Backlog, error)
}

// Catalog is the parsed definitions of a database's indexes. It is shared between transactions.
type Catalog interface {
	// Covers reports whether any index may contain the key.
	Covers(key []byte) bool
	// Update makes the index rows agree with the current value of a key, or marks the key as pending (index_pending.go).
	// isNew means that the key didn't exist before.
	Update(rows IndexRows, key []byte, isNew bool)
	// Verify returns an error if an index differs from what a rebuild would give. Nothing may write to the database meanwhile.
	Verify(ctx context.Context, rows IndexRows) error
}

// keyspaceIndexes is the in-memory state of a keyspace's search indexes.
type keyspaceIndexes struct {
	catalog   slotcache.Slot[Catalog]
	live      slotcache.Slot[*liveIndexRows]
	coverage  atomic.Pointer[coverage] // Nil until the catalog is loaded, and indexing.none if there is no index.
	lastWrite atomic.Uint64            // The last log entry that has changed the keyspace's counters or an indexed key.
	dropped   atomic.Int64             // Above 0 if rows of a dropped index or a pending key may still count (deleteDroppedIndexRows).
	expiry    expiryFloor
	pending   pendingMarkers

	job     sync.Mutex // Held during Indexer.Maintain.
	retryAt time.Time  // When the job may run again after an error. Guarded by job.

	queued       duequeue.Entry[*keyspace] // In indexing.queue.
	steppedAt    time.Duration             // When it last had its turn. Only indexing.run accesses it.
	waitingSince time.Duration             // When its steps began to return Waiting, or 0. Only indexing.run accesses it.
}

// searchState says whether the search indexes reflect a transaction's changes to a key.
type searchState uint8

const (
	searchListed  searchState = 1 << iota // The key is in txIndexes.changed.
	searchUpdated                         // The transaction has indexed the key before.
)

// txIndexes is a transaction's part in the search indexes.
type txIndexes struct {
	changed  []changedKey
	numbered bool   // The transaction is in Namespace.numbers.
	wrote    bool   // The transaction has written index rows.
	deferred bool   // Some of them have PendingPrefix.
	bytes    int64  // Their effect on Counters.Bytes.
	key      []byte // Scratch space.

	schemaChanged bool      // The transaction has changed a definition, so the cached catalogs don't apply.
	catalog       Catalog   // The last result of IndexRows.Catalog, which the cache may have evicted since.
	catalogOf     *keyspace // Its keyspace, or nil.

	snapshot  *indexSnapshot // Opened by the first query.
	dependsOn uint64         // The last write that a query may have seen.
	parent    *Tx            // Set in the transaction of an indexSnapshot. It is charged for the memory.
}

// inUse reports whether the transaction is updating or reading an index.
func (x *txIndexes) inUse() bool { return len(x.changed) > 0 || x.snapshot != nil }

type changedKey struct {
	db  DB
	row int32 // The position of the key's row in Tx.keys.
}

func (x *txIndexes) reset(tx *Tx) {
	if x.numbered {
		tx.ns.numbers.remove(tx)
	}
	x.closeSnapshot()
	x.deferred = false
	if cap(x.changed) > smallSet {
		x.changed = nil
	}
	if cap(x.key) > preloadKeyMax {
		x.key = nil
	}
	x.changed = x.changed[:0]
	x.wrote = false
	x.bytes = 0
	x.schemaChanged = false
	x.dependsOn = 0
	x.forgetCatalog()
}

// SetDefinition stores the definition of an index, or deletes it if value is nil. The transaction must be exclusive.
func (r IndexRows) SetDefinition(name, value []byte) {
	r.tx.mustBeExclusive("an index's definition changed")
	UpdateIndexes(r.tx)
	oldSize := NoRow
	if old, ok := r.get(kindSchema, name); ok {
		oldSize = len(old)
	}
	r.write(kindSchema, name, value, value != nil, oldSize)
	r.tx.indexes.schemaChanged = true
	r.tx.indexes.forgetCatalog()
}

// noteChange lists a key that the transaction has written, if an index covers it.
func (r IndexRows) noteChange(key []byte) {
	x := &r.tx.indexes
	if known := r.db.ks.indexes.coverage.Load(); known != nil && !x.schemaChanged && !known.includes(key) {
		return
	}
	c := r.Catalog()
	if c == nil {
		return
	}
	// Covers gets a copy, because key would otherwise escape to the heap in every caller.
	x.key = appendKeyRow(x.key[:0], r.db.ks.prefix, key)
	if !c.Covers(x.key[len(x.key)-len(key):]) {
		return
	}
	// Without a row, the caller is writing the parts of a new value, and will put the key next.
	if p := r.tx.keys.findKey(x.key); p != nil && p.search&searchListed == 0 {
		p.search |= searchListed
		x.changed = append(x.changed, changedKey{r.db, r.tx.keys.indexOf(p)})
	}
}

// discardWrites is called when FLUSHDB discards the transaction's writes to the database.
func (r IndexRows) discardWrites() {
	x := &r.tx.indexes
	x.changed = slices.DeleteFunc(x.changed, func(c changedKey) bool { return c.db.ks == r.db.ks })
	x.bytes -= r.tx.counterDelta(r.db.ks).Bytes // Before the commit, only index rows are counted there.
	x.forgetCatalog()
}

// UpdateIndexes brings the search indexes up to date with the keys that tx has changed. Commit and queries call it. A caller that
// needs the index rows to count in Size or CounterGrowth calls it earlier, but never in the middle of changing a value. It panics
// like any read or write.
func UpdateIndexes(tx *Tx) {
	if len(tx.indexes.changed) > 0 {
		tx.indexes.update(tx)
	}
}

func (x *txIndexes) update(tx *Tx) {
	if tx.opts.Admission == nil { // The executor handles the panics of clients' transactions.
		defer refuseOnPanic(tx.ns)
	}
	listener, working := tx.changes.listener, tx.mem.working
	tx.changes.listener = nil // Reading a document would report its expired fields again.
	defer func() { tx.changes.listener = listener }()
	for _, c := range x.changed {
		p, ks, rows := &tx.keys.rows[c.row], c.db.ks, Indexes(tx, c.db)
		isNew := !p.old.Exists && p.search&searchUpdated == 0 && !x.schemaChanged
		p.search = searchUpdated
		tx.counterDelta(ks) // Even an empty delta advances keyspaceIndexes.lastWrite.
		rows.Catalog().Update(rows, p.key[len(ks.prefix)+1:], isNew)
		tx.mem.working = working
	}
	x.changed = x.changed[:0]
}

// refuseOnPanic is deferred, and turns a bug in the Indexer into a Refusal. Background work would meet the same document again
// after a restart or a failover, so one tenant's data could otherwise stop all nodes of its group.
func refuseOnPanic(n *Namespace) {
	switch r := recover(); r.(type) {
	case nil:
	case Refusal, Damage:
		panic(r)
	default:
		n.store.opts.Logger.Error("panic while updating a search index", "namespace_id", n.id, "panic", r, "stack", string(debug.Stack()))
		panic(Refusal{errIndexerPanic})
	}
}

func updateIndexesBeforeCommit(tx *Tx) (err error) {
	defer tx.store.recoverAsError(&err)
	UpdateIndexes(tx)
	return nil
}
