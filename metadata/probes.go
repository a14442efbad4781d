package metadata

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// quorumProbeWait is how long the other metadata nodes have to answer whether they are running.
const quorumProbeWait = 500 * time.Millisecond

// Ready returns nil if the node is a member of a complete cluster that has a leader. It uses only local state.
func (n *Node) Ready() error {
	s := n.consensus.Status()
	if err := s.Ready(); err != nil {
		return err
	}
	if !slices.ContainsFunc(s.Voters, func(v consensus.Voter) bool { return v.ID == s.NodeID }) {
		return errors.New("this metadata node is not a Raft voter yet")
	}
	return n.checkExpectedVotersJoined()
}

// SafeToStop returns nil if the metadata service keeps its quorum without this node. It asks the other metadata nodes.
func (n *Node) SafeToStop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.config.TimeoutScale.Scale(quorumProbeWait))
	defer cancel()
	return n.consensus.SafeToStop(ctx)
}

// AnnounceStop tells the other metadata nodes that this one is about to stop.
func (n *Node) AnnounceStop() { n.consensus.AnnounceStop() }

// SetStopReserved sets whether the other metadata nodes count this node as stopping in their SafeToStop.
func (n *Node) SetStopReserved(reserved bool) { n.consensus.SetStopReserved(reserved) }

// IsAdminToken reports whether this node's state has a valid admin token with this secret. It doesn't ask the leader.
func (n *Node) IsAdminToken(secret string) bool {
	if n.consensus.Successor() != nil { // The promoted region may have revoked the token.
		return false
	}
	state := n.consensus.State()
	token := state.TokenByHash(consensus.HashSecret(state.Cluster().GetTokenKey(), secret))
	return token.GetRole() == atollpb.Role_ROLE_ADMIN && token.NamespaceId == state.Cluster().GetDefaultNamespaceId() &&
		(token.ExpiresMs == 0 || token.ExpiresMs > time.Now().UnixMilli())
}

// PrepareShutdown prepares a shutdown. If this node is the leader and the others have a quorum without it, it transfers the
// leadership, so that the service doesn't wait for an election timeout.
func (n *Node) PrepareShutdown(ctx context.Context) error {
	if _, leads := n.consensus.ReadyLeaderTerm(); !leads || n.SafeToStop(ctx) != nil {
		return nil
	}
	if err := n.consensus.Transfer(ctx, ""); err != nil {
		return err
	}
	n.config.Log.Info("transferred the leadership before stopping")
	return nil
}
