package command

import (
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/internal/storage/evict"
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
	e := b.ex
	sc := b.sc
	s := b.parts[0].session
	e.beginBatch(sc, b.parts, b.handle)
	if !b.data {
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
	sc.ctx.Tx = &sc.tx
	b.onlyFrees = locks.Frees
	if sc.changes.Listen(&s.ns.state.tracking, &sc.tx, b.parts[0].isMulti && s.multi.switchesTracking()) {
		sc.ctx.changes = &sc.changes
	}
	return true
}

// commitAndUnlock commits the batch unless it has failed, and releases its locks. It takes no other key lock.
func (b *batch) commitAndUnlock() {
	e, sc := b.ex, b.sc
	if b.data && b.err == nil {
		b.err = e.commit(sc, b.parts)
	}
	sc.endBatch(b.parts[0].session.ns.state, b.err)
	if took := sc.timing.uncharged; took > 0 {
		sc.timing.uncharged = 0
		b.parts[0].session.chargeExecution(took, e.elapsed())
	}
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
	e := b.ex
	sc := b.sc
	parts := b.parts
	if b.dropsCaches {
		defer invalidateSessions(parts)
	}
	if b.err != nil {
		if sc.crossConnection {
			e.withdrawBlocked(parts)
		}
		if e.restartBatch(sc, parts, b.handle, b.data, b.onlyFrees, b.err) {
			return
		}
		e.failBatch(sc, parts, b.err)
	} else if b.data && sc.tx.LogIndex() > 0 {
		e.outage.End()
		for i := range parts {
			parts[i].session.recordWrite(position.In(b.handle.Store(), sc.tx.LogIndex()))
		}
	}
	e.showEffects(sc)
	e.stats.recordBatch(parts, took)
	b.recordInFrames()
}

// commit commits the batch's transaction and waits until it is durable. A batch that several connections share doesn't
// wait. It only records the log index that its replies depend on, and the event loop waits for that entry.
func (e *Executor) commit(sc *scratch, parts []batchPart) (err error) {
	defer e.recoverCommit(parts, &err)
	s := parts[0].session
	if !sc.crossConnection {
		hasMessages := len(sc.published) > 0
		err = e.commitAndPublish(sc, parts, s.ns.durability)
		if errors.Is(err, store.ErrMaybe) && !sc.tx.Wrote() && !hasMessages {
			return errReadUnconfirmed
		}
		return err
	}
	err = e.commitAndPublish(sc, parts, store.Later)
	sc.hadNoWrite = sc.hadNoWrite || sc.tx.LogIndex() == 0
	if err == nil && s.ns.durability != store.Async {
		sc.awaitIndex = max(sc.awaitIndex, sc.tx.DependencyIndex())
	}
	return err
}

// commitAndPublish commits, and queues the batch's keyspace events and messages while it still holds the locks. The
// events of a key are therefore in the order of its writes.
func (e *Executor) commitAndPublish(sc *scratch, parts []batchPart, durability store.Durability) error {
	s := parts[0].session
	hasMessages := sc.ctx.eventCount() > 0 || len(sc.published) > 0
	hasEffects := !sc.journal().IsEmpty()
	hasManyRows := sc.hasManyRows(parts)
	if !hasMessages && !hasEffects && !hasManyRows {
		return sc.tx.Commit(durability)
	}
	var err error
	timer := &sc.timing.afterCalls
	if hasManyRows {
		began := time.Now()
		timer.Start(func() time.Duration { return time.Since(began) }) // Other transactions' goroutines read this clock too.
		err = store.CommitTimed(&sc.tx, timer)
	} else {
		err = sc.tx.Commit(store.Later)
		timer.Start(e.elapsed)
	}
	if err == nil && hasEffects {
		sc.showEffectsUnderLocks()
	}
	costly := sc.hasCostlyMessages()
	if err == nil && hasMessages && !costly {
		e.publishEvents(sc, s)
	}
	sc.timing.uncharged = timer.Stop()
	if err != nil {
		return err
	}
	if costly {
		e.publishInTurn(sc, s)
	}
	return sc.tx.WaitDurable(durability)
}

// runBatchTx executes a batch: it takes the locks, calls the commands and commits. Each element of parts holds one
// session's commands, and all sessions belong to one namespace. If data is false, no command uses the store, and there
// is no transaction. A batch may end early, so batchPart.done says how many commands were executed.
func (e *Executor) runBatchTx(sc *scratch, parts []batchPart, handle StoreHandle, data bool) {
	b := batch{ex: e, sc: sc, parts: parts, handle: handle, data: data}
	began := e.elapsed()
	if data && !sc.crossConnection { // A Batcher has already preloaded its rows.
		sc.preloader.preloadNow(e, &parts[0], handle.Store())
	}
	if data && !bindToOneShard(parts) {
		b.runOnShards(began)
		return
	}
	if !b.begin(!sc.lacksTurn()) {
		sc.abandon(parts)
		return
	}
	b.err = sc.callAndMeasure(parts)
	b.commitAndUnlock()
	b.finish(e.elapsed() - began)
}

// beginBatch prepares the context that the commands of a batch share.
func (e *Executor) beginBatch(sc *scratch, parts []batchPart, handle StoreHandle) {
	for i := range parts {
		if parts[i].session.ns.restrictions != nil {
			sc.nowNS = e.env.Clock().UnixNano()
			break
		}
	}
	for i := range parts {
		part := &parts[i]
		part.replyStart = part.session.Out.Len()
		part.done = 0
		part.session.sequence.BeginBatch()
		part.caching = part.session.tracking.Caching
	}
	sc.margin = marginUndecided
	sc.messages = messageCost{}
	sc.ctx = Ctx{Env: e.env, ex: e, handle: handle, scratch: sc, crossConnection: sc.crossConnection}
	isPipeline := len(parts[0].plan) > 1 && !parts[0].isMulti
	sc.ctx.shared = sc.crossConnection || len(parts) > 1 || isPipeline
	sc.ctx.Ctx.Env = &e.env.Data
	sc.ctx.Client = &sc.ctx
}

// endBatch adds the batch's keyspace hits and misses to the statistics, and ends the batch's transaction, if any, which
// releases the locks. st is nil for a session without a namespace. err is the batch's result.
func (sc *scratch) endBatch(st *namespaceState, err error) {
	sc.published = nil
	if st != nil {
		if err == nil {
			st.counters.CountLookups(&sc.ctx.Looks)
		}
		if n := sc.ctx.Limited; n > 0 && !errors.Is(err, errSplit) && !errors.Is(err, errRestartBatch) {
			st.counters.AddQuotaRefusals(uint64(n))
		}
	}
	if sc.ctx.Tx == nil {
		return
	}
	sc.finishWaiters(err)
	sc.cursors.End(err == nil)
	sc.diskReads += sc.tx.SlowReads()
	sc.dependsOn = sc.tx.DependencyIndex()
	sc.reserved.release() // Before the locks, or the next writer of these keys could be refused for quota that is free.
	sc.tx.End()
	sc.trimKeyBuffers()
}

func prepareForSet(b *batch, bytesMax int) (joins bool, err error) {
	defer b.ex.recoverCommit(b.parts, &err)
	return store.PrepareForSet(&b.sc.tx, bytesMax), nil
}

// buildTxOptions returns the options of the batch's store transaction, including the hashes of all keys to lock.
func (sc *scratch) buildTxOptions(parts []batchPart, handle StoreHandle) store.TxOptions {
	sc.hashes = sc.hashes[:0]
	r := store.TxOptions{Revision: handle.View().Revision(), Frees: true, Gathered: sc.crossConnection, Waits: sc.onWait, Memory: parts[0].session.MemoryAccount()}
	sc.admission = parts[0].session.place.admission // A copy, because AUTH in a transaction changes the session's.
	r.Work = sc.work
	r.Flush = parts[0].session.sharedFlush
	r.Admission = &sc.admission
	if sc.work == nil {
		sc.yielding.StartYielding(sc.ctx.ex.yield)
		r.Work = &sc.yielding
		r.Yields = true
	}
	for i := range parts {
		part := &parts[i]
		db := part.session.DB
		if part.isMulti {
			sc.hashes = part.appendWatchLocks(sc.hashes)
		}
		part.keys = 0
		for k := range part.plan {
			p, args := &part.plan[k], part.cmds[k].Args
			r.Bytes += len(part.cmds[k].Raw)
			if p.kind != kindData {
				db = part.dbAfter(p, db, args)
				continue
			}
			r.Write = r.Write || p.flags&family.FlagWrite != 0
			r.Script = r.Script || p.script != nil
			r.Exclusive = r.Exclusive || p.flags&family.FlagExclusive != 0 || part.session.request.exclusive
			r.Frees = r.Frees && !p.cmd.needsDiskSpace()
			sc.positions = p.cmd.Keys.Positions(args, sc.positions[:0])
			r.Walks = r.Walks || len(sc.positions) == 0
			part.keys += len(sc.positions)
			for _, at := range sc.positions {
				sc.hashes = append(sc.hashes, store.HashKey(db, args[at]))
			}
			if p.cmd.Other == nil {
				continue
			}
			if other, ok := p.cmd.Other(args); ok {
				for _, at := range sc.positions {
					sc.hashes = append(sc.hashes, store.HashKey(other, args[at]))
				}
			}
		}
	}
	if b := &parts[0].session.ns.shard.blocked; r.Write && !r.Exclusive && b.HasDestinations() {
		sc.hashes = b.AppendDestinationLocks(sc.hashes, sc.plannedKeys(parts))
	}
	r.Hashes = sc.hashes
	return r
}

// appendWatchLocks appends the hashes of the session's watched keys, which EXEC must lock too.
func (part *batchPart) appendWatchLocks(dst []uint64) []uint64 {
	return part.session.multi.watched.AppendHashes(dst)
}
