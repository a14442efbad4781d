package command

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/observe/exectime"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/tidwall/redcon"
)

// Execution time, the limit on it, and the namespaces' fair shares of it. Package exectime explains the method.
//
// A batch executes from the moment at which it has its locks until its last command has returned. That leaves out every
// wait of wait.go, the preload, the wait for the locks, and the commit. It counts on the node that runs the batch, for every
// kind of session, and also if the batch is discarded. So the primary counts a forwarded command, and delays it. execution_time_outside.go adds the work
// that follows from the commands.

const (
	// limitedBatchMax is the execution time after which a pipeline's batch ends if it takes turns. The rest is admitted again.
	limitedBatchMax = time.Millisecond
	// limitedWaitMin is the wait for a turn from which a command counts as limited. Shorter ones also happen far below the limit.
	limitedWaitMin = 5 * time.Millisecond
	// ownLatencyMin is the duration from which a command's latency is recorded by itself. Faster commands get an equal share of
	// the rest of their batch's time, which costs one update for the batch.
	ownLatencyMin = 50 * time.Microsecond
	// A batch is disk-bound if it waits for the disk more often than this.
	diskBoundInterval = time.Millisecond
	// Any command may take long if it has more arguments or bytes than this.
	shortArgsMax  = 1024
	shortBytesMax = 256 << 10
)

// batchTiming is the state of the measurement of one batch.
type batchTiming struct {
	began, endBy time.Duration // endBy is 0 unless the batch must end after limitedBatchMax.
	// The commands whose latency was recorded by itself, and the sum of their times.
	slowCalls int
	slowTime  time.Duration

	afterCalls work.Timer    // For the work after the last command that is charged too.
	uncharged  time.Duration // The result of afterCalls. It is charged once the locks are released.
}

// executionLimit returns the hard limit on execution time in milliseconds per second, or 0 if there is none.
func (r *restrictions) executionLimit() uint64 {
	if r == nil {
		return 0
	}
	return r.limits.Execution.Hard
}

// applyExecutionLimit gives a namespace's meter the limit of view v.
func (e *Executor) applyExecutionLimit(st *namespaceState, v *tenant.View) {
	if ns := v.Namespace(st.id); ns != nil {
		st.execution.SetLimit(st.shardMapOf(ns, e.groupID()).first.restrictions.executionLimit())
	}
}

// takesTurns reports whether the session's long requests need a turn, because of a limit or of the namespace's fair share.
func (s *Session) takesTurns() bool {
	if s.ns.restrictions.executionLimit() != 0 {
		return true
	}
	// An event loop has its own time slices, and a wait for the disk needs no processor.
	if s.batcher.planning || s.turn.diskBound != nil {
		return false
	}
	return s.ns.execution != nil && s.ns.execution.Contended()
}

// sessionTurn is a session's turn, and what its last batch on a goroutine says about its need for the next one.
type sessionTurn struct {
	exectime.Turn
	diskBound *command // The first command of the batch, if the batch has mostly waited for the disk.
	cutShort  bool     // The batch has ended after limitedBatchMax. Its pipeline is long, even if each command is short.
}

// endTurn is called when the commands of one session's batch have returned.
func (sc *scratch) endTurn(part *batchPart, took time.Duration) {
	turn := &part.session.turn
	commits := sc.ctx.Tx != nil || sc.multiShard != nil
	if !commits || !sc.hasCostlyMessages() { // Otherwise the turn ends once the messages are published.
		turn.EndWithReplies(part.session.Out.Len() - part.replyStart)
	}
	turn.cutShort = part.done < len(part.plan) && sc.batchTimeIsUp()
	turn.diskBound = nil
	if sc.ctx.Tx == nil || len(part.plan) == 0 {
		return
	}
	if time.Duration(sc.ctx.Tx.SlowReads())*diskBoundInterval > took {
		turn.diskBound = part.plan[0].cmd
	}
}

// reviewDiskBound ends the exemption of a disk-bound session if it plans a different command that may take long.
func (t *sessionTurn) reviewDiskBound(plan []planned) {
	if t.diskBound == nil {
		return
	}
	for i := range plan {
		if plan[i].cmd != t.diskBound && plan[i].flags&family.FlagFast == 0 {
			t.diskBound = nil
			return
		}
	}
}

// needsTurn reports whether the planned commands of a session that takes turns must wait for one. The others run at once, with a
// budget of work.
func (s *Session) needsTurn(plan []planned, cmds []redcon.Command) bool {
	if s.request.long || s.isExec(&plan[0]) {
		return true
	}
	if s.turn.cutShort && s.ns.execution.Contended() {
		return true
	}
	if s.fixedCommand != nil { // Its results are outside the reply buffer, so it can't be undone.
		return true
	}
	for i := range plan {
		if plan[i].kind == kindData && !plan[i].isInterruptible() {
			return true
		}
		if len(cmds[i].Args) > shortArgsMax || len(cmds[i].Raw) > shortBytesMax {
			return true
		}
	}
	return false
}

// passesExecutionLimit reports whether the limit on execution time doesn't delay the session's next request.
func (s *Session) passesExecutionLimit() bool {
	if s.turn.Held() || s.kind.has(ignoresExecutionLimit) || s.prepaid {
		return true
	}
	// A blocked command, or one that has waited for eviction, was admitted before, and holds what others may be waiting for.
	return s.block.waiter.Load() != nil || s.room.active
}

// runsWithoutTurn reports whether the session's batch was admitted on the assumption that it is short.
func (s *Session) runsWithoutTurn() bool {
	return s.takesTurns() && !s.request.long && !s.passesExecutionLimit()
}

