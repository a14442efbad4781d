package command

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/store"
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
	entry written
	level store.Durability
}

// epochEnds reports whether err comes from the end of the lease's epoch, rather than from replicas that didn't answer in time.
func epochEnds(lease Lease, err error) bool {
	g := lease.Group()
	return errors.Is(err, store.ErrMaybe) && lease.Primary() && (lease.Store().Awaited() || lease.Newest().Group(g.GetId()).GetEpoch() != g.GetEpoch())
}

// survives waits, under no lease and until the deadline at most, for the epoch after the entry's. It reports whether the entry may be acknowledged.
func (e *Executor) survives(ctx context.Context, p pendingEntry, deadline time.Time) bool {
	for {
		lease, err := e.node.Acquire(0)
		if err != nil {
			return false
		}
		g, data := lease.Group(), lease.Store()
		kept := lease.Primary() && data == p.data && g.GetHistoryId() == p.entry.history && !p.entry.lost(g) && p.entry.recent(g)
		leads, renewed := data.Role() == store.Primary, data.Applied().Epoch > p.entry.epoch
		lasts := leads && g.GetEpoch() == p.entry.epoch && !data.Awaited() // the wait has failed for another reason
		lease.Release()
		switch {
		case !kept || lasts:
			return false
		case leads && renewed:
			return data.Settled(p.entry.index, p.level) == nil
		case !e.env.Clock().Before(deadline):
			return false
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(againMin):
		}
	}
}

// recent reports whether the entry's epoch is the group's current one or the one before it. Otherwise another node may have led in between, and what the
// run has read may have been overwritten before it began.
func (w written) recent(g *atollpb.Group) bool {
	epochs := g.GetEpochs()
	return g.GetEpoch() == w.epoch || len(epochs) > 1 && epochs[len(epochs)-2].GetEpoch() == w.epoch
}

// servedSurvives is survives for the entry in which another session's run has served a blocked command.
func (e *Executor) servedSurvives(ctx context.Context, w *waiter) bool {
	s := w.session
	p := pendingEntry{s.nsStore, w.entry, s.durability | store.Seen}
	p.entry.index = max(p.entry.index, w.rests)
	return e.survives(ctx, p, e.env.Clock().Add(e.limits.HoldTimeout))
}

// doubt is a run of one session whose replies wait for the next epoch.
type doubt struct {
	pendingEntry
	share share
	multi transaction // what a failed transaction has to take back
}

// defersDoubt reports whether a run that has ended with err is to count as committed for now. Whoever releases the lease then calls resolveDoubt.
func (e *Executor) defersDoubt(sc *scratch, shares []share, lease Lease, err error) bool {
	s := shares[0].session
	if sc != &s.scratch || !epochEnds(lease, err) || sc.tx.Index() == 0 {
		return false
	}
	s.doubt = &doubt{
		pendingEntry{lease.Store(), writtenIn(lease.Store(), sc.tx.Index()), s.durability},
		shares[0], transaction{before: s.multi.before, listened: s.multi.listened},
	}
	return true
}

// resolveDoubt replaces the replies of the session's last run with MAYBE, if that is in doubt and its entry doesn't survive. No lease is held.
func (e *Executor) resolveDoubt(ctx context.Context, s *Session) {
	d := s.doubt
	if d == nil {
		return
	}
	s.doubt = nil
	if e.survives(ctx, d.pendingEntry, e.env.Clock().Add(e.limits.HoldTimeout)) {
		return
	}
	if d.share.whole {
		s.multi = d.multi
		d.share.failed(store.ErrMaybe)
		s.multi = transaction{}
	} else {
		e.replace(&s.scratch, &d.share, store.ErrMaybe)
	}
	e.distrust(s)
}
