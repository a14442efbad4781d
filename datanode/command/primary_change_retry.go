package command

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/failover/outage"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Retrying commands during a change of the primary.
//
// During a switchover or failover, no node accepts the group's writes for a short time. Clients could be told to try
// again, and many libraries would. But libraries handle that error differently, and none of them knows when the new
// primary is ready.
//
// So the client's node holds the command until there is a primary, and then executes or forwards it. What must hold:
//
//   - A command is retried only if it was certainly not executed: the store refused to commit its batch, the primary
//     refused it, or it was never sent. A command that may have been executed gets MAYBE.
//   - A connection's commands stay in order, because its goroutine waits outside the event loops and reads nothing more
//     in the meantime. This also limits the held commands to one pipeline per connection, which counts towards
//     client-memory.
//   - No command waits longer than Limits.HoldTimeout, and the timeout doesn't restart for each command. Once the group
//     has refused writes for that long, commands fail at once, until a write succeeds or the primary changes.
//   - If a client disconnects, its held commands are discarded.

// These constants bound the backoff between retries on a primary that has refused a command. A new primary is tried at
// once.
const (
	retryBackoffMin = 10 * time.Millisecond
	retryBackoffMax = 500 * time.Millisecond
)

// refusalTimeMax is how long it takes at most until a retry is refused. A command that takes longer has been blocked on its keys.
const refusalTimeMax = 2 * primaryRoleWait

// isPrimaryChange reports whether err means that a batch was refused because of a switchover or failover.
func isPrimaryChange(err error) bool {
	return errors.Is(err, store.ErrQuiesced) || errors.Is(err, store.ErrNotPrimary) || errors.Is(err, store.ErrPrimaryUnconfirmed) ||
		errors.Is(err, store.ErrUncommitted)
}

// canFollowNextPrimary reports whether the session's commands can continue on the next primary if this node steps down.
func (e *Executor) canFollowNextPrimary(s *Session) bool {
	return s.kind.has(resumesElsewhere) || e.limits.ForwardWrites || s.followsPrimary(&s.auth.grant)
}

// scheduleRetry records that the primary of g has refused the session's command, and reports whether the command will
// be retried.
func (e *Executor) scheduleRetry(s *Session, g *atollpb.Group) bool {
	if !e.noteRefusalAndMayRetry(s, g) {
		return false
	}
	s.stopAttempt(waitPrimary)
	return true
}

// noteRefusalAndMayRetry records that the primary of g has refused the session's command, and reports whether the command may wait for
// the next primary.
func (e *Executor) noteRefusalAndMayRetry(s *Session, g *atollpb.Group) bool {
	if s.kind.has(servesReplica) { // The client's replica decides.
		return true
	}
	now, r := e.env.Clock(), &s.request
	term := outage.TermOf(g)
	refusedAgain := term == r.refusedBy && now.Sub(r.retriedAt) < e.limits.TimeoutScale.Scale(refusalTimeMax)
	r.refusedBy = term
	since := e.outage.RecordRefusal(term, now, e.limits.HoldTimeout)
	// A blocked command may have outlasted earlier outages, and only this one counts. But any answer to another client ends an outage, so
	// a command that is only being retried keeps its own time.
	if !r.blockedSince.IsZero() && !refusedAgain {
		r.since = since
	}
	_, givesUp := e.waitLimitReached(s, waitPrimary, max(now.Sub(since), r.waited(now)))
	return !givesUp
}

// noteReadRefusalAndMayRetry is like noteRefusalAndMayRetry, for a read of a replica's uncommitted data. That is no outage of
// the group.
func (e *Executor) noteReadRefusalAndMayRetry(s *Session, g *atollpb.Group) bool {
	s.request.refusedBy = outage.TermOf(g)
	_, givesUp := e.waitLimitReached(s, waitPrimary, s.request.waited(e.env.Clock()))
	return !givesUp
}

