package command

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/notify/blocking"
	"github.com/atolldb/atoll/datanode/store"
)

// waiterLarge is the size in bytes above which a waiter's memory is counted as its client's buffers.
const waiterLarge = 64 << 10

// blockState is the state of a session whose command waits.
type blockState struct {
	waiter    atomic.Pointer[waiter] // Set while the session waits for keys.
	unblocked atomic.Pointer[Error]  // A CLIENT UNBLOCK that a replica has passed on for its client.
	onWait    func() func()          // Set by OnBlockingWait.
	onDelay   func() func()          // Set by OnServerDelay.
}

// awaitServed waits until the session's blocked command is served, times out or is cancelled, and writes the reply. It
// returns the number of commands answered: 1, or 0 if the command must be tried again. If the outcome is still waitKeys, the
// command goes on waiting, and an event loop should take it. The caller must not hold a store handle.
func (e *Executor) awaitServed(ctx context.Context, s *Session) int {
	w := s.block.waiter.Load()
	if !s.Suspension.sleep(ctx, e, s, w) {
		w.Call.suspended = true
		s.stopAttempt(waitKeys)
		return 0
	}
	start, interrupted := s.Out.Len(), s.conn.closed.Load() || s.conn.hurried.Load() || ctx.Err() != nil
	switch state, refusal := w.State(); {
	case state == blocking.Retrying:
		return 0
	case state == blocking.Served:
		e.replyToServedWaiter(ctx, s, &w.Call)
	case s.kind.has(secondSession) && (refusal == errUnblocked || refusal == noRefusal && interrupted):
		s.stopAttempt(waitPrimary) // The client's replica retries on the next primary.
	case refusal == errMoved, refusal == errUnblocked && e.canFollowNextPrimary(s):
		s.stopAttempt(replan)
	case refusal != noRefusal:
		s.Out.Error(string(refusal))
	case interrupted:
		s.conn.drop = true // The client has to reconnect and send the command again.
	case w.ArgsAfterTimeout() > 0:
		w.Call.args = w.Call.args[:w.ArgsAfterTimeout()]
		s.stopAttempt(replan)
	default:
		s.Out.NullArray()
	}
	if s.attemptStopped() {
		e.removeWaiter(s)
		return 0
	}
	w.Call.finishReply(e, start)
	return 1
}

// sleep waits on the session's goroutine until the waiter must be answered or retried. It returns false if the wait is suspended before.
func (p *Suspension) sleep(ctx context.Context, e *Executor, s *Session, w *waiter) (ended bool) {
	var sleepMax time.Duration
	if p.Wake != nil && !w.Call.suspended && s.PushQueue() == nil {
		if p.Immediate && s.Out.Len() == 0 {
			return false
		}
		sleepMax = suspendAfter
	}
	_ = e.wait(ctx, s, waitKeys, 0, func(ctx context.Context) error { // The waiter's state is the result.
		if w.Bytes() > waiterLarge && s.output.flush() != nil { // Flushing makes the network layer count that memory.
			w.Cancel()
		}
		ended = w.Sleep(ctx, e.env.Clock(), sleepMax)
		return nil
	})
	return ended
}

// finishReply is called when the command has its reply, which begins at offset start.
func (c *blockedCall) finishReply(e *Executor, start int) {
	if c.session.hasErrorAt(start) {
		e.stats.countLateFailure(c.session, c.cmd)
	}
	c.session.resetClientCaching(c.cmd)
	c.session.finishReplies(start, c.cmd.Flags)
}

// replyToServedWaiter writes the reply to a blocked command that another session's batch has executed. It first waits until
// that batch is committed. If the outcome of the commit is unknown, the connection is closed, because retrying the
// command could pop a second element.
func (e *Executor) replyToServedWaiter(ctx context.Context, s *Session, call *blockedCall) {
	if (call.unconfirmed || !e.awaitCommit(call.dependsOn, s.ns.durability)) && e.confirmInNextEpoch(ctx, s, call.replyDependency()) != nil {
		s.conn.drop = true
		return
	}
	call.writeReply(e)
}

