package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// silentWait is how long a voter may take to answer before it counts as stopped.
const silentWait = 2 * time.Second

// RemoveVoter removes a stopped metadata node from the cluster, forwarding the request to the leader if necessary. It
// returns a *raftfsm.Error if the node is unknown or still running, or if the reachable nodes would not be a majority
// of the remaining voters. Only Actor and Source of the options are used.
func (n *Node) RemoveVoter(ctx context.Context, id string, o ProposeOptions) error {
	return n.changeVoters(ctx, &atollpb.ChangeVotersRequest{Op: atollpb.VotersOp_VOTERS_OP_REMOVE, VoterId: id, Actor: o.Actor, Source: o.Source})
}

// Transfer transfers the leadership to the metadata node id, or to any other node if id is empty. It returns once the
// old leader has stepped down.
func (n *Node) Transfer(ctx context.Context, id string) error {
	return n.changeVoters(ctx, &atollpb.ChangeVotersRequest{Op: atollpb.VotersOp_VOTERS_OP_TRANSFER, VoterId: id})
}

func (n *Node) changeVoters(ctx context.Context, r *atollpb.ChangeVotersRequest) error {
	ctx, cancel := withCallWait(ctx)
	defer cancel()
	if n.raft.State() == raft.Leader {
		return n.changeVotersLocally(ctx, r)
	}
	leader, err := n.leaderClient()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNoLeader, err)
	}
	r.ClusterId = n.ClusterID()
	_, err = leader.ChangeVoters(ctx, r)
	message := status.Convert(err).Message()
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.NotFound:
		return &raftfsm.Error{Code: raftfsm.CodeNotFound, Field: "id", Message: message}
	case codes.FailedPrecondition:
		return &raftfsm.Error{Code: raftfsm.CodePrecondition, Field: "id", Message: message}
	case codes.Unavailable:
		return fmt.Errorf("%w: %s", ErrNoLeader, message)
	}
	return fmt.Errorf("%w: %s", ErrIndeterminate, message)
}

// HandleChangeVoters implements the Consensus.ChangeVoters RPC on the leader. NotFound and FailedPrecondition are
// refusals, Unavailable means that nothing was changed, and any other error that the outcome is unknown.
func (n *Node) HandleChangeVoters(ctx context.Context, r *atollpb.ChangeVotersRequest) (*atollpb.ChangeVotersResponse, error) {
	if r.ClusterId != n.ClusterID() {
		return nil, status.Error(codes.InvalidArgument, ErrForeign.Error())
	}
	if n.raft.State() != raft.Leader {
		return nil, status.Error(codes.Unavailable, errNotHere.Error())
	}
	err := n.changeVotersLocally(ctx, r)
	refusal, refused := errors.AsType[*raftfsm.Error](err)
	switch {
	case err == nil:
		return &atollpb.ChangeVotersResponse{}, nil
	case errors.Is(err, ErrIndeterminate):
		return nil, status.Error(codes.Aborted, err.Error())
	case refused && refusal.Code == raftfsm.CodeNotFound:
		return nil, status.Error(codes.NotFound, refusal.Message)
	case refused:
		return nil, status.Error(codes.FailedPrecondition, refusal.Message)
	case errors.Is(err, ErrNoLeader):
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return nil, status.Error(codes.Aborted, err.Error())
}

func (n *Node) changeVotersLocally(ctx context.Context, r *atollpb.ChangeVotersRequest) error {
	n.voterMu.Lock()
	defer n.voterMu.Unlock()
	if _, err := n.awaitReadyTerm(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrNoLeader, err)
	}
	switch r.Op {
	case atollpb.VotersOp_VOTERS_OP_TRANSFER:
		return n.transferLeadershipLocally(r.VoterId)
	case atollpb.VotersOp_VOTERS_OP_REMOVE:
		return n.removeVoter(ctx, r.VoterId, ProposeOptions{Actor: r.Actor, Source: r.Source})
	}
	return voterRefusal(raftfsm.CodePrecondition, "the requested operation %d on the metadata nodes is unknown", r.Op)
}

func voterRefusal(code raftfsm.Code, format string, args ...any) *raftfsm.Error {
	return &raftfsm.Error{Code: code, Field: "id", Message: fmt.Sprintf(format, args...)}
}

