package command

import (
	"context"

	"github.com/tidwall/redcon"
)

// Requests on a goroutine.
//
// This is the exception to run.go. Executor.Execute takes the requests for which Batcher.Offer has returned Refused, because they must
// wait, need another process or have used up their budget. It also serves the sessions that have no event loop. It takes the same steps,
// with batches of one session, and it is the only place that waits for what an outcome names.

// Execute runs the commands of one pipeline in order and writes their replies to s.Out. It calls flush between two
// batches if many bytes are buffered, and returns flush's error. It may leave a blocked command in s.Suspension.
func (e *Executor) Execute(ctx context.Context, s *Session, cmds []redcon.Command, flush func() error) error {
	if s.streamed != nil {
		return e.executeStreamed(ctx, s, cmds, flush)
	}
	return e.executePipeline(ctx, s, cmds, flush)
}

func (e *Executor) executePipeline(ctx context.Context, s *Session, cmds []redcon.Command, flush func() error) error {
	all := len(cmds)
	s.beginPipeline(all, flush)
	defer e.endPipeline(s)
	for len(cmds) > 0 && !s.conn.ending() {
		last, answered := s.outcome, 0
		if s.request.interruptsSteps(last.reason) {
			last.reason = abandonSteps
		}
		if s.kind.has(servesReplica) && last.reason.leavesWaitToReplica() {
			return nil
		}
		if s.kind.has(servesRouter) && last.reason == waitPrimary {
			e.refuseRouted(s, cmds[0].Args)
			return nil
		}
		s.stopAttempt(proceed)
		if last.reason.isWait() {
			cmd := find(e.table.byName, cmds[0].Args[0])
			s.request.mayBlock = cmd != nil && cmd.MayBlock(cmds[0].Args)
		}
		switch last.reason {
		case proceed, replan:
			answered = e.attemptBatch(ctx, s, cmds)
			s.turn.End()
			if s.ns.sharded && answered > 0 {
				e.syncBroadcast(ctx, s)
			}
		case overBudget, nextStep, sendReplies:
			s.prepareNextAttempt(last.reason)
		case abandonSteps:
			s.answerInterruptedSteps()
			answered = 1
		case handOff:
			e.prepareHandoff(s, *last.owner, cmds, len(cmds) < all)
			return nil
		case waitPrimary:
			e.awaitPrimary(ctx, s)
		case waitSeal, waitArrival:
			e.backOffDuringMove(ctx, s, last.reason)
		case waitShard:
			answered = s.route.client.finish(ctx)
		case waitForwarded:
			answered = s.finishPendingForward(func(f *forwardedBatch) int { return f.callAndFinish(ctx) })
		case waitRoom:
			e.evictUntilFits(ctx, s)
		case waitOwnWrite:
			answered = e.awaitForwardedWrites(ctx, s)
		case waitKeys:
			answered = e.awaitServed(ctx, s)
			if s.outcome.reason == waitKeys {
				s.Suspension.cmds = cmds
				s.activity.commands.Add(-uint64(len(cmds))) // They are counted when they run.
				return nil
			}
		default:
			_ = e.wait(ctx, s, last.reason, last.waited, last.until) // The next attempt finds out whether the reason still holds.
		}
		e.finishAttempt(ctx, s, cmds, answered)
		cmds = cmds[answered:]
		if s.streamed != nil && answered > 0 {
			e.sendFrame(s, answered)
		}
		if len(cmds) > 0 && s.Out.Len() > e.limits.RunBytes/16 {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// prepareNextAttempt handles an outcome after which the request is tried again at once.
func (s *Session) prepareNextAttempt(reason stopReason) {
	switch reason {
	case overBudget:
		s.request.long = true
		s.request.ratesCharged = true
	case nextStep:
		s.request.ratesCharged = true
		s.flushBeforeWait()
	case sendReplies:
		s.flushBeforeWait()
	}
}

// beginPipeline prepares the session for a call of Execute.
func (s *Session) beginPipeline(commands int, flush func() error) {
	s.activity.commands.Add(uint64(commands))
	s.output.flush = flush
	s.output.flushed = 0
	s.pubsub.synced = false
	s.writes.sharedKnown = false
}

// endPipeline releases what an unanswered command holds when Execute returns.
func (e *Executor) endPipeline(s *Session) {
	s.turn.End()
	s.room.releaseRoom()
	s.pubsub.synced = false
	if s.Suspension.cmds == nil {
		e.removeWaiter(s)
	}
	s.Touch(e.env.Clock())
	if s.conn.ending() {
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
	if s.request.mayHaveCommittedStep() && !handle.Primary() {
		handle.Release()
		s.stopAttempt(abandonSteps)
		return 0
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
		e.executeStandalone(ctx, s, handle, cmds, plan)
		if !s.attemptStopped() {
			n = 1
		}
	default:
		n = e.executeBatch(s, handle, cmds, usesData(plan))
		if s.outcome.reason == waitKeys || s.keepReplyIfAlreadyServed(n) {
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
	part.session = s
	part.cmds = cmds
	// The namespace may have become contended since it has admitted a batch that can't be interrupted.
	if data && s.runsWithoutTurn() && !s.needsTurn(part.plan, cmds) {
		sc.limitWork(e)
	}
	e.runBatchTx(sc, sc.parts[:], handle, data)
	sc.work = nil
	sc.tx.ThrottleForExpiry(nil)
	part.session = nil
	part.cmds = nil
	return part.done
}

// finishAttempt updates the session after an attempt or a wait has answered n of the commands. If n is 0, the first command
// will be tried again.
func (e *Executor) finishAttempt(ctx context.Context, s *Session, cmds []redcon.Command, n int) {
	switch {
	case n > 0:
		e.removeWaiter(s)
		s.request = requestState{}
		if s.outcome.reason != waitRoom {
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
