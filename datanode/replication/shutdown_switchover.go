package replication

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// refusalWait limits one attempt to learn whether a replica's port refuses connections.
const refusalWait = 250 * time.Millisecond

// PrepareShutdown requests a switchover before this node shuts down. The metadata leader sees the request on the liveness stream,
// and appoints another primary. PrepareShutdown returns once this node no longer leads. It returns at once if failover is off or
// no running replica is in sync, and with the context's error if no replica takes over in time.
func (m *Member) PrepareShutdown(ctx context.Context) error {
	m.announceStop()
	for {
		changed := m.cfg.Views.Changed()
		r, ok := group.RecordOf(m.placement().Group)
		if !ok || r.Failover == group.Off || len(r.InSync) < 2 || m.leader.Load() == nil {
			return nil
		}
		if m.inSyncReplicasHaveStopped(ctx, r) {
			m.cfg.Logger.Info("stopping without a switchover, because the in-sync replicas have stopped")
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

// inSyncReplicasHaveStopped reports whether no other member of the in-sync set is running. The set alone doesn't tell, because a
// replica stays in it for some time after it has stopped. A replica counts as stopped only if it has no stream from this node, and
// its port refuses connections. One that is merely silent or out of reach may still take over.
func (m *Member) inSyncReplicasHaveStopped(ctx context.Context, r group.Record) bool {
	roster := m.Roster()
	var addresses []string
	for _, member := range r.InSync {
		if member.Node == m.cfg.NodeID {
			continue
		}
		if slices.ContainsFunc(roster, func(e *atollpb.RosterEntry) bool { return e.GetNodeId() == member.Node }) {
			return false
		}
		addresses = append(addresses, m.placement().address(member.Node))
	}
	for _, address := range addresses {
		if !m.refusesConnections(ctx, address) {
			return false
		}
	}
	return true
}

func (m *Member) refusesConnections(ctx context.Context, address string) bool {
	if m.cfg.DialTCP == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, m.cfg.TimeoutScale.Scale(refusalWait))
	defer cancel()
	conn, err := m.cfg.DialTCP(ctx, address)
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
