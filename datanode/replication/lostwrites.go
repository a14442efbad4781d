package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

// stagedMax is how long a new primary may take to preserve an unfinished full sync.
const stagedMax = 5 * time.Second

// LostKeys returns the number of keys in this node's lists of lost writes that were not written back.
func (m *Member) LostKeys() uint64 { return m.lost.Keys() }

// DivergedSaves returns the number of saves that hold data which only this node had.
func (m *Member) DivergedSaves() int64 { return m.lost.DivergedSaves() }

// Lost answers an operator's request about this node's lists of lost writes.
func (m *Member) Lost(ctx context.Context, r *atollpb.LostRequest) (*atollpb.LostResponse, error) {
	return m.lost.Serve(ctx, r)
}

// Edits tells a node that has a list of lost writes which keys this primary has changed after an entry.
func (m *Member) Edits(r *atollpb.EditsRequest, stream grpc.ServerStreamingServer[atollpb.EditsResponse]) error {
	s, err := m.Serving(r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	if err != nil {
		return err
	}
	return lost.ServeEdits(s, r, stream)
}

// PutBack writes a node's lost writes back on this primary.
func (m *Member) PutBack(ctx context.Context, r *atollpb.PutBackRequest) (*atollpb.PutBackResponse, error) {
	s, err := m.Serving(r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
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

// preserveStaged saves an unfinished full sync that a new primary is about to drop, if it has entries that this node's
// own log lacks. An operator may have promoted this node because the former primary is gone, and then no other node has
// those entries.
func (m *Member) preserveStaged(ctx context.Context, number uint64) {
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
