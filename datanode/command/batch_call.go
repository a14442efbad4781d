package command

import (
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// This file calls the commands of a batch that has its locks. The functions are in the order in which a command passes them.

// callAndMeasure calls the commands of a batch that has its locks, and counts their time for the namespace.
func (sc *scratch) callAndMeasure(parts []batchPart) error {
	e := sc.ctx.ex
	c := &sc.ctx
	s := parts[0].session
	st := s.ns.state
	e.stats.startTiming(c)
	if c.slowThreshold == timingOff {
		c.since = e.elapsed()
	}
	sc.timing = batchTiming{began: c.since}
	if st == nil {
		return e.callBatchCommands(sc, parts)
	}
	execution := s.ns.execution // A command of the batch may change the session's token.
	if !c.crossConnection && s.takesTurns() {
		sc.timing.endBy = c.since + limitedBatchMax
	}
	long := sc.work == nil && !s.kind.has(ignoresExecutionLimit) && (usesData(parts[0].plan) || parts[0].isMulti)
	if long {
		execution.Begin(c.since)
		st.usage.MarkForReport()
	}
	err := e.callBatchCommands(sc, parts)
	sc.showEffectsBeforeCommit(s, err)
	now := c.since // The end of the last call that has returned, if calls are timed.
	if long || err != nil || c.slowThreshold == timingOff || c.changes != nil {
		now = e.elapsed()
	}
	took, calls := now-sc.timing.began, -sc.timing.slowCalls
	if long {
		execution.End(now)
	} else {
		addExecutionTime(execution, s.kind, took, now)
	}
	for i := range parts {
		calls += parts[i].done
	}
	if s.ns.sharded && !s.isExempt() {
		sc.countShardLoad(s, calls+sc.timing.slowCalls, took)
	}
	if calls > 0 {
		execution.Observe((took-sc.timing.slowTime)/time.Duration(calls), calls)
	}
	if err == nil && !c.crossConnection { // The next batch needn't wait for the commit. After an error, this one may run again.
		sc.endTurn(&parts[0], took)
	}
	return err
}

// callBatchCommands calls the commands of all sessions in a batch, and stops early if the replies or the written rows get large.
// After an error the batch must not be committed.
func (e *Executor) callBatchCommands(sc *scratch, parts []batchPart) (err error) {
	if sc.multiShard != nil {
		return sc.multiShard.callSegments()
	}
	defer e.recoverCommand(sc, parts, &err)
	replyBytes, prefetched := 0, 0
	for i := range parts {
		if i == prefetched {
			prefetched += sc.prefetchIntoCPUCache(parts[i:])
		}
		sc.currentPart = i
		part := &parts[i]
		began := sc.ctx.since + sc.messages.total
		more, err := e.callSessionCommands(sc, part, e.limits.RunBytes-replyBytes, len(parts) > 1 || part.isMulti && sc.crossConnection)
		if err != nil {
			sc.noteDiscardedScripts(part.session, part.plan[:part.done], !sc.ctx.shared)
			return part.splitIfSharedTransaction(sc, err)
		}
		took := sc.ctx.since + sc.messages.total - began
		part.session.batcher.heavy = took > heavyCommandTime*time.Duration(max(part.done, 1))
		replyBytes += part.session.Out.Len() - part.replyStart
		if !more {
			break
		}
	}
	if sc.ctx.Tx == nil { // Without a transaction there is no commit to wait for, so publish a MULTI's messages now.
		e.publishEvents(sc, parts[0].session)
	}
	return nil
}

// callSessionCommands calls one session's commands until their replies exceed room bytes or the transaction gets large. more
// reports whether the batch may go on. others is true if the batch may also have commands of other sessions.
func (e *Executor) callSessionCommands(sc *scratch, part *batchPart, room int, others bool) (more bool, err error) {
	s := part.session
	sc.beginPart(part)
	if part.isMulti {
		return e.callTransaction(sc, part, room, others)
	}
	for i := range part.plan {
		sc.work.Start(e.budgetFor(part.plan[i].repeated))
		answered, err := e.answerCommand(sc, part, i, others)
		if !answered {
			return false, err
		}
		sc.work.Stop()
		if s.ns.restrictions != nil {
			if err := sc.checkCommandGrowth(s, &part.plan[i], others); err != nil {
				return false, err
			}
		}
		s.room.releaseRoom()
		if s.conn.closing || sc.batchIsFull(part, room) {
			return false, nil
		}
	}
	return true, e.endPart(sc, part)
}

// callTransaction takes the place of callSessionCommands for the queued commands of a transaction.
func (e *Executor) callTransaction(sc *scratch, part *batchPart, room int, others bool) (more bool, err error) {
	s, tx := part.session, sc.ctx.Tx
	switch {
	case tx == nil:
	case part.watchChanged || s.multi.watched.Changed(tx):
		if !sc.crossConnection {
			return false, errChanged
		}
		part.skipTransaction()
		return true, nil
	case s.multi.watched.MayChangeAtCommit(tx): // The next batch can tell.
		return false, nil
	case s.ns.sharded && !s.multi.committedOnPrimary() && !s.multi.queuedSpan.Within(s.ns.shard.Slots):
		panic("command: a transaction has reached a shard that doesn't have its slot") // Its writes would be lost.
	}
	sc.work.Start(e.budgetFor(s.multi.called == len(part.plan)))
	if !s.RepliesSuppressed() {
		s.Out.Array(len(part.plan))
	}
	for i := range part.plan {
		part.plan[i].repeated = i < s.multi.called
		if part.plan[i].mayReadEffects() {
			sc.showEffectsEarly()
		}
		answered, err := e.answerCommand(sc, part, i, others)
		if !answered {
			return false, err
		}
		s.multi.called = max(s.multi.called, part.done)
		if err := store.CheckTxSize(tx); err != nil {
			return false, err
		}
	}
	if err := e.endPart(sc, part); err != nil {
		return false, err
	}
	sc.work.Stop()
	return !sc.batchIsFull(part, room), nil
}

// beginPart prepares the batch for the commands of the part's session.
func (sc *scratch) beginPart(part *batchPart) {
	s := part.session
	sc.ctx.bindSession(s)
	if s.cancelAttemptStop(waitRoom) { // A batch that has failed is being executed again, from an earlier command.
		s.room.releaseRoom()
	}
	s.cancelAttemptStop(waitBackfill)
	s.cancelAttemptStop(nextStep)
	if sc.ctx.changes != nil {
		if s.mayReceiveInvalidations() {
			sc.changes.SendHeld()
		}
		s.tracking.WriteInvalidations(s.Out, s.RepliesSuppressed(), true)
		part.replyStart = s.Out.Len()
	}
}

// endPart checks what the part's commands have added, and serves the clients that are blocked on their keys.
func (e *Executor) endPart(sc *scratch, part *batchPart) error {
	if err := sc.checkTransactionGrowth(part); err != nil {
		return err
	}
	if sc.blocking.HasReadyKeys() {
		e.serveWaiters(sc, part.session)
	}
	return nil
}

// batchIsFull reports whether the batch must end before its next request. The part's replies may take room bytes.
func (sc *scratch) batchIsFull(part *batchPart, room int) bool {
	if part.session.Out.Len()-part.replyStart > room {
		return true
	}
	if sc.ctx.Tx != nil && sc.tx.SizeExceeds(sc.ctx.ex.limits.RunBytes) {
		return true
	}
	if sc.messagesFillBatch() {
		return true
	}
	return sc.batchTimeIsUp() || sc.timeSliceIsUp() || sc.journal().IsHalfFull()
}

// answerCommand checks the namespace's limits for command i of a part, and writes its reply. If answered is false, either the batch
// has failed or the session's outcome says why.
func (e *Executor) answerCommand(sc *scratch, part *batchPart, i int, others bool) (answered bool, err error) {
	s := part.session
	p, cmd := &part.plan[i], &part.cmds[i]
	s.sequence.BeginCommand()
	sc.work.AllowForArguments(len(cmd.Args), len(cmd.Raw))
	if s.ns.restrictions != nil && p.kind != kindRefused {
		sc.checkLimitsOnce(s, p, cmd)
		if s.attemptStopped() {
			return false, nil
		}
		if part.isMulti && p.kind == kindRefused {
			return false, Error(p.refusal)
		}
	}
	start := s.Out.Len()
	switch p.kind {
	case kindRefused:
		(&candidate{ex: e, session: s, cmd: p.cmd, args: cmd.Args}).logRefusal(sc, p.refusal)
		s.replyRefusal(p)
	case kindQueue:
		s.queueForExec(p.cmd, cmd)
	case kindAnswered:
		s.Out.TakeErrorFlag()
		s.Out.RawReply(s.multi.primaryReplies[i])
		p.failed = s.Out.TakeErrorFlag()
	default:
		err := e.callCommand(sc, part, i, others)
		if err != nil || s.outcome.reason == waitBackfill || s.outcome.reason == nextStep {
			return false, err
		}
	}
	if part.isMulti && s.RepliesSuppressed() {
		s.suppressQueuedReply(p, start)
	}
	part.done = i + 1
	p.end = s.Out.Len()
	p.repeated = true // In case the batch is discarded.
	return true, nil
}

// callCommand calls command i of one session's commands in a batch. It then serves the clients that are blocked on the
// keys that the command has written.
func (e *Executor) callCommand(sc *scratch, part *batchPart, i int, others bool) error {
	c := &sc.ctx
	s := part.session
	p := &part.plan[i]
	args, at := part.cmds[i].Args, s.Out.Len()
	if s.Out.Overflowed() && !part.isMulti { // An earlier reply was lost, so nothing more is executed.
		s.replaceOversizedReply(at, family.FlagReadOnly)
		p.failed = true
		return nil
	}
	if w := s.block.waiter.Load(); w != nil { // A blocked command is being retried.
		args = w.Call.args
		c.Waited = true
		c.BlockedOn = w.On()
		p.retried = true
	}
	s.tracking.BeginCommand()
	if refusal := e.invoke(sc, c, p, args); refusal != noRefusal && part.isMulti && !s.multi.committedOnPrimary() {
		return refusal
	}
	if s.Out.Overflowed() {
		if err := part.handleOverflow(i, at, others); err != nil {
			return err
		}
	}
	if part.isMulti {
		sc.noteMarginUse(s.ns.restrictions, p, s.Out.Bytes()[min(at, s.Out.Len()):])
	} else {
		if sc.blocking.HasReadyKeys() {
			e.serveWaiters(sc, s)
		}
		if c.changes != nil {
			s.tracking.WriteOwnInvalidations(s.Out, s.RepliesSuppressed(), at)
		}
	}
	s.resetClientCaching(p.cmd)
	return nil
}