// removeVoter removes a voter from the Raft configuration and then from the cluster record. If it is interrupted
// between the two steps, calling it again completes the removal.
func (n *Node) removeVoter(ctx context.Context, id string, o ProposeOptions) error {
	var target raft.Server
	var others []raft.Server
	for _, server := range n.raftServers() {
		if string(server.ID) == id {
			target = server
		} else if !lacksVote(server) {
			others = append(others, server)
		}
	}
	switch {
	case id == n.config.NodeID:
		return voterRefusal(raftfsm.CodePrecondition, "metadata node %q is the leader: stop it first", id)
	case target.ID == "" && metadataNode(n.fsm.State().Cluster(), id) == nil:
		return voterRefusal(raftfsm.CodeNotFound, "metadata node %q was not found", id)
	}
	if target.ID != "" {
		if n.voterReachable(ctx, target) {
			return voterRefusal(raftfsm.CodePrecondition, "metadata node %q is live, and would rejoin the cluster after its removal: stop it first", id)
		}
		live := 0
		for _, server := range others {
			if string(server.ID) == n.config.NodeID || n.voterReachable(ctx, server) {
				live++
			}
		}
		if live <= len(others)/2 {
			return voterRefusal(raftfsm.CodePrecondition,
				"of the %d metadata nodes that would be left, only %d answer, which is not a majority: start the others first", len(others), live)
		}
		err := n.awaitRaft(ctx, func() raft.Future { return n.raft.RemoveServer(target.ID, 0, voterWait) })
		if err != nil { // Raft may still commit the removal, also after a fault of this node's disk.
			return fmt.Errorf("%w: remove voter: %w", ErrIndeterminate, err)
		}
		n.log.Info("metadata node removed", "node_id", id, "addr", string(target.Address))
		if err := n.removeFromNodeList(ctx, id, o); err != nil {
			return fmt.Errorf("%w: %w", ErrIndeterminate, err) // the voter is already out of the Raft configuration
		}
		return nil
	}
	return n.removeFromNodeList(ctx, id, o)
}

// voterReachable reports whether a voter accepts a Raft connection from this cluster.
func (n *Node) voterReachable(ctx context.Context, server raft.Server) bool {
	ctx, cancel := context.WithTimeout(ctx, silentWait)
	defer cancel()
	conn, err := n.stream.dial(ctx, pin(server.ID, server.Address))
	if err != nil {
		return false
	}
	_ = conn.Close() // The handshake has succeeded, so an error of Close doesn't matter.
	return true
}

// removeFromNodeList removes a metadata node from the list of nodes in the replicated metadata.
func (n *Node) removeFromNodeList(ctx context.Context, id string, o ProposeOptions) error {
	for {
		state, err := n.Read(ctx)
		if err != nil {
			return err
		}
		cluster := state.Cluster()
		if metadataNode(cluster, id) == nil {
			return nil
		}
		c := &raftfsm.SetMetadataNodes{ExpectedRevision: cluster.ModifiedRevision}
		for _, m := range cluster.MetadataNodes {
			if m.Id != id {
				c.Nodes = append(c.Nodes, commandNodeOf(m))
			}
		}
		_, err = n.Propose(ctx, c, o)
		if !errors.Is(err, &raftfsm.Error{Code: raftfsm.CodeConflict}) {
			return err
		}
	}
}

func (n *Node) transferLeadershipLocally(id string) error {
	if n.isNonVoter(id) {
		return voterRefusal(raftfsm.CodePrecondition, "metadata node %q has no vote, and can't become the leader: to make a standby region active, see atoll region switch", id)
	}
	servers := n.raftVoters()
	if len(servers) < 2 {
		return voterRefusal(raftfsm.CodePrecondition, "there is no other metadata node that could become the leader")
	}
	if id == "" {
		return transferred(n.raft.LeadershipTransfer().Error())
	}
	for _, server := range servers {
		if string(server.ID) != id {
			continue
		}
		if id == n.config.NodeID {
			return nil // this node already leads
		}
		return transferred(n.raft.LeadershipTransferToServer(server.ID, server.Address).Error())
	}
	return voterRefusal(raftfsm.CodeNotFound, "metadata node %q was not found", id)
}

// transferred converts the error of a failed leadership transfer to a refusal. The leader is unchanged.
func transferred(err error) error {
	if err == nil {
		return nil
	}
	return voterRefusal(raftfsm.CodePrecondition, "the leadership was not transferred: %v", err)
}
