package command

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Writes across a new epoch.
//
// A committed write waits, under its lease, for the replicas' acknowledgements and for the primary's right to answer. When the epoch ends, that wait
// fails with ErrMaybe, because the store changes its role only once all leases are released. But the group may choose the same node again, after a pause or
// an aborted switchover. The entry is then still in its log, and the new epoch commits it.
//
// So the reply is held back instead of being replaced by MAYBE. Its session releases the lease and waits for the next epoch. The reply is sent if this
// node leads that epoch with the same store, the entry is still in the log, and it is as durable as promised. In every other case it is MAYBE.

// pendingEntry is an entry whose epoch has ended before it was acknowledged.
type pendingEntry struct {
	data  *store.Store
	entry logPosition
	level store.Durability
}

// endedByEpochChange reports whether err comes from the end of the lease's epoch, rather than from replicas that didn't answer in time.
func endedByEpochChange(handle StoreHandle, err error) bool {
	g := handle.Group()
	return errors.Is(err, store.ErrMaybe) && handle.Primary() && (handle.Store().Awaited() || handle.Newest().Group(g.GetId()).GetEpoch() != g.GetEpoch())
}

// survivesEpochChange waits, until the deadline at most, for the epoch after the entry's. It reports whether the entry may be acknowledged. The caller holds no lease.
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

// checkPending decides about an entry, unless the next epoch has yet to begin. It waits for the group under its lease: otherwise the node could step down
// after the checks, and a former primary's Keeper doesn't hold `async` replies back.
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
		// The first wait is for the members that a write needs. The second is for the right to answer, which a reply needs that has only read.
		return data.Settled(p.entry.index, p.level) == nil && data.Settled(0, store.Async) == nil, true
	}
	return false, g.GetEpoch() == p.entry.epoch && !data.Awaited() // the epoch goes on, so the wait has failed for another reason
}

// recent reports whether the entry's epoch is the group's current one or the one before it. Otherwise another node may have led in between, and what the
// run has read may have been overwritten before it began.
func (w logPosition) recent(g *atollpb.Group) bool {
	epochs := g.GetEpochs()
	return g.GetEpoch() == w.epoch || len(epochs) > 1 && epochs[len(epochs)-2].GetEpoch() == w.epoch
}

// servedReplySurvives is survives for the entry in which another session's run has served a blocked command.
func (e *Executor) servedReplySurvives(ctx context.Context, w *waiter) bool {
	s := w.session
	p := pendingEntry{s.ns.store, w.entry, s.ns.durability}
	p.entry.index = max(p.entry.index, w.dependsOn)
	return e.survivesEpochChange(ctx, p, e.env.Clock().Add(e.limits.HoldTimeout))
}

// unconfirmedBatch is a run of one session whose replies wait for the next epoch.
type unconfirmedBatch struct {
	pendingEntry
	part  batchPart
	multi transaction // what a failed transaction has to take back
}

// deferUnconfirmed reports whether a run that has ended with err is to count as committed for now. The caller that releases the lease then calls resolveUnconfirmed.
// A command that goes on blocking is excluded: it has no reply yet, and MAYBE would replace the one that it gets later.
func (e *Executor) deferUnconfirmed(sc *scratch, parts []batchPart, handle StoreHandle, err error) bool {
	s := parts[0].session
	if sc != &s.scratch || s.block.waiting && s.block.waiter.Load() != nil || !endedByEpochChange(handle, err) || sc.tx.Index() == 0 {
		return false
	}
	s.unconfirmed = &unconfirmedBatch{
		pendingEntry{handle.Store(), positionIn(handle.Store(), sc.tx.Index()), s.ns.durability},
		parts[0], transaction{before: s.multi.before, subscriptionChanges: s.multi.subscriptionChanges},
	}
	return true
}

// resolveUnconfirmed replaces the replies of the session's last run with MAYBE, if that is in doubt and its entry doesn't survive. No lease is held.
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
