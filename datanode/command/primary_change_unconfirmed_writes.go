package command

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Writes that are unconfirmed when an epoch ends.
//
// After its local commit, a write waits for the replicas' acknowledgements and for a valid primary lease, while it
// holds its store handle. When the epoch ends, that wait fails with ErrMaybe, because the store can only change its
// role after all handles are released. But the group may choose the same primary again, for example after a pause or an
// aborted switchover. The entry is then still in the log, and the new epoch commits it.
//
// So the session doesn't reply with MAYBE at once. It keeps the reply, releases the handle and waits for the next
// epoch. It sends the reply if this node is the primary of that epoch with the same store, the entry is still in the
// log, and the entry reaches the required durability. In every other case it replies with MAYBE.

// pendingEntry is an entry whose epoch has ended before it was acknowledged.
type pendingEntry struct {
	data  *store.Store
	entry logPosition
	level store.Durability
}

// endedByEpochChange reports whether err was caused by the end of the handle's epoch, rather than by replicas that
// didn't answer in time.
func endedByEpochChange(handle StoreHandle, err error) bool {
	g := handle.Group()
	return errors.Is(err, store.ErrMaybe) && handle.Primary() && (handle.Store().HasPendingTransition() || handle.Newest().Group(g.GetId()).GetEpoch() != g.GetEpoch())
}

// survivesEpochChange waits for the epoch after the entry's, at most until deadline. It reports whether the entry may
// be acknowledged to the client. The caller must hold no store handle.
func (e *Executor) survivesEpochChange(ctx context.Context, p pendingEntry, deadline time.Time) bool {
	for {
		if acknowledged, decided := e.checkPending(p); decided || !e.env.Clock().Before(deadline) {
			return acknowledged
		}
		if !retry.Sleep(ctx, retryBackoffMin) {
			return false
		}
	}
}

// checkPending decides whether a write from an ended epoch may be acknowledged to the client. decided is false if the
// next epoch hasn't begun yet. checkPending holds a store handle while it waits for the replicas, so that the node
// can't step down after the checks. On a node that has stepped down, the wait for the lease would succeed without
// checking anything.
func (e *Executor) checkPending(p pendingEntry) (acknowledged, decided bool) {
	handle, err := e.node.Acquire(0)
	if err != nil {
		return false, true
	}
	defer handle.Release()
	g, data := handle.Group(), handle.Store()
	switch {
	case !handle.Primary() || data != p.data || g.GetHistoryId() != p.entry.history || p.entry.lost(g) || !p.entry.recent(g):
		return false, true
	case data.Role() != store.Primary:
		return false, false
	case data.Applied().Epoch > p.entry.epoch:
		// The first call waits for the replicas' acknowledgements. The second waits for the primary's lease, which even
		// a read-only reply needs.
		return data.WaitDurable(p.entry.index, p.level) == nil && data.WaitDurable(0, store.Async) == nil, true
	}
	// If the epoch continues, the write's wait failed for another reason.
	return false, g.GetEpoch() == p.entry.epoch && !data.HasPendingTransition()
}

// recent reports whether the entry belongs to the group's current or previous epoch. If it is older, another node may
// have been the primary in between, and the batch may have read data that was already overwritten.
func (w logPosition) recent(g *atollpb.Group) bool {
	return g.GetEpoch() == w.epoch || isPreviousEpoch(g, w.epoch)
}

// servedReplySurvives reports whether the reply to a blocked command may be sent, although the epoch ended before the
// batch that served the command was confirmed. It waits for the next epoch to find out.
func (e *Executor) servedReplySurvives(ctx context.Context, w *waiter) bool {
	s := w.session
	p := pendingEntry{s.ns.store, w.entry, s.ns.durability}
	p.entry.index = max(p.entry.index, w.dependsOn)
	return e.survivesEpochChange(ctx, p, e.env.Clock().Add(e.limits.HoldTimeout))
}

// unconfirmedBatch is a single session's batch whose replies are held back until the next epoch.
type unconfirmedBatch struct {
	pendingEntry
	part  batchPart
	multi transaction // The session state to roll back if the batch is a transaction and fails.
}

// deferUnconfirmed handles a batch whose epoch ended while it waited for the replicas. It returns true if the batch
// should count as committed until the next epoch decides. The caller must then call resolveUnconfirmed after it has
// released the store handle. A command that stays blocked is excluded: it has no reply yet, so an error would take the
// place of its later reply.
func (e *Executor) deferUnconfirmed(sc *scratch, parts []batchPart, handle StoreHandle, err error) bool {
	s := parts[0].session
	if sc != &s.scratch || s.outcome.reason == waitKeys || !endedByEpochChange(handle, err) || sc.tx.Index() == 0 {
		return false
	}
	s.unconfirmed = &unconfirmedBatch{
		pendingEntry{handle.Store(), positionIn(handle.Store(), sc.tx.Index()), s.ns.durability},
		parts[0], transaction{before: s.multi.before, subscriptionChanges: s.multi.subscriptionChanges},
	}
	return true
}

// resolveUnconfirmed handles a batch whose epoch ended before its commit was confirmed, if the session has one. Unless
// the next epoch commits the batch's log entry, the replies are replaced with the MAYBE error (outcome unknown). The
// caller must hold no store handle.
func (e *Executor) resolveUnconfirmed(ctx context.Context, s *Session) {
	d := s.unconfirmed
	if d == nil {
		return
	}
	s.unconfirmed = nil
	if e.survivesEpochChange(ctx, d.pendingEntry, e.env.Clock().Add(e.limits.HoldTimeout)) {
		return
	}
	if d.part.isMulti {
		s.multi = d.multi
		d.part.failMulti(store.ErrMaybe)
		s.multi = transaction{}
	} else {
		e.replaceReplies(&s.scratch, &d.part, store.ErrMaybe)
	}
	e.invalidateSession(s)
}
