package replication

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// run renews the lease and requests changes of the in-sync set from the metadata service, until ctx ends.
func (r *leaderState) run(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	// Each channel holds a token while a call is in flight, so that there is at most one call of each kind.
	changeCall := make(chan struct{}, 1)
	leaseCall := make(chan struct{}, 1)
	interval := leaderTick
	tick := time.NewTicker(interval)
	defer tick.Stop()
	leaseAskedAt := time.Duration(math.MinInt64) // When the lease was last requested. It is negative before the first request.
	for {
		if err := r.markSilentReplicas(); err != nil {
			r.m.cfg.Logger.Error("can't persist the primary's state", "err", err)
		}
		r.trackProgress(interval)
		now := r.clock()
		r.mu.Lock()
		leaseEvery := max(leaderTick, r.protocol.Known.TargetFailoverAfter()/6)
		knownRevision := r.protocol.Known.Revision
		nextInterval := leaderTick
		if len(r.protocol.Peers) == 0 && len(r.protocol.Known.InSync) <= 1 { // Without replicas to watch, only the lease needs the ticks.
			nextInterval = max(leaderTick, min(leaseEvery/2, soleLeaderTick))
		}
		r.mu.Unlock()
		if nextInterval != interval {
			interval = nextInterval
			tick.Reset(interval)
		}
		if now >= leaseAskedAt+leaseEvery || leaseAskedAt < 0 {
			select {
			case leaseCall <- struct{}{}:
				leaseAskedAt = now
				calls.Go(func() {
					defer func() { <-leaseCall }()
					r.renewLease(ctx, knownRevision)
				})
			default: // The previous lease request is still in flight.
			}
		}
		select {
		case changeCall <- struct{}{}:
			if change, ok := r.nextInSyncChange(); ok {
				calls.Go(func() {
					defer func() { <-changeCall }()
					r.requestInSyncChange(ctx, change)
				})
			} else {
				<-changeCall
			}
		default:
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// markSilentReplicas marks the replicas that have been silent for silentAfter. Once the previous primary's lease has expired,
// it also persists that fact, so that a restarted process need not wait out the lease again.
func (r *leaderState) markSilentReplicas() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.clock()
	markIfSilent := func(m group.Member) {
		last, known := r.lastAck[m]
		if !known {
			r.lastAck[m] = now
		} else if now-last > r.m.cfg.TimeoutScale.Scale(silentAfter) {
			r.protocol = r.protocol.MarkUnresponsive(m)
		}
	}
	for _, m := range r.protocol.Known.InSync {
		if m != r.self {
			markIfSilent(m)
		}
	}
	for _, peer := range r.protocol.Peers {
		markIfSilent(peer.Member)
	}
	next := r.protocol.NoteEarlierLeasesExpired(now)
	if next.Settled != r.protocol.Settled {
		if err := r.persist(next); err != nil {
			return err
		}
	}
	r.protocol = next
	r.recomputeCommitIndex()
	return nil
}

// nextInSyncChange returns the next change of the in-sync set to request, if there is one. It first persists the pending
// additions, so that a restarted primary still waits for those members.
func (r *leaderState) nextInSyncChange() (change group.Change, ask bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next, change, ask := r.protocol.NextInSyncChange()
	if !slices.Equal(next.Asked, r.protocol.Asked) {
		if err := r.persist(next); err != nil {
			r.m.cfg.Logger.Error("can't persist the primary's state", "err", err)
			return change, false
		}
	}
	r.protocol = next
	r.recomputeCommitIndex()
	return change, ask && !r.ended.Load()
}

// renewLease asks the metadata leader for a lease. known is the revision of the record that this primary has, from
// which the metadata leader learns whether the primary has seen a change of the failover settings.
func (r *leaderState) renewLease(ctx context.Context, known uint64) {
	ctx, cancel := context.WithTimeout(ctx, r.m.cfg.TimeoutScale.Scale(metadataTimeout))
	defer cancel()
	asked := r.clock()
	confirmed, err := r.m.cfg.Lease(ctx, &atollpb.LeaseRequest{GroupId: r.m.GroupID(), Primary: r.self.Proto(), Epoch: r.epoch, RecordRevision: known})
	if err != nil || !confirmed {
		return // The replicas can also grant the lease, so this is no failure.
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.protocol = r.protocol.RenewLease(asked)
	r.recomputeCommitIndex()
}

// requestInSyncChange asks the metadata service to add or remove a member. After a failure or a refusal, a later tick
// of run asks again if the change is still needed.
func (r *leaderState) requestInSyncChange(ctx context.Context, change group.Change) {
	ctx, cancel := context.WithTimeout(ctx, r.m.cfg.TimeoutScale.Scale(metadataTimeout))
	defer cancel()
	kind := atollpb.GroupChangeKind_GROUP_CHANGE_KIND_ADD
	if change.Kind == group.Remove {
		kind = atollpb.GroupChangeKind_GROUP_CHANGE_KIND_REMOVE
	}
	reply, err := r.m.cfg.ChangeGroup(ctx, &atollpb.ChangeGroupRequest{
		GroupId: r.m.GroupID(), Primary: r.self.Proto(), Epoch: r.epoch, Kind: kind, RecordRevision: change.Revision, Member: change.Member.Proto(),
	})
	switch {
	case err != nil:
		r.m.cfg.Logger.Debug("the in-sync set can't be changed yet", "node_id", change.Member.Node, "change", kind.String(), "err", err)
	case reply.GetRefused() != "":
		r.m.cfg.Logger.Debug("the in-sync set stays as it is", "node_id", change.Member.Node, "change", kind.String(), "reason", reply.GetRefused())
	default:
		r.m.cfg.Logger.Info("changed the in-sync set", "node_id", change.Member.Node, "change", kind.String(), "revision", reply.GetRevision())
		// Wait for the view with the new in-sync set, or the next tick would request the same change.
		view, err := r.m.cfg.Views.Wait(ctx, reply.GetRevision())
		if err != nil || view == nil {
			return
		}
		record, ok := group.RecordOf(view.Group(r.m.GroupID()))
		if !ok {
			return
		}
		if err := r.updateRecord(record); err != nil {
			r.m.cfg.Logger.Error("can't persist the primary's state", "err", err)
		}
	}
}
