package command

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// A client that is blocked in a command such as BLPOP sleeps on its connection's goroutine. The batch that writes the
// key executes the blocked command, and then wakes that goroutine to send the reply. This file has the sleeping side,
// and blocking_serve.go has the batch's side.

// blockState is the state of a session whose command waits.
type blockState struct {
	waiter    atomic.Pointer[waiter] // Set while the session waits for keys.
	unblocked atomic.Pointer[Error]  // A CLIENT UNBLOCK that a replica has passed on for its client.
	onWait    func() func()          // Set by OnWait.
	onDelay   func() func()          // Set by OnDelay.
}

// awaitServed waits until the session's blocked command is served, times out or is cancelled, and writes the reply. It
// returns the number of commands answered: 1, or 0 if the command must be tried again. The caller must not hold a store
// handle.
func (e *Executor) awaitServed(ctx context.Context, s *Session) int {
	w := s.block.waiter.Load()
	var state waiterState
	_ = e.wait(ctx, s, waitKeys, 0, func(ctx context.Context) error { // The waiter's state is the result.
		// Flushing makes the network layer count the blocked command's memory.
		if ctx.Err() != nil || w.bytes > waiterLarge && s.output.flush() != nil {
			w.end(noRefusal, true)
		}
		state = w.sleep(ctx, e.env.Clock())
		return nil
	})
	if state == stateTrying {
		return 0
	}
	return e.answerBlocked(ctx, s, w, state == stateServed)
}

// sleep waits until the waiter is served, has ended, or must retry its own command, and returns that state. The end of ctx
// ends the waiter, unless a batch is serving it.
func (w *waiter) sleep(ctx context.Context, now time.Time) waiterState {
	var over, due <-chan time.Time
	if !w.deadline.IsZero() {
		over = time.After(w.deadline.Sub(now))
	}
	if w.retryAfter > 0 {
		due = time.After(w.retryAfter)
	}
	for done := ctx.Done(); ; {
		w.in.mu.Lock()
		if w.state == stateWaiting && w.retry {
			w.retry, w.onlyDue, w.state = false, false, stateTrying
		}
		state := w.state
		w.in.mu.Unlock()
		if state == stateServed || state == stateEnded || state == stateTrying {
			return state
		}
		select {
		case <-w.signal:
		case <-over:
			w.end(noRefusal, true)
		case <-due:
			if w.beginDueRetry() {
				return stateTrying
			}
		case <-done:
			done = nil
			w.end(noRefusal, true)
		}
	}
}

// answerBlocked replies to a blocked command whose wait is over, and returns 1. It returns 0 if the command must be
// executed again, because the namespace or the primary has moved.
func (e *Executor) answerBlocked(ctx context.Context, s *Session, w *waiter, served bool) int {
	start, interrupted := s.Out.Len(), s.conn.hurried.Load() || ctx.Err() != nil
	switch {
	case served:
		e.answerServed(ctx, s, w)
	case s.kind.forwarded() && (w.refusal == errUnblocked || w.refusal == noRefusal && interrupted):
		s.stop(waitPrimary) // The client's replica retries on the next primary.
	case w.refusal == errMoved, w.refusal == errUnblocked && e.reachesPrimary(s):
		s.stop(replan)
	case w.refusal != noRefusal:
		s.Out.Error(string(w.refusal))
	case interrupted:
		s.conn.drop = true // The client has to reconnect and send the command again.
	default:
		s.Out.NullArray()
	}
	if s.stopped() {
		e.stopWaiting(s)
		return 0
	}
	s.resetCaching(w.cmd)
	s.finishReplies(start, w.cmd.Flags)
	return 1
}

