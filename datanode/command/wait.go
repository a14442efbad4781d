package command

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// The one way in which a command waits.
//
// A command can wait for a dozen reasons, and each could have a loop of its own around a channel and a timer. But such
// loops drift apart: one forgets the pipeline's earlier replies, another executes the command of a client that has gone,
// and a third keeps a node from stopping. So every reason has a row in waitRules, and Executor.wait does what they have
// in common. What must hold:
//
//   - A waiting session holds no lock and no store handle, because a change of the node's role waits for all handles.
//   - The client gets the replies to its earlier commands before the wait.
//   - The wait ends when the client has gone, and a command that has not begun is then discarded.
//   - The wait ends when the node stops. A brief wait gets briefWait first, so that ordinary commands are still answered.
//   - A command is admitted again after a wait, since anything may have changed.
//
// Most waits are an outcome (outcome.go): the attempt has returned, and all that is known of the request is in the
// Session. Nothing ties such a wait to the goroutine that has begun it. WAIT, a call to the primary and an
// unconfirmed write instead wait in the middle of their attempt.

// waitRule describes one reason to wait.
type waitRule struct {
	// timeout is nil if only the command's own timeout, or the event that it waits for, ends the wait.
	timeout func(*Executor) time.Duration
	// afterTimeout and atShutdown are the replies to a command that may wait no longer. Without one, the command goes on
	// as if it had not waited.
	afterTimeout, atShutdown Error
	flags                    waitFlags
}

type waitFlags uint8

const (
	// notBegun means that the command has had no effect yet, and is discarded if its client has gone.
	notBegun waitFlags = 1 << iota
	// closeAtEOF closes the session as soon as the client closes its side, as Redis does. Any wait of a command such as
	// BLPOP does that too, so that a client that has gone takes no element. In other waits the server's periodic check
	// notices the end, which spares a client that has closed its sending side and still reads the replies.
	closeAtEOF
	// brief means that the wait is part of ordinary work, and normally takes milliseconds. Until briefWait has passed, it
	// costs no goroutine, and the session doesn't count as waiting.
	brief
	listed       // INFO and CLIENT LIST show the client as blocked.
	unblockable  // CLIENT UNBLOCK ends the wait.
	holdsReplies // The command may have run, and neither its reply nor the messages behind it may be sent yet.
)

// briefWait is how long a brief wait is exempt from the checks for a disconnect and a shutdown.
const briefWait = time.Second

// waitRules has a row for each reason to wait.
var waitRules = [stopReasons]waitRule{
	waitPause:       {flags: notBegun | closeAtEOF | listed},
	waitScript:      {timeout: func(e *Executor) time.Duration { return e.tunables.BusyReplyThreshold() }, afterTimeout: errBusy, atShutdown: errClosingSoon, flags: notBegun | listed},
	waitSubscribers: {flags: notBegun | brief}, // Package resp limits this wait.
	waitRedirect:    {timeout: scaled(redirectDelay), flags: notBegun | closeAtEOF | listed},
	waitPrimary:     {timeout: (*Executor).HoldTimeout, afterTimeout: errPrimaryChanging, atShutdown: errPrimaryChanging, flags: notBegun | closeAtEOF | listed},
	waitPrimaryRole: {timeout: scaled(primaryRoleWait)},
	waitSeal:        {timeout: (*Executor).HoldTimeout, afterTimeout: errSealed, atShutdown: errSealed, flags: notBegun | listed},
	waitArrival:     {timeout: (*Executor).HoldTimeout, afterTimeout: errNotArrived, atShutdown: errNotArrived, flags: notBegun | listed},
	waitRoom: {
		timeout:      func(e *Executor) time.Duration { return e.limits.EvictTimeout },
		afterTimeout: errOOM, atShutdown: errClosingSoon, flags: notBegun | brief,
	},
	waitOwnWrite: {
		timeout:      func(e *Executor) time.Duration { return e.limits.ApplyTimeout },
		afterTimeout: errNotApplied, atShutdown: errNotApplied, flags: notBegun | brief,
	},
	waitExecution:   {atShutdown: errClosingSoon, flags: notBegun | listed},
	waitShare:       {atShutdown: errClosingSoon, flags: notBegun | brief},
	waitBackfill:    {timeout: func(*Executor) time.Duration { return backfillWait }, flags: notBegun | listed},
	waitKeys:        {flags: closeAtEOF | unblockable}, // The queues of waiters count these clients.
	waitReplicas:    {flags: closeAtEOF | listed | unblockable},
	waitPrimaryCall: {flags: closeAtEOF | listed | unblockable},
	waitForwarded:   {flags: brief | listed | holdsReplies},
	waitShard:       {flags: listed}, // The Router limits its retries, and a routed session its own waits.
	waitExport:      {atShutdown: errClosingSoon, flags: notBegun | closeAtEOF | listed},
	waitNextEpoch:   {timeout: (*Executor).HoldTimeout, afterTimeout: errMaybe, atShutdown: errMaybe, flags: holdsReplies | listed},
	waitLog:         {flags: brief}, // Package changefeed and the debt of execution time limit this wait.
	waitChanges:     {flags: closeAtEOF | listed | unblockable},
}

// scaled returns a timeout that Limits.TimeoutScale multiplies.
func scaled(d time.Duration) func(*Executor) time.Duration {
	return func(e *Executor) time.Duration { return e.limits.TimeoutScale.Scale(d) }
}

// The reasons for which a wait ends early.
var (
	errWaitTimeout = errors.New("the wait has timed out")
	errShutdown    = errors.New("the connection is about to be closed")
	errClientGone  = errors.New("the client has gone")
)

// unblocked is the end of a wait by CLIENT UNBLOCK. Without a refusal, the command replies as after its timeout.
type unblocked struct{ refusal Error }

