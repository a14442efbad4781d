package handoff

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/mtls"
)

// Peer is the node at the other end of a stream. A stream may outlast the node's removal, or this node's change to another line of
// the metadata. So the user of a write stream calls Check before it acts on a message, as gRPC's interceptors do for their streams.
// The peer's role needs no such check, because it is in the connection's certificate.
//
// A Peer is not safe for concurrent use.
type Peer struct {
	service *Service
	conn    net.Conn
	claim   *lineage.Claim // As of the stream's start.
	dialed  bool           // This node has opened the stream.
	checked *tenant.View   // The view in which the peer has last passed.
}

// Check returns an error unless the peer is still enrolled, and the lineage gate admits it. It doesn't block, and costs next to nothing
// unless the view has changed. Both checks depend on nothing else.
func (p *Peer) Check() error {
	s := p.service
	v := s.cfg.Views.Current()
	if v == p.checked {
		return nil
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel() // The checks would wait for a later view otherwise.
	if err := s.checkPeer(ended, p.conn); err != nil {
		return err
	}
	if err := p.checkLineage(ended); err != nil {
		return err
	}
	p.checked = v
	return nil
}

func (p *Peer) checkLineage(ctx context.Context) error {
	switch g := p.service.cfg.Gate; {
	case g == nil:
		return nil
	case p.dialed:
		return g.AdmitAnswer(p.claim)
	default:
		return g.Admit(ctx, p.claim)
	}
}

// checkClaimant returns an error unless a claim, which may be nil, describes the data node at the other end of conn.
func checkClaimant(conn net.Conn, claim *lineage.Claim) error {
	if claim.GetVoter() {
		return errors.New("the request describes the metadata of a metadata node")
	}
	if secured, ok := conn.(*mtls.HandoffConn); ok && claim != nil && claim.Node != secured.Peer.NodeID {
		return fmt.Errorf("data node %q has described the metadata of another node", secured.Peer.NodeID)
	}
	return nil
}

// ownClaim returns what this node tells a peer about its metadata, or nil.
func (s *Service) ownClaim() *lineage.Claim {
	if s.cfg.Gate == nil {
		return nil
	}
	return lineage.Brief(s.cfg.Gate.Own())
}
