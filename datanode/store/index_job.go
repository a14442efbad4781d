package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store/internal/background/duequeue"
	"github.com/atolldb/atoll/datanode/store/internal/cache/listcache"
	"github.com/atolldb/atoll/datanode/store/internal/cache/slotcache"
	"github.com/atolldb/atoll/internal/base/retry"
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
	// A database that is Waiting is tried again after a tenth of the time that it has waited, but at least this often.
	indexWaitMax = 10 * time.Second
	// catchUpTimeMax is how long a write may wait for background work that is Behind.
	catchUpTimeMax = time.Second
)

// errRemapped means that FLUSHDB or SWAPDB has taken an IndexJob's keyspace from its database.
var errRemapped = errors.New("the database has another keyspace")

// indexing is the store's state for all search indexes.
type indexing struct {
	store    *Store
	none     coverage // Keyspaces without an index point to it.
	catalogs *slotcache.Cache[Catalog]
	lists    *listcache.Cache

	live         *slotcache.Cache[*liveIndexRows]
	liveBytesMax int // For one keyspace.

	// queue has the keyspaces that may have background work, by the time since opened. A replica collects them until it becomes the primary.
	queue  duequeue.Queue[*keyspace]
	opened time.Time
}

func (x *indexing) init(s *Store) {
	x.opened = time.Now()
	blocks := s.opts.BlockCache // A cached list replaces reads of blocks, so it takes their memory.
	x.store = s
	x.lists = listcache.New(int(blocks.MaxSize()/2), blocks.Reserve)
	x.catalogs = slotcache.New[Catalog](int(blocks.MaxSize()/5), blocks.Reserve)
	x.liveBytesMax = int(blocks.MaxSize() / 8)
	x.live = slotcache.New[*liveIndexRows](x.liveBytesMax, blocks.Reserve)
}

// observeRow is called for each index row that the log entry with the given index writes or deletes.
func (x *indexing) observeRow(ks *keyspace, kind byte, key []byte, index uint64) {
	if kind == kindIndex && isPending(key[len(ks.prefix)+1:]) {
		ks.indexes.pending.changes.Add(1)
		ks.indexes.dropped.Add(1)
	}
	if kind == kindSchema {
		x.forgetCatalog(ks)
		x.live.Remove(&ks.indexes.live) // It would keep the rows of a dropped index, which are deleted by range.
	} else if end := len(key) - listNameBytes; end > 0 {
		x.lists.Changed(key[:end], binary.BigEndian.Uint64(key[end:]), index)
	}
	x.enqueue(ks)
}

func (x *indexing) enqueue(ks *keyspace) { x.queue.Schedule(&ks.indexes.queued, 0) }

// run does the indexes' background work until ctx ends. Databases take turns, with one step each.
func (x *indexing) run(ctx context.Context) {
	tx := new(Tx)
	for range retry.Ticks(ctx, indexJobEvery) {
		for backlog := Working; backlog >= Working; {
			backlog = x.round(ctx, tx)
		}
	}
}

// round gives each keyspace that is due one step, and returns the largest backlog.
func (x *indexing) round(ctx context.Context, tx *Tx) (largest Backlog) {
	if x.store.opts.Indexer == nil || x.store.Role() != Primary {
		return Idle
	}
	now := time.Since(x.opened)
	for _, ks := range x.queue.TakeDue(int64(now)) {
		if ctx.Err() != nil {
			return Idle
		}
		if !ks.takesIndexWork() {
			ks.ns.indexesBehind.CompareAndSwap(ks, nil)
			continue
		}
		endStep, admitted := ks.ns.beginStep(work.Index)
		if !admitted { // The namespace's keyspace that has waited longest gets the next turn.
			x.queue.Schedule(&ks.indexes.queued, int64(ks.indexes.steppedAt))
			continue
		}
		ks.indexes.steppedAt = now
		backlog := x.tryStep(tx, ks)
		endStep()
		x.reschedule(ks, backlog, now)
		largest = max(largest, backlog)
		x.store.opts.Yield()
	}
	return largest
}

// takesIndexWork reports whether the keyspace belongs to a writable database. scheduleBackgroundWork is called when it does again.
func (ks *keyspace) takesIndexWork() bool {
	if ks.isRemoved() || ks.dropped.Load() || ks.detached.Load() != nil {
		return false
	}
	return ks.ns.CopyState().CheckWritable() == nil
}

// tryStep is step for a caller that holds no locks.
func (x *indexing) tryStep(tx *Tx, ks *keyspace) Backlog {
	in := x.store.Enter()
	if in == nil {
		return Idle
	}
	defer in.Leave()
	// Waiting for this namespace's writers would delay the work of all others.
	if x.store.Role() != Primary || !ks.indexes.job.TryLock() {
		return Waiting
	}
	defer ks.indexes.job.Unlock()
	return x.step(tx, ks)
}

// reschedule queues a keyspace again after a step, unless its work is done.
func (x *indexing) reschedule(ks *keyspace, backlog Backlog, now time.Duration) {
	state := &ks.indexes
	if backlog == Waiting {
		state.waitingSince = cmp.Or(state.waitingSince, now)
		x.queue.Schedule(&state.queued, int64(now+min((now-state.waitingSince)/10, indexWaitMax)))
		return
	}
	state.waitingSince = 0
	if backlog != Idle {
		x.enqueue(ks)
	}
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
	defer ks.ns.startTimer(tx, work.Index)()
	backlog, err := s.opts.Indexer.Maintain(&IndexJob{tx, DB{ks, db}})
	switch {
	case err == nil:
	case errors.Is(err, errRemapped), isCopyRefusal(err), isStoreRefusal(err):
		backlog = Waiting
	case errors.Is(err, errScript):
		backlog = Waiting
		state.retryAt = time.Now().Add(time.Second)
	default:
		ks.ns.reportFailure(taskIndexes, err)
		backlog = Waiting
		state.retryAt = time.Now().Add(sweepRetryDelay)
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