func (*unblocked) Error() string { return "the client was unblocked" }

// refusal returns the reply to a command whose wait has ended with err.
func (r *waitRule) refusal(err error) Error {
	if errors.Is(err, errShutdown) {
		return r.atShutdown
	}
	return r.afterTimeout
}

// waitLimitReached reports whether a request that has already waited for the given time may wait no longer, and returns the
// rule's reply for that case.
func (e *Executor) waitLimitReached(s *Session, reason stopReason, waited time.Duration) (refusal Error, yes bool) {
	switch rule := &waitRules[reason]; {
	case rule.timeout != nil && waited >= rule.timeout(e):
		return rule.afterTimeout, true
	case s.conn.hurried.Load() && !s.conn.closed.Load():
		return rule.atShutdown, true
	}
	return noRefusal, false
}

// wait makes the session wait until the function until returns, and returns its error. until must return the error of
// its context when that ends, and wait then returns why: errWaitTimeout, errShutdown, errClientGone, *unblocked, or the end
// of ctx. waited is the part of the rule's timeout that earlier waits have used.
func (e *Executor) wait(ctx context.Context, s *Session, reason stopReason, waited time.Duration, until func(context.Context) error) error {
	rule := &waitRules[reason]
	if rule.flags&holdsReplies == 0 {
		s.flushBeforeWait()
		s.push.ResumeDelivery()
	}
	if rule.flags&notBegun != 0 {
		defer s.conn.dropIfGone(ctx)
	}
	if rule.flags&listed != 0 {
		defer e.countAsBlocked(s.ns.state)()
	}
	if watch := s.disconnectWatcher(rule.flags); watch != nil {
		defer watch()()
	}
	w := s.conn.beginWait(ctx, reason)
	if rule.timeout != nil {
		defer time.AfterFunc(rule.timeout(e)-waited, func() { w.cancel(errWaitTimeout) }).Stop()
	}
	if by := s.block.unblocked.Load(); by != nil {
		s.unblock(*by)
	}
	return s.conn.endWait(w, until(w.ctx))
}

// disconnectWatcher returns the network layer's callback that notices a disconnect during a wait, or nil.
func (s *Session) disconnectWatcher(flags waitFlags) (begin func() (end func())) {
	switch {
	case flags&closeAtEOF != 0 || s.request.mayBlock:
		return s.block.onWait
	case flags&brief == 0:
		return s.block.onDelay
	}
	return nil
}

// countAsBlocked counts a client of the namespace st, which may be nil, as blocked until end is called.
func (e *Executor) countAsBlocked(st *namespaceState) (end func()) {
	count := func(n int64) {
		if e.delayed.Add(n); st != nil {
			st.delayed.Add(n)
		}
	}
	count(1)
	return func() { count(-1) }
}

// activeWait lets other goroutines see and end a session's current wait.
type activeWait struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	reason stopReason
	long   atomic.Bool // The wait isn't brief, or has lasted for briefWait.
	timer  *time.Timer // Sets long.
}

// hasFlag reports whether there is a wait, and its rule has the flag.
func (w *activeWait) hasFlag(flag waitFlags) bool {
	return w != nil && waitRules[w.reason].flags&flag != 0
}

func (c *connState) beginWait(ctx context.Context, reason stopReason) *activeWait {
	w := &activeWait{reason: reason}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	c.wait.Store(w)
	if c.closed.Load() || c.drop {
		w.cancel(errClientGone)
	}
	becomeLong := func() {
		if w.long.Store(true); c.hurried.Load() {
			w.cancel(errShutdown)
		}
	}
	if w.hasFlag(brief) {
		w.timer = time.AfterFunc(briefWait, becomeLong)
	} else {
		becomeLong()
	}
	return w
}

// endWait ends a wait whose function has returned err, and returns the result of the wait.
func (c *connState) endWait(w *activeWait, err error) error {
	c.wait.Store(nil)
	if w.timer != nil {
		w.timer.Stop()
	}
	interrupted := err != nil && errors.Is(err, w.ctx.Err())
	w.cancel(nil) // From now on, CLIENT UNBLOCK reports that the client wasn't blocked.
	cause := context.Cause(w.ctx)
	if _, ok := errors.AsType[*unblocked](cause); ok || interrupted {
		return cause
	}
	return err
}

// unblock implements CLIENT UNBLOCK, and reports whether it has ended a wait. Any goroutine may call it.
func (s *Session) unblock(refusal Error) bool {
	if w := s.block.waiter.Load(); w != nil { // Only its queue knows whether a batch is already serving the command.
		return w.Unblock(refusal)
	}
	w := s.conn.wait.Load()
	if !w.hasFlag(unblockable) {
		return false
	}
	cause := &unblocked{refusal}
	w.cancel(cause)
	return errors.Is(context.Cause(w.ctx), cause)
}

// shownAsBlocked reports whether CLIENT LIST shows the session as blocked. Any goroutine may call it.
func (s *Session) shownAsBlocked() bool {
	return s.conn.wait.Load().hasFlag(listed) || s.block.waiter.Load() != nil
}

// OnBlockingWait registers begin, which is called before each wait that must end as soon as the client closes its side of the
// connection, such as that of BLPOP. The function that begin returns is called when the wait ends.
func (s *Session) OnBlockingWait(begin func() (end func())) { s.block.onWait = begin }

// OnServerDelay is like OnBlockingWait, for the other waits that may take long.
func (s *Session) OnServerDelay(begin func() (end func())) { s.block.onDelay = begin }

// sleep waits until d has passed or either channel is closed. It returns the error of ctx if that ends first.
func sleep(ctx context.Context, d time.Duration, first, second <-chan struct{}) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-first:
	case <-second:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}
