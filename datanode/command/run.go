package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/work"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// The path of a command, such as SET.
//
// The simple way is to execute a pipeline one command at a time: lock the key, write, commit, reply. But the locks, the
// log entry and the commit cost more than the SET itself. So consecutive commands form a batch, which has one set of
// locks, one store transaction and one commit. The functions below are in the order in which a SET passes them:
//
//  1. Execute cuts the pipeline that package resp has read into batches. After each attempt it acts on the outcome
//     (outcome.go): it goes on, waits (wait.go), or leaves the session to be handed off.
//  2. attemptBatch acquires a store handle, and has the commands of the next batch admitted (admission.go).
//  3. runBatchTx preloads the rows that are on disk (batch_preload.go), and takes the batch through the steps in batch.go.
//     The first locks the keys of all planned commands, and opens the transaction.
//  4. callBatchCommands, callSessionCommands and callCommand check the namespace's limits for each command, and invoke calls its function.
//     SET's is in family/string.go. It writes rows into the transaction and +OK into the session's reply buffer.
//  5. batch.commitAndUnlock writes the transaction as one log entry, and waits until it is as durable as the namespace requires.
//  6. batch.finish records statistics. The caller of Execute then sends the replies.
//
// A batch has one part for each session. Execute makes batches of one part. A Batcher (batcher.go) combines the
// commands of many connections, and enters the path at step 3.
//
// What must hold:
//
//   - No reply is sent before its batch is committed. If the commit fails, the error replaces the buffered replies of
//     the batch's data commands (batch_failure.go).
//   - A batch takes its locks before its first command, and later only free ones (store.LockKey), so no command waits for a lock.
//   - A batch sees one store and one view, and the view is at least as new as the data. The grant is checked against
//     that view, so a revoked token fails at the next batch.
//   - Every path releases the handle exactly once, and before it waits for a client, a pause or a new primary. A change
//     of the node's role waits for all handles.
//   - A command is only tried again if it has certainly changed nothing. Its session's outcome says why (outcome.go).
//
// The side cases are in other files. execute_standalone.go has commands without a transaction, forward_*.go has writes
// on a replica, blocking*.go has commands such as BLPOP, primary_change_*.go has batches that a failover interrupts,
// eviction_wait.go has writes to a full cache, and placement.go has namespaces that move or are in another group.