// addExecutionTime counts work that has ended at now. An operator's request adds no debt: the limit doesn't slow it down, so its debt
// would stop the tenant's clients for many times its duration.
func addExecutionTime(execution *exectime.Meter, by sessionKind, took, now time.Duration) {
	if by.has(ignoresExecutionLimit) {
		execution.Counters.Add(stats.ExecutionNanos, uint64(max(took, 0)))
		return
	}
	execution.Add(took, now)
}

// batchTimeIsUp reports whether a pipeline's batch must end because its session takes turns.
func (sc *scratch) batchTimeIsUp() bool {
	return sc.timing.endBy != 0 && (sc.ctx.since > sc.timing.endBy || sc.ctx.slowThreshold == timingOff && sc.ctx.ex.elapsed() > sc.timing.endBy)
}

// observeSlowCall records the latency of a call that took at least ownLatencyMin. The calls of a script, and those that serve
// blocked clients, are part of another command.
func (c *Ctx) observeSlowCall(took time.Duration) {
	if execution := c.Session.ns.execution; execution != nil && c.scratch != nil && !c.Scripted && c.waiter == nil {
		execution.Observe(took, 1)
		c.scratch.timing.slowCalls++
		c.scratch.timing.slowTime += took
	}
}

// measureStandalone counts the time of a command that has run outside a batch. EXEC's batch has counted itself, and a command
// that waits for another process does little else. execution is nil before the session has authenticated.
func measureStandalone(execution *exectime.Meter, by sessionKind, p *planned, took, now time.Duration) {
	if execution != nil && p.kind == kindStandalone && p.flags&family.FlagNetwork == 0 && !p.cmd.isExec() {
		addExecutionTime(execution, by, took, now)
		execution.Observe(took, 1)
	}
}

// subjectToExecutionLimit reports whether the limit on execution time delays a planned command on this node.
func (s *Session) subjectToExecutionLimit(p *planned, cmd *redcon.Command) bool {
	switch p.kind {
	case kindData, kindPlain:
	case kindStandalone: // MULTI is never refused. An export delays itself.
		if p.flags&family.FlagNetwork != 0 || p.cmd.Group == "transactions" && !s.isExec(p) {
			return false
		}
	default:
		return false
	}
	const subscribes = family.FlagPubSub | family.FlagSubscribed
	if p.cmd.Flags&subscribes == subscribes { // A later PUBLISH must not overtake a SUBSCRIBE, unless that is expensive.
		return len(cmd.Raw) > freeBytes
	}
	return !p.cmd.exemptFromRateLimits(len(cmd.Raw))
}

// delayForExecutionLimit returns how many of the planned commands the limit on execution time and the fair share allow now.
// If they allow none, the session waits, or the first command is refused because the node is stopping.
func (e *Executor) delayForExecutionLimit(s *Session, handle StoreHandle, plan []planned, cmds []redcon.Command) int {
	free := 0
	for free < len(plan) && !s.subjectToExecutionLimit(&plan[free], &cmds[free]) {
		free++
	}
	switch {
	case free == len(plan):
		s.turn.End()
		return free
	case s.passesExecutionLimit():
		return len(plan)
	}
	st, execution := s.ns.state, s.ns.execution
	var turn *exectime.Turn
	if !s.batcher.planning && s.needsTurn(plan, cmds) {
		turn = &s.turn.Turn
	}
	execution.SetLimit(s.ns.restrictions.executionLimit())
	verdict := execution.Admit(turn)
	if verdict == exectime.Admitted {
		return len(plan)
	}
	if free > 0 || s.batcher.planning {
		return free
	}
	// A tenant in debt must be able to find and close the connections that cause it.
	if plan[0].cmd.has(family.TraitUrgent) && execution.AdmitUrgent() {
		return 1
	}
	reason := waitExecution
	if s.ns.restrictions.executionLimit() == 0 {
		reason = waitShare
	}
	if refusal, givesUp := e.waitLimitReached(s, reason, 0); givesUp {
		return refuseFirst(plan, refusal)
	}
	if verdict == exectime.InDebt {
		st.countAsDelayed(&s.request)
	}
	changed := e.node.Changed() // A new view may change the limit, the primary or the owner.
	if handle.Newest() != handle.View() {
		s.stopAttempt(replan)
		return 0
	}
	s.outcome = outcome{reason: reason, until: func(ctx context.Context) error {
		began := e.elapsed()
		execution.Wait(ctx, changed, &s.turn.Turn)
		if reason == waitExecution && e.elapsed()-began >= limitedWaitMin {
			st.countAsDelayed(&s.request)
		}
		return ctx.Err()
	}}
	return 0
}

// countAsDelayed counts a request as limited, once.
func (st *namespaceState) countAsDelayed(r *requestState) {
	if !r.delayed {
		r.delayed = true
		st.counters.Add(stats.Limited, 1)
		st.usage.MarkForReport()
	}
}

// primaryMayDelay reports whether a planned command is forwarded under a limit on execution time.
func (r *restrictions) primaryMayDelay(p *planned) bool {
	return (p.kind == kindForward || p.kind == kindPrimarySession) && r.executionLimit() != 0
}

// callDelayable runs call, which forwards commands to the primary. Under a limit on execution time the primary may delay them for
// minutes, so the call is a wait: it is cancelled if the client has gone, and the primary then discards what has not begun.
func (e *Executor) callDelayable(ctx context.Context, s *Session, call func(context.Context) error) (err error) {
	if s.ns.restrictions.executionLimit() == 0 {
		return call(ctx)
	}
	_ = e.wait(ctx, s, waitForwarded, 0, func(ctx context.Context) error { // Only the call's error tells whether it has had an effect.
		err = call(ctx)
		return nil
	})
	return err
}
