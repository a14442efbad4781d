package datanode

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/internal/region/adoption"
	"github.com/atolldb/atoll/datanode/internal/region/regionfence"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/internal/shard/move"
	"github.com/atolldb/atoll/datanode/internal/storage/machinefs"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/failback"
	"github.com/atolldb/atoll/internal/host/stall"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// regionParts take the node through the promotion of a region.
type regionParts struct {
	fence   *regionfence.Fence // Stops the view and the log while the node's own region is being promoted.
	adopter *adoption.Adopter  // Takes the node to the metadata of another region that was promoted.
}

// openRegions puts into force what an earlier process has stored about promotions. It needs the view, and must be called before
// the node serves or installs another view.
func (n *Node) openRegions() (err error) {
	n.regions.adopter, err = adoption.Open(adoption.Config{
		Identity: n.identity,
		Views:    n.views,
		Trust:    n.trust,
		GroupID:  n.groupID,
		Conn:     n.conns.Get,
		Log:      n.cfg.Log,
	})
	if err != nil {
		return err
	}
	n.regions.fence, err = regionfence.Open(machinefs.New(n.cfg.Machine), n.cfg.Dir, n.views)
	return err
}

func (n *Node) registerRegions(s grpc.ServiceRegistrar) {
	atollpb.RegisterDataFailbackServer(s, failbackServer{n: n})
}

func (n *Node) startRegions(start startFunc) {
	if !n.cfg.KeepJoining {
		start("cluster membership", n.regions.adopter.AwaitFailure)
	}
	start("follow a promoted region", unfailing(n.regions.adopter.Run))
	start("announce promotions", unfailing(n.announcePromotions))
}

func (n *Node) isStandby() bool {
	v := n.views.Current()
	return v != nil && standby.Is(v.Group(n.member.GroupID()), n.cfg.NodeID)
}

// reportStandbys adds the lag of the group's standbys to a report.
func (n *Node) reportStandbys(report *atollpb.NodeReport) {
	for _, s := range n.member.Standbys() {
		report.Standbys = append(report.Standbys, &atollpb.StandbyReport{NodeId: s.NodeID, LagMs: s.LagMS(), Connected: s.Connected, LogGone: s.LogGone})
	}
	if !n.isStandby() {
		return
	}
	if reached := n.member.ReachedTime(); !reached.IsZero() {
		report.ReachedMs = reached.UnixMilli()
	}
}

// Fence stops the node's view and log for the promotion of its region, or lets them continue.
func (s lineageServer) Fence(ctx context.Context, r *atollpb.DataFence) (*atollpb.DataFenceResponse, error) {
	if r.Ballot == nil || r.BeganRevision == 0 {
		return nil, status.Error(codes.InvalidArgument, "a fence needs a ballot and a history")
	}
	if err := s.n.regions.fence.Set(r); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	if err := s.n.member.Reconcile(ctx); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	if r.Released {
		s.n.cfg.Log.Info("continues, because the region's promotion was given up", "coordinator", r.Ballot.Node)
		return &atollpb.DataFenceResponse{}, nil
	}
	if data := s.n.member.Store(); data != nil {
		if err := data.SyncLog(); err != nil { // The plan relies on the end of the log, also after a power cut.
			return nil, status.Error(codes.Unavailable, err.Error())
		}
	}
	s.n.cfg.Log.Warn("fenced for the region's promotion", "coordinator", r.Ballot.Node, "revision", s.n.views.Revision())
	return &atollpb.DataFenceResponse{}, nil
}

// rehearseFence does what Fence needs of the disk and of the replication, without stopping anything.
func (n *Node) rehearseFence(ctx context.Context) error {
	if err := errors.Join(stall.CheckWrite(n.cfg.Machine, n.cfg.Dir), n.member.Reconcile(ctx)); err != nil {
		return err
	}
	if data := n.member.Store(); data != nil {
		return data.SyncLog()
	}
	return nil
}

// candidacy describes a store to the coordinator of a promotion.
func (n *Node) candidacy(s *store.Store) *atollpb.Candidacy {
	copies, err := move.CopiesAtLogEnd(s)
	if err != nil { // Without a log the node is no candidate, but its view still counts.
		return &atollpb.Candidacy{Unfit: noteOf(err.Error())}
	}
	log := s.Log().EpochSummary()
	c := &atollpb.Candidacy{
		HistoryId: log.History, Epochs: group.StartMessages(log.Epochs), LastIndex: log.Last, Unfit: noteOf(readOnly(s)), Copies: copies,
	}
	if reached := n.member.ReachedTime(); !reached.IsZero() {
		c.ReachedMs = reached.UnixMilli()
	}
	return c
}

func (n *Node) announcePromotions(ctx context.Context) {
	knowledge := func() failback.Knowledge {
		v := n.views.Current()
		if v == nil {
			return failback.Knowledge{}
		}
		return failback.Knowledge{Own: n.trust.ClaimOf(v), Successor: n.trust.Successor(), Cluster: v.Cluster(), Nodes: v.Nodes()}
	}
	failback.Announcer{Knowledge: knowledge, Conn: n.conns.Get}.Run(ctx)
}

// failbackServer implements atollpb.DataFailbackServer.
type failbackServer struct {
	atollpb.UnimplementedDataFailbackServer
	n *Node
}

// Announce stops the node if a promotion has replaced its view.
func (s failbackServer) Announce(_ context.Context, r *atollpb.AnnounceRequest) (*atollpb.AnnounceResponse, error) {
	if v := s.n.views.Current(); v != nil {
		failback.Receive(s.n.gate, v.Cluster(), r)
	}
	return &atollpb.AnnounceResponse{}, nil
}
