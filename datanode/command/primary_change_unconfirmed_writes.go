package command

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/store"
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
	entry position.Entry
	level store.Durability
}

// endedByEpochChange reports whether err was caused by the end of the handle's epoch, rather than by replicas that
// didn't answer in time.
func endedByEpochChange(handle StoreHandle, err error) bool {
	g := handle.Group()
	return errors.Is(err, store.ErrMaybe) && handle.Primary() && (handle.Store().RoleChangeOrClosePending() || handle.Newest().Group(g.GetId()).GetEpoch() != g.GetEpoch())
}

// confirmInNextEpoch makes a session wait for the epoch after the entry's. It returns nil if the entry may be acknowledged to
// the client.
func (e *Executor) confirmInNextEpoch(ctx context.Context, s *Session, p pendingEntry) error {
	return e.wait(ctx, s, waitNextEpoch, 0, func(ctx context.Context) error { return p.confirmInNextEpoch(ctx, e.node) })
}

// confirmInNextEpoch waits for the epoch after the entry's. It returns nil if the entry may be acknowledged to the client. The caller
// must hold no store handle.
func (p *pendingEntry) confirmInNextEpoch(ctx context.Context, node Node) error {
	for {
		switch acknowledged, decided := p.decideAcknowledgement(node); {
		case acknowledged:
			return nil
		case decided:
			return store.ErrMaybe
		}
		if err := sleep(ctx, retryBackoffMin, nil, nil); err != nil {
			return err
		}
	}
}

// decideAcknowledgement decides whether a write from an ended epoch may be acknowledged to the client. decided is false if the
// next epoch hasn't begun yet. decideAcknowledgement holds a store handle while it waits for the replicas, so that the node
// can't step down after the checks. On a node that has stepped down, the wait for the lease would succeed without
// checking anything.
func (p *pendingEntry) decideAcknowledgement(node Node) (acknowledged, decided bool) {
	handle, err := node.Acquire(0)
	if err != nil {
		return false, true
	}
	defer handle.Release()
	g, data := handle.Group(), handle.Store()
	switch {
	case !handle.Primary() || data != p.data || g.GetHistoryId() != p.entry.History || p.entry.IsLost(g) || !p.entry.InCurrentOrPreviousEpoch(g):
		return false, true
	case data.Role() != store.Primary:
		return false, false
	case data.Applied().Epoch > p.entry.Epoch:
		// The first call waits for the replicas' acknowledgements. The second waits for the primary's lease, which even
		// a read-only reply needs.
		return data.WaitDurable(p.entry.Index, p.level) == nil && data.WaitDurable(0, store.Async) == nil, true
	}
	// If the epoch continues, the write's wait failed for another reason.
	return false, g.GetEpoch() == p.entry.Epoch && !data.RoleChangeOrClosePending()
}

// replyDependency returns the entry that the reply to a served command depends on.
func (c *blockedCall) replyDependency() pendingEntry {
	p := pendingEntry{c.session.ns.store, c.entry, c.session.ns.durability}
	p.entry.Index = max(p.entry.Index, c.dependsOn)
	return p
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
func (sc *scratch) deferUnconfirmed(parts []batchPart, handle StoreHandle, err error) bool {
	s := parts[0].session
	if sc.crossConnection || s.outcome.reason == waitKeys || !endedByEpochChange(handle, err) || sc.tx.LogIndex() == 0 {
		return false
	}
	s.unconfirmed = &unconfirmedBatch{
		pendingEntry{handle.Store(), position.In(handle.Store(), sc.tx.LogIndex()), s.ns.durability},
		parts[0], transaction{before: s.multi.before, subscriptionChanges: s.multi.subscriptionChanges, formerGrant: s.multi.formerGrant},
	}
	return true
}

// resolveUnconfirmed handles the session's batch whose epoch ended before its commit was confirmed. Unless the next epoch
// commits the batch's log entry, the replies are replaced with the MAYBE error (outcome unknown). start is the offset of
// these replies. The earlier replies are sent before the wait, and the result is the offset after that.
func (e *Executor) resolveUnconfirmed(ctx context.Context, s *Session, start int) int {
	d := s.unconfirmed
	s.unconfirmed = nil
	sent := s.flushUpTo(start)
	err := e.confirmInNextEpoch(ctx, s, d.pendingEntry)
	if err == nil || s.conn.drop && s.Out.Overflowed() {
		return start - sent
	}
	d.part.replyStart -= sent
	for i := range d.part.plan {
		d.part.plan[i].end -= sent
	}
	if refusal := waitRules[waitNextEpoch].refusal(err); d.part.isMulti {
		s.multi = d.multi
		d.part.failMulti(refusal)
		e.restoreGrantAfterWait(s)
		s.multi = transaction{}
		s.resetClientCaching(nil)
	} else {
		e.replaceReplies(s.scratch.get(), &d.part, refusal)
	}
	s.tracking.InvalidateAll()
	return start - sent
}
