package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// PrepareShutdown requests a switchover before this node shuts down. The metadata leader sees the request on the liveness stream,
// and appoints another primary. PrepareShutdown returns once this node no longer leads. It returns at once if failover is off or
// no replica is in sync, and with the context's error if no replica takes over in time.
func (m *Member) PrepareShutdown(ctx context.Context) error {
	m.announceStop()
	for {
		changed := m.cfg.Views.Changed()
		r, ok := group.RecordOf(m.placement().Group)
		if !ok || r.Failover == group.Off || len(r.InSync) < 2 || m.leader.Load() == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-time.After(leaderTick): // Poll as well, because the role changes a moment after the view.
		}
	}
}