// writeReply gives the session the reply that another session's batch has written.
func (c *blockedCall) writeReply(e *Executor) {
	s := c.session
	if c.entry.Index > 0 {
		s.recordWrite(c.entry)
	}
	s.Out.RawReply(c.out.Bytes())
	e.stats.countTraffic(s, nil, c.out.Len(), 0)
	if int64(c.spent) >= e.tunables.SlowThreshold() {
		e.stats.recordSlow(nil, s, c.cmd, c.args, c.spent)
	}
}

// accumulateExecTime returns a command's total execution time for the slow log. took is the duration of the latest attempt. If
// the command is still blocked, accumulateExecTime saves the time and returns -1, because only answered commands enter the slow
// log.
func (s *Session) accumulateExecTime(took time.Duration) time.Duration {
	w := s.block.waiter.Load()
	switch {
	case w == nil:
		return took
	case s.outcome.reason == waitKeys:
		w.Call.spent += took
		return -1
	}
	return took + w.Call.spent
}

// removeWaiter removes the session's waiter, if any, after its command was answered or abandoned. If a batch is serving
// the waiter, removeWaiter waits for that batch, which still reads the command's arguments.
func (e *Executor) removeWaiter(s *Session) {
	w := s.block.waiter.Load()
	if w == nil {
		return
	}
	w.CancelAndWait()
	w.Call.releaseReply()
	s.request.args = w.Call.args
	s.block.waiter.Store(nil)
	e.blocked.Add(-1)
}

// keepReplyIfAlreadyServed handles a race. This session's batch may register a blocked command and then fail, or be scheduled
// for a retry. Until the registration is withdrawn, another session's batch can serve the command and pop an element
// for it. The client must then get that element instead of the error or the retry. keepReplyIfAlreadyServed reports whether this
// has happened. answered is the number of commands that this session's batch has answered.
func (s *Session) keepReplyIfAlreadyServed(answered int) bool {
	w := s.block.waiter.Load()
	if w == nil || answered == 0 && s.outcome.reason != waitPrimary || !w.CancelAndWait() {
		return false
	}
	s.Out.Truncate(s.scratch.get().parts[0].replyStart)
	s.Out.ResetErrorCounts()
	s.stopAttempt(waitKeys) // The wait finds the reply at once.
	return true
}

// UnblockIfNotPrimary unblocks all blocked clients if this node is no longer the primary, because the writes that they wait
// for now go to another node. It also wakes the blocked readers of CHANGES that must be admitted again.
func (e *Executor) UnblockIfNotPrimary() {
	e.changes.WakeOutdated()
	if e.blocked.Load() == 0 {
		e.waitersCheckedAt.Store(int64(e.elapsed()))
		return
	}
	if e.mayKeepWaiters() {
		return
	}
	for _, s := range append(e.sessions.All(), e.forwardedSessions.all()...) {
		if w := s.block.waiter.Load(); w != nil {
			w.Unblock(errUnblocked)
		}
	}
}

// mayKeepWaiters reports whether this node is the primary. A primary that can't serve, as for a moment during a recovery of the
// metadata, keeps its blocked clients for up to HoldTimeout.
func (e *Executor) mayKeepWaiters() bool {
	now := e.elapsed()
	handle, err := e.node.Acquire(0)
	if err == nil {
		defer handle.Release()
		e.waitersCheckedAt.Store(int64(now))
		return handle.Primary()
	}
	view := e.view()
	if view == nil || e.leadingEpoch() == 0 {
		return false
	}
	pausedFor := now - time.Duration(e.waitersCheckedAt.Load())
	return view.Group(e.groupID()).GetPrimary() == e.nodeID() && pausedFor < e.limits.HoldTimeout
}

// Blocked reports whether the current command is one that waits without a bound of the server's, such as BLPOP or WAIT, and
// has begun to do so.
func (s *Session) Blocked() bool { return !s.request.blockedSince.IsZero() }

// awaitCommit waits until the log entry at index has reached durability level d, and reports whether the wait
// succeeded. ErrLoading counts as success: it means that the store was closed, and closing makes all entries durable.
func (e *Executor) awaitCommit(index uint64, d store.Durability) bool {
	err := e.node.Settled(index, d)
	return err == nil || errors.Is(err, ErrLoading)
}
