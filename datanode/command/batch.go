package command

import (
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/position"
	"github.com/atolldb/atoll/datanode/internal/evict"
	"github.com/atolldb/atoll/datanode/store"
)

// batch is one execution of planned commands. Its steps are begin, the calls of the commands, commitAndUnlock and finish.
// runBatchTx takes them in a row. A Batcher interleaves the steps of several namespaces' batches.
type batch struct {
	ex     *Executor
	sc     *scratch
	parts  []batchPart
	handle StoreHandle
	data   bool  // The batch has a store transaction.
	err    error // The result so far. After an error, nothing is committed.

	onlyFrees   bool // No command adds data.
	dropsCaches bool // The clients may have missed invalidations.
}

// begin takes the batch's locks, and opens its transaction. It returns false if the store has refused that, or if a lock is taken
// and mayWait is false.
func (b *batch) begin(mayWait bool) bool {
	e, sc, s := b.ex, b.sc, b.parts[0].session
	if e.beginBatch(sc, b.parts, b.handle); !b.data {
		return true
	}
	if s.ns.notify != 0 {
		sc.events.Begin(s.ns.wantsEvent)
		sc.ctx.Events = &sc.events
	}
	sc.ctx.NS = s.namespaceIn(b.handle.Store())
	sc.ctx.NS.SetDurability(s.ns.durability, b.handle.View().Revision())
	locks := sc.buildTxOptions(b.parts, b.handle)
	locks.NoWait = !mayWait
	var tracker *evict.Tracker
	if r := s.ns.restrictions; r != nil && r.evicts {
		tracker = sc.prepareEviction(e.eviction, s, &locks)
	}
	if !sc.ctx.NS.Begin(&sc.tx, locks) {
		return false
	}
	sc.tx.SetEvictionTracker(tracker)
	sc.ctx.Tx, b.onlyFrees = &sc.tx, locks.Frees
	if sc.changes.Listen(&s.ns.state.tracking, &sc.tx) {
		sc.ctx.changes = &sc.changes
	}
	return true
}

// commitAndUnlock commits the batch unless it has failed, and releases its locks. It takes no other lock.
func (b *batch) commitAndUnlock() {
	e, sc := b.ex, b.sc
	if b.data && b.err == nil {
		b.err = e.commit(sc, b.parts)
	}
	sc.endBatch(b.parts[0].session.ns.state, b.err)
	if b.data && b.err != nil && sc.deferUnconfirmed(b.parts, b.handle, b.err) {
		b.err = nil
	}
	b.dropsCaches = sc.ctx.changes != nil && !(e.sessions.tracked.IsCurrentStore(b.handle.Store()) && keepInvalidations(b.parts, b.err))
	if sc.ctx.Events != nil {
		sc.events.End()
	}
	sc.ctx = Ctx{}
}

// finish records the batch's writes and statistics. If the batch has failed, finish restarts it or replies with the error, so the
// caller must hold no locks. took is the batch's duration.
func (b *batch) finish(took time.Duration) {
	e, sc, parts := b.ex, b.sc, b.parts
	if b.dropsCaches {
		defer invalidateSessions(parts)
	}
	if b.err != nil {
		denials := sc.denials
		sc.denials = nil // A restarted batch meets its denials again.
		if sc.crossConnection {
			withdrawBlocked(parts)
		}
		if e.restartBatch(sc, parts, b.handle, b.data, b.onlyFrees, b.err) {
			return
		}
		sc.denials = denials
		e.failBatch(sc, parts, b.err)
	} else if b.data && sc.tx.LogIndex() > 0 {
		for i := range parts {
			parts[i].session.recordWrite(position.In(b.handle.Store(), sc.tx.LogIndex()))
		}
	}
	e.flushDenials(sc)
	e.stats.recordBatch(parts, took)
}

// commit commits the batch's transaction and waits until it is durable. A batch that several connections share doesn't
// wait. It only records the log index that its replies depend on, and the event loop waits for that entry.
func (e *Executor) commit(sc *scratch, parts []batchPart) (err error) {
	defer e.recoverCommit(parts, &err)
	s := parts[0].session
	if !sc.crossConnection {
		hasMessages := len(sc.published) > 0
		err = e.commitAndPublish(sc, s, s.ns.durability)
		if errors.Is(err, store.ErrMaybe) && !sc.tx.Wrote() && !hasMessages {
			return errReadUnconfirmed
		}
		return err
	}
	err = e.commitAndPublish(sc, s, store.Later)
	sc.hadNoWrite = sc.hadNoWrite || sc.tx.LogIndex() == 0
	if err == nil && s.ns.durability != store.Async {
		sc.awaitIndex = max(sc.awaitIndex, sc.tx.DependencyIndex())
	}
	return err
}

// commitAndPublish commits, and queues the batch's keyspace events and messages while it still holds the locks. The
// events of a key are therefore in the order of its writes.
func (e *Executor) commitAndPublish(sc *scratch, s *Session, durability store.Durability) error {
	if sc.ctx.eventCount() == 0 && len(sc.published) == 0 {
		return sc.tx.Commit(durability)
	}
	if err := sc.tx.Commit(store.Later); err != nil {
		return err
	}
	e.publishEvents(sc, s)
	return sc.tx.WaitDurable(durability)
}
