package command

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A change of the primary.
//
// While a group changes its primary, by plan or because that has died, nobody takes its writes for a moment. Clients could be told to try again,
// and many libraries do. But what they do with the error differs, and none of them knows when the moment is over.
//
// So the node that a client is connected to holds the command, and executes it once there is a primary: itself, or another node, to which it passes
// the command on. What must hold:
//
//   - Only what has certainly not been executed is tried again: a run that the store has refused to commit, a call that the primary has refused or was
//     never sent. Whatever may have been executed answers MAYBE.
//   - The commands of a connection keep their order, since its goroutine waits, beside the event loops, and reads nothing meanwhile. That
//     bounds what is held as well: one batch of each connection, which client-memory counts.
//   - Nobody waits longer than Limits.HoldTimeout, and not each command anew: once the group has taken no write for so long, errors are answered
//     at once, until it takes one or has another primary.
//   - A client that leaves takes what it has sent with it.

// retryState is what a session remembers between the attempts at one command, mostly of a change of the primary. It is good until the command is answered.
type retryState struct {
	pending   bool        // nothing has happened: it is to be tried again
	refusedBy primaryTerm // by whom
	since     time.Time   // when it was refused first
	backoff   retry.Backoff
	// blockedSince is since when the command has waited for other clients, and args are its words with what $ stood for then.
	blockedSince time.Time
	args         [][]byte
	// scriptFlags are what a script has given up for. Its Script knows that too, but the cache may have lost it before the next attempt.
	scriptFlags family.Flags
}

// primaryTerm is who has the writes of a group, as a view has it.
type primaryTerm struct {
	primary          string
	epoch, promotion uint64
}

func primaryTermOf(g *atollpb.Group) primaryTerm {
	return primaryTerm{g.GetPrimary(), g.GetEpoch(), g.GetPromotion().GetRevision()}
}

// writeOutage is since when a group's writes have been refused.
type writeOutage struct {
	active      atomic.Bool // false: they are taken, which is all that most look at
	mu          sync.Mutex
	at          primaryTerm
	since, last time.Time
}

// begin returns since when the leader has refused writes. What nobody has tried for the time of most isn't remembered.
func (l *writeOutage) begin(at primaryTerm, now time.Time, limit time.Duration) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.at != at || !l.active.Load() || now.Sub(l.last) > limit {
		l.at, l.since = at, now
		l.active.Store(true)
	}
	l.last = now
	return l.since
}

// end notes that a write was taken.
func (l *writeOutage) end() {
	if l.active.Load() {
		l.active.Store(false)
	}
}

// Between two tries on a leader that has refused, unless another one comes first.
const (
	retryBackoffMin = 10 * time.Millisecond
	retryBackoffMax = 500 * time.Millisecond
)

// isPrimaryChange reports whether a run was refused since the group's primary is being changed.
func isPrimaryChange(err error) bool {
	return errors.Is(err, store.ErrQuiesced) || errors.Is(err, store.ErrNotPrimary) || errors.Is(err, store.ErrUnheard)
}

// scheduleRetry notes that a session's command was refused by the leader of g, and reports whether it is to be tried again.
func (e *Executor) scheduleRetry(s *Session, g *atollpb.Group) bool {
	now, limit, at := e.env.Clock(), e.limits.HoldTimeout, primaryTermOf(g)
	if s.registry == nil && !s.isInternal { // its own node holds it
		s.retry.pending = true
		return true
	}
	if s.retry.since.IsZero() {
		s.retry.since = now
	}
	if since := e.outage.begin(at, now, limit); s.conn.hurried.Load() || now.Sub(since) >= limit || now.Sub(s.retry.since) >= limit {
		return false
	}
	s.retry.pending, s.retry.refusedBy = true, at
	return true
}

// retryBatch has a run that was refused tried again, as if it had not been begun. It reports false where its sessions have waited for long enough.
func (e *Executor) retryBatch(parts []batchPart, handle StoreHandle) bool {
	for i := range parts {
		if !e.scheduleRetry(parts[i].session, handle.Group()) {
			for i := range parts {
				parts[i].session.retry = retryState{}
			}
			return false
		}
	}
	for i := range parts {
		parts[i].undo()
		s := parts[i].session
		parts[i].done, s.block.waiting = 0, false
		if mode := s.tracking.mode(); mode != nil {
			s.tracking.caching = mode.optIn // the run has used CLIENT CACHING up, and tracking a key too many is harmless
		}
	}
	return true
}

// awaitRetry waits, under no lock, until the session's command may be tried again, or has waited for as long as it may.
func (e *Executor) awaitRetry(ctx context.Context, s *Session) {
	t := &s.retry
	t.pending = false
	if t.since.IsZero() {
		t.since = e.env.Clock()
	}
	e.stopWaiting(s)
	s.flushBeforeWait()
	s.push.release()
	defer e.countAsWaiting(s)()
	if s.block.onWait != nil {
		defer s.block.onWait()()
	}
	t.backoff.Min, t.backoff.Max = retryBackoffMin, retryBackoffMax
	delay := t.backoff.Next()
	again, until := e.env.Clock().Add(delay), t.since.Add(e.limits.HoldTimeout)
	for !s.conn.closed.Load() && !s.conn.hurried.Load() && ctx.Err() == nil {
		viewChanged := e.node.Changed()
		goes, other := e.canRetry(s, again)
		left := until.Sub(e.env.Clock())
		if goes || left <= 0 {
			return
		}
		s.conn.waitFor(ctx, min(left, delay), viewChanged, other)
	}
	s.conn.dropIfGone(ctx)
}

// canRetry reports whether a refused command may be tried again, and what is closed when this node's own role has changed.
func (e *Executor) canRetry(s *Session, again time.Time) (yes bool, other <-chan struct{}) {
	handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
	if err != nil {
		return false, nil
	}
	defer handle.Release()
	_, other = handle.Store().Duty()
	if handle.Primary() {
		return !isPrimaryChange(handle.Store().Writable()) && !handle.Store().Gathers(s.ns.durability), other
	}
	return primaryTermOf(handle.Group()) != s.retry.refusedBy || !e.env.Clock().Before(again), other
}

// promotionWait is how long a new primary has others' commands wait until it leads: the view that makes it one comes first.
const promotionWait = time.Second

// awaitPromotion waits, under no lock, until this node takes the writes that it is to take by its view. It reports false where that isn't to be expected.
func (e *Executor) awaitPromotion(ctx context.Context, s *Session) bool {
	for until := e.env.Clock().Add(e.limits.TimeoutScale.Of(promotionWait)); ; {
		viewChanged := e.node.Changed()
		handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
		if err != nil {
			return false
		}
		role, other := handle.Store().Duty()
		primary, refuses := handle.Primary(), isPrimaryChange(handle.Store().Writable()) || handle.Store().Gathers(s.ns.durability)
		handle.Release()
		left := until.Sub(e.env.Clock())
		if !primary || !refuses || role == store.Quiesced || left <= 0 || ctx.Err() != nil {
			return primary && !refuses
		}
		s.conn.waitFor(ctx, min(left, retryBackoffMin), viewChanged, other)
	}
}
