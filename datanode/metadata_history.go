package datanode

import (
	"cmp"
	"errors"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/datanode/internal/recovery/viewtrust"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
	"github.com/atolldb/atoll/internal/network/directrpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

var errDataPredatesRecovery = errors.New("the metadata was recovered or a region was promoted, and this node is waiting for its group's data")

// openGate sets up the check of other nodes' metadata, and the connections whose calls pass it.
func (n *Node) openGate() {
	n.trust = &viewtrust.Monitor{
		NodeID: n.cfg.NodeID, ClusterAddr: n.cfg.ClusterAddr, Joined: n.joined, Log: n.cfg.Log,
		View: func() *tenant.View { return n.views.Current() },
	}
	n.gate = &gate.Gate{Own: n.trust.Claim, Observe: n.trust.Observe}
	n.conns = membership.NewConns(n.cfg.Identity)
	n.conns.AddOptions(n.gate.DialOptions()...)
}

// directConnFunc returns replication.Config.DirectConn. Its streams pass the gate too.
func (n *Node) directConnFunc() func(address string) grpc.ClientConnInterface {
	if !n.cfg.DirectLog || n.cfg.Identity == nil {
		return nil
	}
	return func(address string) grpc.ClientConnInterface {
		return directrpc.Client{Addr: address, Dial: n.cfg.Identity.DialDirect, Interceptor: n.gate.StreamInterceptor(), TimeoutScale: n.cfg.TimeoutScale}
	}
}

// checkHistory returns the reason why data that needs the revision minRevision must not be served with a view, or nil. g is
// the node's group in that view.
func (n *Node) checkHistory(v *tenant.View, g *atollpb.Group, minRevision uint64) error {
	if minRevision < g.GetMinDataRevision() {
		return errDataPredatesRecovery
	}
	return n.trust.Check(v)
}

// checkCurrentHistory is checkHistory for the current view and store.
func (n *Node) checkCurrentHistory() error {
	v, s := n.views.Current(), n.member.Store()
	if v == nil || s == nil {
		return nil
	}
	return n.checkHistory(v, v.Group(n.member.GroupID()), s.Applied().MinRevision)
}

// historyServer implements atollpb.DataHistoryServer.
type historyServer struct {
	atollpb.UnimplementedDataHistoryServer
	n *Node
}

// Inspect describes the node's view and its data.
func (s historyServer) Inspect(r *atollpb.InspectRequest, stream grpc.ServerStreamingServer[atollpb.InspectResponse]) error {
	if r.GetAwaitWrite() {
		if err := s.n.rehearseFence(stream.Context()); err != nil {
			return err
		}
	}
	fenced := s.n.views.Frozen()
	data := s.n.heldData(r)
	v := s.n.views.Current()
	if err := stream.Send(&atollpb.InspectResponse{Claim: s.n.trust.ClaimOf(v), Data: data, Fenced: fenced}); err != nil {
		return err
	}
	if v == nil || !r.GetView() {
		return nil
	}
	for frame := range v.FullChange().Frames() {
		if err := stream.Send(&atollpb.InspectResponse{Frame: frame}); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) heldData(r *atollpb.InspectRequest) *atollpb.HeldData {
	s := n.member.Store()
	if s == nil {
		return nil
	}
	applied, log := s.Applied(), s.Log().State()
	data := &atollpb.HeldData{
		Member:      &atollpb.Member{Node: n.cfg.NodeID, Incarnation: n.identity.Incarnation(), Boot: n.member.BootID()},
		Written:     &atollpb.Position{HistoryId: cmp.Or(applied.History, log.History), Epoch: log.LastEpoch, Index: log.Last},
		MinRevision: applied.MinRevision,
		Leading:     s.Role() == store.Primary,
	}
	if r.GetCandidacy() {
		data.Candidacy = n.candidacy(s)
	}
	return data
}