// answerServed writes the reply to a blocked command that another session's batch has executed. It first waits until
// that batch is committed. If the outcome of the commit is unknown, the connection is closed, because retrying the
// command could pop a second element.
func (e *Executor) answerServed(ctx context.Context, s *Session, w *waiter) {
	if w.entry.index > 0 {
		s.recordWrite(w.entry)
	}
	if (w.unconfirmed || !e.awaitCommit(w.dependsOn, s.ns.durability)) && e.awaitNextEpoch(ctx, s, w.pending()) != nil {
		s.conn.drop = true
		return
	}
	s.Out.RawReply(w.out.Bytes())
	e.stats.countTraffic(s, nil, w.out.Len(), 0)
	if int64(w.spent) >= e.tunables.SlowThreshold() {
		e.stats.recordSlow(s, w.cmd, w.args, w.spent)
	}
}

// workTime returns a command's total execution time for the slow log. took is the duration of the latest attempt. If
// the command is still blocked, workTime saves the time and returns -1, because only answered commands enter the slow
// log.
func (s *Session) workTime(took time.Duration) time.Duration {
	w := s.block.waiter.Load()
	switch {
	case w == nil:
		return took
	case s.outcome.reason == waitKeys:
		w.spent += took
		return -1
	}
	return took + w.spent
}

// stopWaiting removes the session's waiter, if any, after its command was answered or abandoned. If a batch is serving
// the waiter, stopWaiting waits for that batch, which still reads the command's arguments.
func (e *Executor) stopWaiting(s *Session) {
	w := s.block.waiter.Load()
	if w == nil {
		return
	}
	w.withdraw()
	w.releaseReply()
	s.request.args = w.args
	s.block.waiter.Store(nil)
	e.blocked.Add(-1)
}

// servedMeanwhile handles a race. This session's batch may register a blocked command and then fail, or be scheduled
// for a retry. Until the registration is withdrawn, another session's batch can serve the command and pop an element
// for it. The client must then get that element instead of the error or the retry. servedMeanwhile reports whether this
// has happened. answered is the number of commands that this session's batch has answered.
func (s *Session) servedMeanwhile(answered int) bool {
	w := s.block.waiter.Load()
	if w == nil || answered == 0 && s.outcome.reason != waitPrimary || !w.withdraw() {
		return false
	}
	s.Out.Truncate(s.scratch.parts[0].replyStart)
	s.Out.ResetErrorCounts()
	s.stop(waitKeys) // The wait finds the reply at once.
	return true
}

// withdraw cancels a blocked command, and reports whether the command had already been served. If a batch is serving
// the command right now, withdraw waits for that batch.
func (w *waiter) withdraw() (served bool) {
	for w.end(noRefusal, true); w.busy(); {
		<-w.signal
	}
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	return w.state == stateServed
}

// releaseReply releases the memory charged for the reply that another session's batch has written.
func (w *waiter) releaseReply() {
	if w.out != nil {
		w.out.ChargeTo(nil)
	}
}

func (w *waiter) busy() bool {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	return w.state == stateClaimed || w.state == stateAnswered
}

// ReleaseWaiters unblocks all blocked clients if this node is no longer the primary, because the writes that they wait
// for now go to another node.
func (e *Executor) ReleaseWaiters() {
	if e.blocked.Load() == 0 {
		return
	}
	if handle, err := e.node.Acquire(0); err == nil {
		primary := handle.Primary()
		handle.Release()
		if primary {
			return
		}
	}
	for _, s := range append(e.sessions.All(), e.forwardedSessions.all()...) {
		if w := s.block.waiter.Load(); w != nil {
			w.end(errUnblocked, false)
		}
	}
}

// Blocked reports whether the current command is one that waits without a bound of the server's, such as BLPOP or WAIT, and
// has begun to do so.
func (s *Session) Blocked() bool { return !s.request.blockedSince.IsZero() }

// held returns the memory that the waiter uses, in bytes. w may be nil.
func (w *waiter) held() int {
	if w == nil {
		return 0
	}
	return w.bytes
}

// awaitCommit waits until the log entry at index has reached durability level d, and reports whether the wait
// succeeded. ErrLoading counts as success: it means that the store was closed, and closing makes all entries durable.
func (e *Executor) awaitCommit(index uint64, d store.Durability) bool {
	err := e.node.Settled(index, d)
	return err == nil || errors.Is(err, ErrLoading)
}
