package datanode

import (
	"context"

	"github.com/atolldb/atoll/datanode/internal/region/adoption"
	"github.com/atolldb/atoll/internal/cluster/failback"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (n *Node) openAdopter() (err error) {
	n.adopter, err = adoption.Open(adoption.Config{
		Identity: n.identity, Views: n.views, Trust: n.trust, GroupID: n.groupID, Conn: n.conns.Get, Log: n.cfg.Log,
	})
	return err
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
