package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// After the promotion of another region, all of a group's former nodes may need a full sync at once, over one link, from a primary that
// has just taken over the clients. They download one at a time, so that the region has its first complete copy as early as possible.

// queuedKeepalive is the interval of the empty frames that keep a waiting follower from timing out.
const queuedKeepalive = fetchSilence / 6

// predatesPromotion reports whether a log ends before the promotion or recovery that has last chosen its group's data. An operator has
// accepted the loss of the entries that only this log has.
func predatesPromotion(log group.Log, g *atollpb.Group) bool {
	return log.End().Epoch < g.GetMinDataRevision()
}

// isFailingBack reports whether this node is a standby whose data is from before a promotion.
func (m *Member) isFailingBack() bool {
	s := m.current.Load()
	g := m.placement().Group
	record, _ := group.RecordOf(g)
	return s != nil && record.IsStandby(m.cfg.NodeID) && predatesPromotion(s.Log().EpochSummary(), g)
}

// awaitFailbackTurn waits until no other node that is failing back downloads a snapshot.
func (o *source) awaitFailbackTurn(ctx context.Context, stream snapshotStream) (release func(), err error) {
	for {
		select {
		case o.failingBack <- struct{}{}:
			return func() { <-o.failingBack }, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(queuedKeepalive):
			if err := stream.Send(&atollpb.SnapshotFrame{}); err != nil {
				return nil, err
			}
		}
	}
}
