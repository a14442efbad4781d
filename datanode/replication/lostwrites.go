package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// stagedMax is how long a new primary may spend on saving the data of a full sync that it had begun as a replica.
const stagedMax = 5 * time.Second

// LostKeys returns the number of keys whose writes a failover has lost, and which this node has preserved and nobody
// has written back.
func (m *Member) LostKeys() uint64 { return m.lost.KeyCount() }

// UnacknowledgedKeys returns the number of keys whose writes a failover has dropped before they were acknowledged, and
// which this node has preserved. LostKeys doesn't count them.
func (m *Member) UnacknowledgedKeys() uint64 { return m.lost.UnacknowledgedKeys() }

// DivergedSaves returns the number of snapshots that preserve data which only this node had, as after a failover.
func (m *Member) DivergedSaves() int64 { return m.lost.DivergedSaves() }

// PreserveUndoneSplit is lost.Manager.PreserveUndoneSplit.
func (m *Member) PreserveUndoneSplit(s *store.Store, n *tenant.Namespace, split uint64) (done bool) {
	return m.lost.PreserveUndoneSplit(s, n, split)
}

// HandleLostWrites answers an operator's request about the writes that a failover has lost and this node has preserved.
func (m *Member) HandleLostWrites(ctx context.Context, r *atollpb.LostRequest) (*atollpb.LostResponse, error) {
	return m.lost.HandleOperatorRequest(ctx, r)
}

// FindLostWrites tells another node of the group which lost writes of some keys this node has preserved.
func (m *Member) FindLostWrites(ctx context.Context, r *atollpb.FindLostRequest) (*atollpb.FindLostResponse, error) {
	return m.lost.Find(ctx, r)
}

// StreamChangedKeys streams the keys that this node's log has changed after a given entry. The calling node uses them to find out
// which of its writes that a failover has lost can still be written back.
func (m *Member) StreamChangedKeys(r *atollpb.EditsRequest, stream grpc.ServerStreamingServer[atollpb.EditsResponse]) error {
	s, err := m.storeForEdits(stream.Context(), r)
	if err != nil {
		return err
	}
	return lost.ServeEdits(s, r, stream)
}

func (m *Member) storeForEdits(ctx context.Context, r *atollpb.EditsRequest) (*store.Store, error) {
	if !r.GetAnyRole() {
		return m.PrimaryStore(ctx, r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	}
	if err := recipient.Of(r).Check(m.cfg.ClusterID(), m.cfg.NodeID); err != nil {
		return nil, err
	}
	s := m.current.Load()
	if s == nil {
		return nil, status.Error(codes.Unavailable, "this node has no data yet")
	}
	return s, nil
}

// RestoreLostWrites applies, on this primary, writes that a failover has lost and that the calling node has preserved.
func (m *Member) RestoreLostWrites(ctx context.Context, r *atollpb.PutBackRequest) (*atollpb.PutBackResponse, error) {
	s, err := m.PrimaryStore(ctx, r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	if err != nil {
		return nil, err
	}
	return m.lost.WriteBack(ctx, s, r)
}

// dialPrimary returns the node id of the group's primary, which may be this node, and a client of it.
func (m *Member) dialPrimary() (string, atollpb.ReplicationClient, error) {
	primary := m.placement().Group.GetPrimary()
	client, err := m.dial(primary)
	return primary, client, err
}

// preserveUnfinishedSync is called before a new primary drops a full sync that it had begun as a replica. It makes a snapshot
// of the downloaded data if that data has entries that this node's own log lacks. The former primary may be gone for
// good, and then no other node has those entries.
func (m *Member) preserveUnfinishedSync(ctx context.Context, number uint64) {
	f, current := &follower{m: m, staged: &staging{number: number}}, m.current.Load()
	if f.readManifest() != nil || !f.staged.complete { // An incomplete download can't be opened.
		return
	}
	err := f.openStaged()
	if f.staged == nil || f.staged.store == nil {
		m.cfg.Logger.Error("can't open the full sync that was under way before this node became the primary", "err", err)
		return
	}
	defer f.closeStaged()
	ctx, cancel := context.WithTimeout(ctx, stagedMax)
	defer cancel()
	s := f.staged.store
	last := s.Log().State().Last
	if last > current.Log().State().Last || differ(lost.EntryChecksum(ctx, s, last), lost.EntryChecksum(ctx, current, last)) {
		m.lost.PreserveStaged(ctx, s)
	}
}
