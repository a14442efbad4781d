package store

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/store/internal/listcache"
)

// Backlog says how much background work a database's indexes have left.
type Backlog uint8

// The sizes of a backlog, in ascending order.
const (
	Idle    Backlog = iota
	Waiting         // The work can't go on at present.
	Working
	Behind // Writers add work faster than it is done, so they must help.
)

const (
	// indexJobEvery is how long the background work rests when no database has a backlog.
	indexJobEvery = 100 * time.Millisecond
	// catchUpTimeMax is how long a write may wait for background work that is Behind.
	catchUpTimeMax = time.Second
)

// errRemapped means that FLUSHDB or SWAPDB has taken an IndexJob's keyspace from its database.
var errRemapped = errors.New("the database has another keyspace")

// indexing is the store's state for all search indexes.
type indexing struct {
	store *Store
	none  Catalog // Always nil. Keyspaces without an index point to it.
	lists *listcache.Cache

	mu    sync.Mutex
	queue []*keyspace // The keyspaces that may have background work. A replica collects them until it is promoted.
}

func (x *indexing) init(s *Store) {
	blocks := s.opts.BlockCache // A cached list replaces reads of blocks, so it takes their memory.
	x.store, x.lists = s, listcache.New(int(blocks.MaxSize()/2), blocks.Reserve)
}

// observeRow is called for each index row that the log entry with the given index writes or deletes.
func (x *indexing) observeRow(ks *keyspace, kind byte, key []byte, index uint64) {
	if kind == kindSchema {
		ks.indexes.catalog.Store(nil)
	} else if end := len(key) - listNameBytes; end > 0 {
		x.lists.Changed(key[:end], binary.BigEndian.Uint64(key[end:]), index)
	}
	x.enqueue(ks)
}

func (x *indexing) enqueue(ks *keyspace) {
	if !ks.indexes.queued.Load() && !ks.indexes.queued.Swap(true) {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.queue = append(x.queue, ks)
	}
}

func (x *indexing) takeQueue() (queue []*keyspace) {
	x.mu.Lock()
	defer x.mu.Unlock()
	queue, x.queue = x.queue, nil
	return queue
}

// run does the indexes' background work until ctx ends. Databases take turns, with one step each.
func (x *indexing) run(ctx context.Context) {
	for n := range x.store.allNamespaces { // Only their rows tell which keyspaces had work left before the store was opened.
		for _, ks := range n.keyspaces() {
			if ks.bytes.Load() > 0 && ks.number != functionsDB {
				x.enqueue(ks)
			}
		}
	}
	work, tx := time.NewTimer(indexJobEvery), new(Tx)
	defer work.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-work.C:
			if x.round(ctx, tx) >= Working {
				work.Reset(0)
			} else {
				work.Reset(indexJobEvery)
			}
		}
	}
}

// round gives each queued keyspace one step, and returns the largest backlog.
func (x *indexing) round(ctx context.Context, tx *Tx) (largest Backlog) {
	for _, ks := range x.takeQueue() {
		ks.indexes.queued.Store(false)
		if x.store.opts.Indexer == nil || ks.dropped.Load() || ks.ns.findKeyspace(ks.number) != ks || ctx.Err() != nil {
			continue
		}
		backlog := Waiting
		if x.store.Role() == Primary {
			in := x.store.Enter()
			if in == nil {
				return Idle
			}
			if ks.indexes.job.TryLock() { // Waiting for this namespace's writers would delay the work of all others.
				backlog = x.step(tx, ks)
				ks.indexes.job.Unlock()
			}
			in.Leave()
			x.store.opts.Yield()
		}
		if largest = max(largest, backlog); backlog != Idle {
			x.enqueue(ks)
		}
	}
	return largest
}

// step calls Indexer.Maintain. The caller must have called Store.Enter, and must hold ks.indexes.job and no other lock.
func (x *indexing) step(tx *Tx, ks *keyspace) Backlog {
	s, state := x.store, &ks.indexes
	db := ks.ns.databaseOf(ks.number)
	if db < 0 {
		ks.ns.indexesBehind.CompareAndSwap(ks, nil)
		return Waiting
	}
	paused := s.opts.Paused != nil && s.opts.Paused(ks.ns.id)
	if paused || ks.ns.CopyState().CheckWritable() != nil || !ks.ns.exclusiveLockFree() || time.Now().Before(state.retryAt) {
		return Waiting
	}
	backlog, err := s.opts.Indexer.Maintain(&IndexJob{tx, DB{ks, db}})
	switch {
	case err == nil:
	case errors.Is(err, errRemapped), isCopyRefusal(err), isStoreRefusal(err):
		backlog = Waiting
	case errors.Is(err, errScript):
		backlog, state.retryAt = Waiting, time.Now().Add(time.Second)
	default:
		s.opts.Logger.Error("maintain search indexes", "namespace_id", ks.ns.id, "database", db, "err", err)
		backlog, state.retryAt = Waiting, time.Now().Add(sweepRetryDelay)
	}
	if backlog == Behind {
		ks.ns.indexesBehind.Store(ks)
	} else {
		ks.ns.indexesBehind.CompareAndSwap(ks, nil)
	}
	return backlog
}

// catchUpIndexes is called by a client's write before it takes its locks. It does the background work until that is no longer
// Behind. All of the namespace's writers wait here, so the backlog can only shrink.
func (n *Namespace) catchUpIndexes() {
	ks, deadline := n.indexesBehind.Load(), time.Now().Add(catchUpTimeMax)
	if ks == nil {
		return
	}
	ks.indexes.job.Lock()
	defer ks.indexes.job.Unlock()
	for n.indexesBehind.Load() == ks && time.Now().Before(deadline) && !n.store.RoleChangeOrClosePending() {
		if n.store.indexing.step(new(Tx), ks) != Behind {
			return
		}
	}
}

// IndexJob runs the transactions of one call of Indexer.Maintain. A database has one job at a time, during which the node's role
// doesn't change.
type IndexJob struct {
	tx *Tx
	db DB
}

// Namespace returns the namespace that the job works for.
func (j *IndexJob) Namespace() *Namespace { return j.db.ks.ns }

// Run calls f in a transaction that has locked the keys, and commits it.
func (j *IndexJob) Run(keys [][]byte, f func(IndexRows)) (err error) {
	tx, ns := j.tx, j.db.ks.ns
	o := TxOptions{Write: true, background: true}
	for _, key := range keys {
		o.Hashes = append(o.Hashes, HashKey(j.db.i, key))
	}
	if !ns.Begin(tx, o) {
		return errScript
	}
	defer ns.store.recoverAsError(&err)
	defer tx.End()
	if tx.purged || tx.DB(j.db.i) != j.db {
		return errRemapped
	}
	if err := tx.checkCopyWritable(); err != nil {
		return err
	}
	tx.isImport = true // An import forbids changes to keys, but its indexes must be built.
	func() {
		defer refuseOnPanic(ns)
		f(Indexes(tx, j.db))
	}()
	tx.opts.Frees = tx.indexes.bytes <= 0
	return tx.Commit(Later)
}
