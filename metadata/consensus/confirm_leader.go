package consensus

import (
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// Confirm returns nil if a majority of the voters confirms, after the call began, that this node is still the leader of
// term. A primary's lease depends on this check.
//
// Raft's VerifyLeader is not enough, because it also counts replies to heartbeats that were sent before the call. Such
// a reply may have been queued while this process was paused, and by then another leader may have appointed another
// primary.
func (n *Node) Confirm(ctx context.Context, term uint64) error {
	yes, voters := n.pollVoters(ctx, term, 1)
	if now, ok := n.Leading(); !ok || now != term || voters == 0 || yes <= voters/2 {
		return fmt.Errorf("%w: %d of %d metadata nodes follow this one", ErrNoLeader, yes, voters)
	}
	return nil
}

// SafeToStop returns nil if the other voters that answer before ctx ends are a majority without this node.
func (n *Node) SafeToStop(ctx context.Context) error {
	if n.ClusterID() == "" {
		return nil
	}
	if others, voters := n.pollVoters(ctx, n.raft.CurrentTerm(), 0); others <= voters/2 {
		return fmt.Errorf("without this node, %d of %d metadata nodes would be left, which is no quorum", others, voters)
	}
	return nil
}

// pollVoters asks the other voters whether they are in a term, and adds their number to yes. It returns as soon as yes
// is a majority of all voters.
func (n *Node) pollVoters(ctx context.Context, term uint64, yes int) (total, voters int) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	servers := n.servers()
	asked := 0
	answers := make(chan bool, len(servers))
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if voters++; string(s.ID) != n.config.NodeID {
			asked++
			wg.Go(func() { answers <- n.askFollows(ctx, s, term) })
		}
	}
	for ; asked > 0 && yes <= voters/2; asked-- {
		if <-answers {
			yes++
		}
	}
	return yes, voters
}

// askFollows reports whether a voter is in a term. An answer from another node that has taken over the voter's address
// doesn't count.
func (n *Node) askFollows(ctx context.Context, voter raft.Server, term uint64) bool {
	conn, err := n.peers.Conn(string(voter.Address))
	if err != nil {
		return false
	}
	var from peer.Peer
	r, err := atollpb.NewConsensusClient(conn).Follows(ctx, &atollpb.FollowsRequest{ClusterId: n.ClusterID(), Term: term}, grpc.Peer(&from))
	answered := mtls.PeerOf(peer.NewContext(ctx, &from))
	return err == nil && r.Follows && (!answered.Known() || answered.NodeID == string(voter.ID))
}

// HandleFollows implements the Consensus.Follows RPC. Comparing terms is enough: a node that has voted for a later
// leader has moved to a later term.
func (n *Node) HandleFollows(_ context.Context, r *atollpb.FollowsRequest) (*atollpb.FollowsResponse, error) {
	if r.ClusterId != n.ClusterID() {
		return nil, status.Error(codes.InvalidArgument, ErrForeign.Error())
	}
	return &atollpb.FollowsResponse{Follows: n.stopped() == nil && n.raft.CurrentTerm() == r.Term}, nil
}
