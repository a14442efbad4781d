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

// VerifyLeader returns nil if a majority of the voters confirms, after the call began, that this node is still the leader of
// term. A primary's lease depends on this check.
//
// Raft's VerifyLeader is not enough, because it also counts replies to heartbeats that were sent before the call. Such
// a reply may have been queued while this process was paused, and by then another leader may have appointed another
// primary.
func (n *Node) VerifyLeader(ctx context.Context, term uint64) error {
	yes, voters := n.pollVoters(ctx, term, true, (*atollpb.FollowsResponse).GetFollows)
	if now, ok := n.ReadyLeaderTerm(); !ok || now != term || voters == 0 || yes <= voters/2 {
		return fmt.Errorf("%w: only %d of %d metadata nodes accept this node as their leader", ErrNoLeader, yes, voters)
	}
	return nil
}

// SafeToStop returns nil if the other voters that answer before ctx ends are a majority without this node. Voters that
// are stopping, or can't store entries, don't count.
func (n *Node) SafeToStop(ctx context.Context) error {
	if n.isNonVoter(n.config.NodeID) {
		return nil
	}
	others, voters := n.pollVoters(ctx, n.raft.CurrentTerm(), false, func(r *atollpb.FollowsResponse) bool { return r.GetFollows() && !r.GetUnreliable() })
	if voters > 0 && others <= voters/2 { // A node that knows no voters has not joined yet.
		return fmt.Errorf("without this node, %d of %d metadata nodes would be left, which is not a quorum", others, voters)
	}
	return nil
}

// AnnounceStop tells the other voters' SafeToStop not to count on this node any more.
func (n *Node) AnnounceStop() { n.stopping.Store(true) }

// SetStopReserved is like AnnounceStop, but can be undone.
func (n *Node) SetStopReserved(reserved bool) { n.stopReserved.Store(reserved) }

// pollVoters asks the other voters whether they are in a term, and counts the responses that agree accepts. It returns
// as soon as the count is a majority of all voters.
func (n *Node) pollVoters(ctx context.Context, term uint64, countSelf bool, agree func(*atollpb.FollowsResponse) bool) (yes, voters int) {
	if countSelf {
		yes++
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	servers := n.raftVoters()
	request := &atollpb.FollowsRequest{ClusterId: n.ClusterID(), Term: term}
	asked := 0
	answers := make(chan bool, len(servers))
	for _, s := range servers {
		voters++
		if string(s.ID) != n.config.NodeID {
			asked++
			wg.Go(func() { answers <- agree(n.askFollows(ctx, s, request)) })
		}
	}
	for ; asked > 0 && yes <= voters/2; asked-- {
		if <-answers {
			yes++
		}
	}
	return yes, voters
}

// askFollows asks a node whether it is in a term. It returns nil if the call fails, or is answered by another node that
// has taken over the voter's address.
func (n *Node) askFollows(ctx context.Context, voter raft.Server, request *atollpb.FollowsRequest) *atollpb.FollowsResponse {
	conn, err := n.peers.Conn(string(voter.Address))
	if err != nil {
		return nil
	}
	var from peer.Peer
	r, err := atollpb.NewConsensusClient(conn).Follows(ctx, request, grpc.Peer(&from))
	if answered := mtls.PeerOf(peer.NewContext(ctx, &from)); err != nil || answered.HasCertificate() && answered.NodeID != string(voter.ID) {
		return nil
	}
	return r
}

// HandleFollows implements the Consensus.Follows RPC. Comparing terms is enough: a node that has voted for a later
// leader has moved to a later term.
func (n *Node) HandleFollows(ctx context.Context, r *atollpb.FollowsRequest) (*atollpb.FollowsResponse, error) {
	if r.ClusterId != n.ClusterID() {
		return nil, status.Error(codes.InvalidArgument, ErrForeign.Error())
	}
	if n.CheckNotFenced() != nil {
		return &atollpb.FollowsResponse{Unreliable: true}, nil
	}
	if r.AwaitIndex > 0 {
		if err := n.awaitCurrent(ctx, r.AwaitIndex); err != nil {
			return nil, status.Error(codes.Unavailable, err.Error())
		}
	}
	stopping := n.stopping.Load() || n.stopReserved.Load()
	unreliable := stopping || n.store.refused.Load() || n.health.isSuspect()
	answer := &atollpb.FollowsResponse{Follows: n.stopError() == nil && n.raft.CurrentTerm() == r.Term, Unreliable: unreliable}
	if r.Founders {
		answer.Founders = uint32(n.ownFounders())
	}
	return answer, nil
}