// Execute runs the commands of one pipeline in order and writes their replies to s.Out. It calls flush between two
// batches if many bytes are buffered, and returns flush's error. It may leave a blocked command in s.Suspension.
func (e *Executor) Execute(ctx context.Context, s *Session, cmds []redcon.Command, flush func() error) error {
	all := len(cmds)
	s.activity.commands.Add(uint64(all))
	s.output.flush, s.output.flushed, s.pubsub.synced, s.writes.sharedKnown = flush, 0, false, false
	defer e.endPipeline(s)
	for len(cmds) > 0 && !s.conn.ending() {
		last, answered := s.outcome, 0
		if s.kind.has(servesReplica) && last.reason.leavesWaitToReplica() {
			return nil
		}
		if s.kind.has(servesRouter) && last.reason == waitPrimary {
			e.refuseRouted(s, cmds[0].Args)
			return nil
		}
		if s.stopAttempt(proceed); last.reason.isWait() {
			cmd := find(e.table.byName, cmds[0].Args[0])
			s.request.mayBlock = cmd != nil && cmd.MayBlock(cmds[0].Args)
		}
		switch last.reason {
		case proceed, replan:
			answered = e.attemptBatch(ctx, s, cmds)
			if s.turn.End(); s.ns.sharded && answered > 0 {
				e.syncBroadcast(ctx, s)
			}
		case overBudget:
			s.request.long = true
			s.request.ratesCharged = true
		case sendReplies:
			s.flushBeforeWait()
		case handOff:
			e.prepareHandoff(s, *last.owner, cmds, len(cmds) < all)
			return nil
		case waitPrimary:
			e.awaitPrimary(ctx, s)
		case waitSeal, waitArrival:
			e.backOffDuringMove(ctx, s, last.reason)
		case waitShard:
			answered = s.route.client.finish(ctx)
		case waitRoom:
			e.evictUntilFits(ctx, s)
		case waitOwnWrite:
			answered = e.awaitForwardedWrites(ctx, s)
		case waitKeys:
			if answered = e.awaitServed(ctx, s); s.outcome.reason == waitKeys {
				s.Suspension.cmds = cmds
				s.activity.commands.Add(-uint64(len(cmds))) // They are counted when they run.
				return nil
			}
		default:
			_ = e.wait(ctx, s, last.reason, last.waited, last.until) // The next attempt finds out whether the reason still holds.
		}
		e.finishAttempt(ctx, s, cmds, answered)
		if cmds = cmds[answered:]; len(cmds) > 0 && s.Out.Len() > e.limits.RunBytes/16 {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// finishAttempt updates the session after an attempt or a wait has answered n of the commands. If n is 0, the first command
// will be tried again.
func (e *Executor) finishAttempt(ctx context.Context, s *Session, cmds []redcon.Command, n int) {
	switch {
	case n > 0:
		e.removeWaiter(s)
		if s.request = (requestState{}); s.outcome.reason != waitRoom {
			s.room.releaseRoom()
		}
	case s.request.args != nil:
		cmds[0].Args = s.request.args
	}
	e.stats.countErrors(s)
	if s.auth.penalty > 0 {
		s.conn.sleep(ctx, s.auth.penalty)
		s.auth.penalty = 0
		e.guard.EndDelay(s.Peer.Remote)
	}
	e.logOverflowed(s)
}

// endPipeline releases what an unanswered command holds when Execute returns.
func (e *Executor) endPipeline(s *Session) {
	s.turn.End()
	s.room.releaseRoom()
	s.pubsub.synced = false
	if s.Suspension.cmds == nil {
		e.removeWaiter(s)
	}
	if s.Touch(e.env.Clock()); s.conn.ending() {
		e.BeginClose(s)
	}
}

// attemptBatch executes the longest prefix of cmds that forms one batch, and returns the number of commands answered. If it
// stops before a command, s.outcome says why.
func (e *Executor) attemptBatch(ctx context.Context, s *Session, cmds []redcon.Command) int {
	if s.handoff.requeue > 0 {
		e.requeueInTransaction(s, &cmds[0])
		return 1
	}
	handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
	if err != nil {
		return e.refuseWhileLoading(s, cmds, err)
	}
	plan := e.admit(s, handle, cmds)
	if len(plan) == 0 {
		return 0
	}
	cmds = cmds[:len(plan)]
	start, n := s.Out.Len(), 0
	switch plan[0].kind {
	case kindRouted:
		if s.kind.has(servesRouter) {
			return e.applySettingsOrRefuse(s, handle, cmds[0].Args)
		}
		s.turn.End() // A routed session on this node may need it.
		return e.routeClientOf(s).execute(ctx, handle, cmds, plan)
	case kindPrimarySession:
		handle.Release()
		n = e.executeOnPrimary(ctx, s, cmds, plan)
	case kindForward:
		handle.Release()
		n = e.forward(ctx, s, cmds)
		s.resetClientCaching(nil)
	case kindStandalone:
		if e.executeStandalone(ctx, s, handle, cmds, plan); !s.attemptStopped() {
			n = 1
		}
	default:
		if n = e.executeBatch(s, handle, cmds, usesData(plan)); s.outcome.reason == waitKeys || s.keepReplyIfAlreadyServed(n) {
			return 0
		}
	}
	if s.unconfirmed != nil {
		start = e.resolveUnconfirmed(ctx, s, start)
	}
	if n > 0 {
		s.finishReplies(start, plan[0].flags)
	}
	return n
}

// executeBatch executes one session's planned commands as a batch, releases the handle, and returns the number of
// commands executed.
func (e *Executor) executeBatch(s *Session, handle StoreHandle, cmds []redcon.Command, data bool) int {
	defer handle.Release()
	sc := s.scratch.get()
	part := &sc.parts[0]
	part.session, part.cmds = s, cmds
	if data && s.runsWithoutTurn() {
		sc.limitWork(e)
	}
	e.runBatchTx(sc, sc.parts[:], handle, data)
	sc.work = nil
	sc.tx.ThrottleForExpiry(nil)
	part.session, part.cmds = nil, nil
	return part.done
}

// runBatchTx executes a batch: it takes the locks, calls the commands and commits. Each element of parts holds one
// session's commands, and all sessions belong to one namespace. If data is false, no command uses the store, and there
// is no transaction. A batch may end early, so batchPart.done says how many commands were executed.
func (e *Executor) runBatchTx(sc *scratch, parts []batchPart, handle StoreHandle, data bool) {
	b, began := batch{ex: e, sc: sc, parts: parts, handle: handle, data: data}, e.elapsed()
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
		more, err := e.callSessionCommands(sc, part, e.limits.RunBytes-replyBytes, len(parts) > 1 || part.isMulti && sc.crossConnection)
		if err != nil {
			return part.splitIfSharedTransaction(sc, err)
		}
		if replyBytes += part.session.Out.Len() - part.replyStart; !more {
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
		if part.callsMax > 0 && i == part.callsMax {
			return false, nil
		}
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

// beginPart prepares the batch for the commands of the part's session.
func (sc *scratch) beginPart(part *batchPart) {
	s := part.session
	sc.ctx.bindSession(s)
	if s.cancelAttemptStop(waitRoom) { // A batch that has failed is being executed again, from an earlier command.
		s.room.releaseRoom()
	}
	s.cancelAttemptStop(waitBackfill)
	if sc.ctx.changes != nil {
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
	return sc.batchTimeIsUp() || sc.timeSliceIsUp()
}

// answerCommand checks the namespace's limits for command i of a part, and writes its reply. If answered is false, either the batch
// has failed or the session's outcome says why.
func (e *Executor) answerCommand(sc *scratch, part *batchPart, i int, others bool) (answered bool, err error) {
	s := part.session
	p, cmd := &part.plan[i], &part.cmds[i]
	sc.work.AllowForArguments(len(cmd.Args), len(cmd.Raw))
	if s.ns.restrictions != nil && p.kind != kindRefused {
		sc.checkLimits(s, p, cmd)
		if s.attemptStopped() {
			return false, nil
		}
		if part.isMulti && p.kind == kindRefused {
			return false, Error(p.refusal)
		}
	}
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
		if err != nil || s.outcome.reason == waitBackfill {
			return false, err
		}
	}
	part.done = i + 1
	p.end = s.Out.Len()
	p.repeated = true // In case the batch is discarded.
	return true, nil
}

// callCommand calls command i of one session's commands in a batch. It then serves the clients that are blocked on the
// keys that the command has written.
func (e *Executor) callCommand(sc *scratch, part *batchPart, i int, others bool) error {
	c, s, p := &sc.ctx, part.session, &part.plan[i]
	args, at := part.cmds[i].Args, s.Out.Len()
	if s.Out.Overflowed() && !part.isMulti { // An earlier reply was lost, so nothing more is executed.
		s.replaceOversizedReply(at, family.FlagReadOnly)
		p.failed = true
		return nil
	}
	if w := s.block.waiter.Load(); w != nil { // A blocked command is being retried.
		args, c.Waited, c.BlockedOn, p.retried = w.Call.args, true, w.On(), true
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

// invoke calls a command's function for the session of c, and leaves the reply in c.Out. Every call goes through here,
// including those of scripts, blocked clients and standalone commands. So this is where calls are timed, tracked for
// client-side caching, checked for keys that clients are blocked on, and shown to monitors.
//
// If the server has refused the command while it ran, invoke also returns that error, so that the caller can abort the
// command's transaction or script.
func (e *Executor) invoke(sc *scratch, c *Ctx, p *planned, args [][]byte) (refusal Error) {
	s := c.Session
	sc.work.Spend(work.Call)
	c.Args, c.Spec, c.Flags, c.planned, c.AlsoWritten = args, &p.cmd.Spec, p.flags, p, nil
	if p.kind == kindData {
		c.Database, c.DB = s.DB, c.Tx.DB(s.DB)
	}
	c.Out.TakeErrorFlag() // Reset both, so that only this call's errors count.
	_ = c.Out.TakeRefusal()
	if c.Tx != nil {
		c.Tx.ResetWorkingMemory()
		if len(args) > argsFree {
			c.Tx.ChargeWorking(len(args) * argBytes)
		}
	}
	if r := s.ns.restrictions; r != nil && r.evicts && p.kind == kindData && s.countsAsKeyAccess(p.cmd) {
		c.Tx.BeginAccessTracking()
		p.cmd.Run(&c.Ctx)
		c.Tx.EndAccessTracking()
	} else {
		p.cmd.Run(&c.Ctx)
	}
	if c.Tx != nil { // The index rows count towards the command's time, and towards the transaction's size and growth.
		store.UpdateIndexes(c.Tx)
	}
	if p.failed = c.Out.TakeErrorFlag(); p.failed {
		if refusal = c.Out.TakeRefusal(); s.ns.sharded && refusal == family.ErrLimitBytes {
			refusal = s.ns.shard.explainRefusal(refusal)
			c.Out.RewordLastError(family.ErrLimitBytes, refusal)
		}
	}
	if c.changes != nil {
		sc.trackCommand(c, p.cmd)
	}
	e.stats.recordDuration(c, p)
	if c.waiterNotServed {
		return refusal
	}
	if c.Tx != nil && c.Flags&family.FlagWrite != 0 && s.ns.shard.blocked.Len() > 0 && !c.importBlocksWrites() {
		sc.noteWrite(c, p.cmd)
	}
	shown := c.Waited || p.monitored || p.repeated // MONITOR showed a blocked command when it arrived.
	if !shown && e.sessions.monitors.Active() {
		e.feedMonitors(s, p.cmd, c.Args)
	}
	return refusal
}