// noPrimaryError returns the error for a command that has waited for group g's primary in vain. READONLY makes clients try
// another node, which doesn't help during a failover. So it is only used if no failover will come, or if this node would not
// hear of it.
func (e *Executor) noPrimaryError(g *atollpb.Group) Error {
	facts := e.node.Facts()
	if g.GetRecord().GetFailover() == atollpb.Failover_FAILOVER_ON && facts.ViewAge <= topology.QuorumSilence {
		return errFailingOver
	}
	if standby.Is(g, facts.NodeID) {
		return errNoPrimaryOnStandby
	}
	return errNoPrimary
}

// scheduleBatchRetry undoes a refused batch and schedules its commands for a retry. It returns false if any of its sessions has
// already waited too long.
func (e *Executor) scheduleBatchRetry(parts []batchPart, handle StoreHandle, refusal error) bool {
	mayRetry := e.noteRefusalAndMayRetry
	if errors.Is(refusal, store.ErrUncommitted) && !handle.Primary() {
		mayRetry = e.noteReadRefusalAndMayRetry
	}
	for i := range parts {
		if !mayRetry(parts[i].session, handle.Group()) {
			for i := range parts {
				parts[i].session.request = requestState{steps: parts[i].session.request.steps}
			}
			return false
		}
	}
	for i := range parts {
		parts[i].undo()
		s := parts[i].session
		parts[i].done = 0
		s.stopAttempt(waitPrimary)
		if mode := s.tracking.Mode(); mode != nil {
			// The failed batch may have used up a CLIENT CACHING YES. Assume so, since tracking an extra key is
			// harmless.
			s.tracking.Caching = mode.OptIn
		}
	}
	return true
}

// awaitPrimary waits until the session's command may be retried.
func (e *Executor) awaitPrimary(ctx context.Context, s *Session) {
	e.removeWaiter(s)
	r, now := &s.request, e.env.Clock()
	r.backoff.Min, r.backoff.Max = retryBackoffMin, retryBackoffMax
	delay := r.backoff.Next()
	_ = e.wait(ctx, s, waitPrimary, r.waited(now), func(ctx context.Context) (err error) { // The next attempt gives up, if it must.
		for err == nil {
			viewChanged := e.node.Changed()
			ready, roleChanged := e.canRetry(s, now.Add(delay))
			if ready {
				break
			}
			err = sleep(ctx, delay, viewChanged, roleChanged)
		}
		return err
	})
	r.retriedAt = e.env.Clock()
}

// canRetry reports whether a refused command may be retried now. again is the end of the backoff. The returned channel
// is closed when this node's role changes.
func (e *Executor) canRetry(s *Session, again time.Time) (yes bool, other <-chan struct{}) {
	handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
	if err != nil {
		return false, nil
	}
	defer handle.Release()
	_, other = handle.Store().WatchRole()
	if handle.Primary() {
		return s.ns.acceptsWrites(handle.Store()), other
	}
	return outage.TermOf(handle.Group()) != s.request.refusedBy || !e.env.Clock().Before(again), other
}

// primaryRoleWait is how long a forwarded command waits on a new primary that doesn't accept writes yet. The view names a
// node as the primary before its store takes that role.
const primaryRoleWait = time.Second

// awaitPrimaryRole waits until this node, which its view names as the primary, accepts writes. It returns an error if the
// node is not the primary, is stepping down, or takes longer than primaryRoleWait.
func (e *Executor) awaitPrimaryRole(ctx context.Context, s *Session) error {
	return e.wait(ctx, s, waitPrimaryRole, 0, func(ctx context.Context) error {
		for ctx.Err() == nil {
			viewChanged := e.node.Changed()
			handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
			if err != nil {
				return err
			}
			role, roleChanged := handle.Store().WatchRole()
			primary, accepts := handle.Primary(), s.ns.acceptsWrites(handle.Store())
			handle.Release()
			switch {
			case primary && accepts:
				return nil
			case !primary || role == store.Quiesced:
				return store.ErrNotPrimary
			}
			_ = sleep(ctx, retryBackoffMin, viewChanged, roleChanged)
		}
		return ctx.Err()
	})
}

// acceptsWrites reports whether a primary's store has the role, lease and replicas for the session's writes. A failed disk is no reason to wait.
func (b *boundNamespace) acceptsWrites(st *store.Store) bool {
	return st.Role() == store.Primary && st.IsDurable(0, store.Async) && !st.AwaitingReplicas(b.durability)
}
