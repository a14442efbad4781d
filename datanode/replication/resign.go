package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// A node whose disk has stalled can't store a promise, so the failover goes on without it. If it is the primary, its lease is still good
// for seconds, and the `async` writes that it acknowledges in that time would reach no replica. So it stops first, which needs no disk,
// and stores the promise whenever the disk allows.

// refuseWhileStalled answers a request for a promise. A primary adds the end of its log, which its replicas can then wait for.
func (m *Member) refuseWhileStalled(ctx context.Context, epoch uint64) *atollpb.PromiseResponse {
	refusal := &atollpb.PromiseResponse{Refused: reasonStalled}
	r := m.leader.Load()
	if r == nil || r.epoch > epoch {
		return refusal
	}
	notify(r.resign)
	select {
	case <-r.resigned:
	case <-time.After(m.cfg.TimeoutScale.Scale(drainMax)): // A write waits for the disk, and will not be acknowledged.
	case <-ctx.Done():
	}
	log := r.store.Log().EpochSummary()
	refusal.HistoryId = log.History
	refusal.Epochs = group.StartMessages(log.Epochs)
	refusal.LastIndex = log.Last
	return refusal
}

// resignOnRequest waits for refuseWhileStalled, until ctx ends with the primary's term. It has a goroutine of its own because each of its
// steps may wait for the disk.
func (m *Member) resignOnRequest(ctx context.Context, r *leaderState) {
	select {
	case <-ctx.Done():
		close(r.resigned)
		return
	case <-r.resign:
	}
	m.stopAcknowledging(r.epoch)
	close(r.resigned)
	// The group needs a new epoch now, even if the failover is given up.
	if err := m.votes.fence(r.epoch); err != nil {
		m.cfg.Logger.Error("can't fence the epoch that this node has stopped leading", "epoch", r.epoch, "err", err)
	}
}

// endAfterDrain is end for a primary whose writes have not finished within drainMax. On a slow disk the failover doesn't wait for them, so
// it also fails the replies that need only the lease.
func (r *leaderState) endAfterDrain() {
	r.mu.Lock()
	r.revoked = r.m.hangsOrCrawls()
	r.recomputeCommitIndex()
	r.mu.Unlock()
	r.end()
}

// persist writes the primary's state to disk. The caller holds r.mu, which also stops the log streams. So replies wait too, or a slow disk
// would have the primary acknowledge writes that it doesn't send, until its lease ends and another node takes over.
func (r *leaderState) persist(next group.Primary) error {
	if r.protocol.Known.Failover == group.On && len(r.protocol.Known.InSync) > 1 {
		leaseEnd := r.leaseEnd.Swap(0)
		defer r.leaseEnd.Store(leaseEnd)
	}
	return r.m.writeLeaderState(next.PersistentState())
}
