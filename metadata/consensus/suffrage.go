package consensus

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/internal/voting/suffrage"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// currentWait is how long a node may take to show that it is current, before TimeoutScale. It includes a new connection to another region.
	currentWait = 2 * time.Second
	appliedPoll = 5 * time.Millisecond
)

// raftVoters returns the servers of Raft's newest configuration that count for a quorum.
func (n *Node) raftVoters() []raft.Server {
	return slices.DeleteFunc(slices.Clone(n.raftServers()), lacksVote)
}

func lacksVote(s raft.Server) bool { return s.Suffrage != raft.Voter }

func (n *Node) hasNonVoters() bool { return slices.ContainsFunc(n.raftServers(), lacksVote) }

func (n *Node) isNonVoter(id string) bool {
	return slices.ContainsFunc(n.raftServers(), func(s raft.Server) bool { return string(s.ID) == id && lacksVote(s) })
}

func (n *Node) isOnlyVoter() bool {
	voters := n.raftVoters()
	return len(voters) == 1 && string(voters[0].ID) == n.config.NodeID
}

// joinsAsVoter reports whether the request is that of a new node in the region that votes.
func (n *Node) joinsAsVoter(r *atollpb.AddVoterRequest) bool {
	cluster := n.fsm.State().Cluster()
	configured := r.Region
	if registered := metadataNode(cluster, r.NodeId); registered != nil {
		configured = registered.Region
	}
	return n.voterAddress(r.NodeId) == "" && region.Of(cluster, configured) == region.Voting(cluster)
}

// reconcileSuffrage moves the votes to the region that the cluster's record names, as far as that is possible now. It does nothing on a follower.
func (n *Node) reconcileSuffrage(ctx context.Context) error {
	for n.isSuffrageChangeDue() {
		changed, err := n.changeSuffrage(ctx)
		if !changed || err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) isSuffrageChangeDue() bool {
	_, leads := n.ReadyLeaderTerm()
	servers := n.describeServers(region.Voting(n.fsm.State().Cluster()))
	return leads && slices.ContainsFunc(servers, func(s suffrage.Server) bool { return s.Votes != s.Wanted })
}

func (n *Node) changeSuffrage(ctx context.Context) (changed bool, err error) {
	n.voterMu.Lock()
	defer n.voterMu.Unlock()
	voting := region.Voting(n.fsm.State().Cluster())
	action, id := suffrage.Next(n.Suffrage(ctx, voting))
	if ctx.Err() != nil || voting != region.Voting(n.fsm.State().Cluster()) {
		return false, ctx.Err()
	}
	server := raft.ServerID(id)
	addr := raft.ServerAddress(n.voterAddress(id))
	switch action {
	case suffrage.None:
		return false, nil
	case suffrage.AddVoter:
		n.log.Info("making a metadata node a voter", "node_id", id)
		err = n.awaitRaft(ctx, func() raft.Future { return n.raft.AddVoter(server, addr, 0, voterWait) })
	case suffrage.TransferLeadership:
		n.log.Info("transferring the leadership to another region", "node_id", id, "region", voting)
		err = n.awaitRaft(ctx, func() raft.Future { return n.raft.LeadershipTransferToServer(server, addr) })
	case suffrage.DemoteVoter:
		n.log.Info("making a metadata node a non-voter", "node_id", id)
		err = n.awaitRaft(ctx, func() raft.Future { return n.raft.DemoteVoter(server, 0, voterWait) })
	}
	if err != nil {
		return false, fmt.Errorf("move the votes to region %s, at node %q: %w", voting, id, err)
	}
	return true, nil
}

// describeServers is Suffrage without Server.Current.
func (n *Node) describeServers(wanted string) (servers []suffrage.Server) {
	cluster := n.fsm.State().Cluster()
	leader, _, _ := n.Leader()
	for _, s := range n.raftServers() {
		id := string(s.ID)
		name := region.Of(cluster, metadataNode(cluster, id).GetRegion())
		servers = append(servers, suffrage.Server{ID: id, Leads: id == leader, Votes: !lacksVote(s), Wanted: name == wanted})
	}
	return servers
}

// Suffrage describes the Raft configuration for a move of the votes to a region. It asks the voters and that region's nodes whether they
// have what this node knows to be committed.
func (n *Node) Suffrage(ctx context.Context, wanted string) []suffrage.Server {
	ctx, cancel := context.WithTimeout(ctx, n.config.TimeoutScale.Scale(currentWait))
	defer cancel()
	request := &atollpb.FollowsRequest{ClusterId: n.ClusterID(), Term: n.raft.CurrentTerm(), AwaitIndex: n.raft.CommitIndex()}
	servers := n.describeServers(wanted)
	silent := n.unresponsiveFollowers()
	var calls sync.WaitGroup
	for i, s := range servers {
		_, isSilent := silent[s.ID]
		if !isSilent && (s.Votes || s.Wanted) {
			calls.Go(func() { servers[i].Current = n.isCurrent(ctx, s.ID, request) })
		}
	}
	calls.Wait()
	return servers
}

func (n *Node) isCurrent(ctx context.Context, id string, request *atollpb.FollowsRequest) bool {
	var answer *atollpb.FollowsResponse
	if id == n.config.NodeID {
		answer, _ = n.HandleFollows(ctx, request) // Without an answer, the node isn't current.
	} else {
		answer = n.askFollows(ctx, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(n.voterAddress(id))}, request)
	}
	return answer.GetFollows() && !answer.GetUnreliable()
}

// awaitCurrent waits until Raft has passed an index, which may be that of a change of its configuration. It fails if the disk is too full
// for this node to lead.
func (n *Node) awaitCurrent(ctx context.Context, index uint64) error {
	for n.raft.AppliedIndex() < index {
		if !retry.Sleep(ctx, appliedPoll) {
			return ctx.Err()
		}
	}
	if n.store.reserve.full.Load() {
		return ErrNoRoom
	}
	return nil
}
