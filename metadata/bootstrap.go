package metadata

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// This file has the metadata node's part in forming a cluster from a shared secret.

const (
	// secretActor names the holder of the cluster secret in the audit log.
	secretActor = "cluster-secret"
	// secretInviteTTL is how long an invitation that was obtained with the cluster secret is valid.
	secretInviteTTL = 10 * time.Minute
)

// ClusterID returns the id of the node's cluster, or "" if the node has neither founded nor joined one.
func (n *Node) ClusterID() string { return n.consensus.ClusterID() }

// Bootstrap starts a new cluster with this node as its first voter. Call it before Config.Enrolled is closed.
func (n *Node) Bootstrap() error { return n.consensus.Bootstrap() }

// checkExpectedVotersJoined returns an error while a new cluster has fewer metadata nodes than Config.Expect. Until then it must admit
// no data node: if the founder lost its disk, all metadata nodes would be empty, and would found another cluster.
func (n *Node) checkExpectedVotersJoined() error {
	if n.config.Expect == 0 {
		return nil
	}
	for range n.consensus.State().Nodes() {
		return nil
	}
	joined := 0
	for _, m := range n.consensus.Status().Voters {
		standby := region.IsStandby(n.consensus.State().Cluster(), m.Region)
		if !m.NonVoter || standby && slices.Contains(n.config.Join, m.ClusterAddr) { // Expect includes the standbys in Join.
			joined++
		}
	}
	if joined < n.config.Expect {
		return fmt.Errorf("the cluster has %d metadata nodes, and is waiting until it has the %d that bootstrap-expect specifies", joined, n.config.Expect)
	}
	return nil
}

// LockedOut reports whether the cluster no longer accepts the caller's certificate: its certificate authority was
// replaced, or it is a data node that was removed or replaced. It uses the local state, which may be stale.
func (n *Node) LockedOut(r *atollpb.BootstrapRequest) bool {
	state := n.consensus.State()
	if len(r.GetAuthority()) == 0 || state.Authority() == nil {
		return false
	}
	if a := state.Authority(); !bytes.Equal(a.GetCert(), r.GetAuthority()) && !bytes.Equal(a.GetNext().GetCert(), r.GetAuthority()) {
		return true
	}
	k := state.NodeKey(r.GetNodeId())
	return k != nil && slices.Contains(r.GetRoles(), mtls.Data) &&
		(!bytes.Equal(k.GetKeySha256(), r.GetKeySha256()) || !slices.Contains(k.GetRoles(), mtls.Data))
}

// Invite creates an invitation for a node that has proved that it knows the cluster secret. The invitation names the
// node, so it also lets the node replace an earlier one of the same id.
func (n *Node) Invite(ctx context.Context, r *atollpb.BootstrapRequest) (token mtls.JoinToken, err error) {
	state, err := n.consensus.Read(ctx)
	switch {
	case err != nil:
		return token, err
	case state.Authority() == nil:
		return token, errNotYet
	case !feature.ClusterSecret.EnabledAt(state.Format()):
		return token, errors.New("a node can join with cluster-secret only after all nodes are upgraded: until then, start this node with a join token (atoll node invite) instead of cluster-secret")
	}
	if !slices.Contains(r.GetRoles(), mtls.Meta) {
		if err := n.checkExpectedVotersJoined(); err != nil {
			return token, err
		}
	}
	if state, err = n.ensureGroup(ctx, state, r); err != nil {
		return token, err
	}
	var id [8]byte
	_, _ = rand.Read(id[:])           // never fails
	_, _ = rand.Read(token.Secret[:]) // never fails
	token.InviteID, token.CA = mtls.InviteID(id), sha256.Sum256(raftfsm.Signer(state.Authority()).Cert)
	hash := sha256.Sum256(token.Secret[:])
	invite := &raftfsm.CreateInvite{
		ID: token.InviteID, Hash: hash[:], Roles: r.GetRoles(), NodeID: r.GetNodeId(), Group: r.GetGroupId(),
		UsesMax: 1, ExpiresMs: time.Now().Add(secretInviteTTL).UnixMilli(),
	}
	// The caller retries for as long as it is refused, and even a refused command stays in the Raft log.
	if _, _, refusal := state.DryRun(invite, time.Now().UnixMilli()); refusal != nil {
		return token, refusal
	}
	_, err = n.consensus.Propose(ctx, invite, consensus.ProposeOptions{Actor: secretActor})
	return token, err
}

// ensureGroup creates the group that a new node is set to join, if that group has the next unused id, and returns the
// resulting state. Ids only grow, so creating a later one would make the ids between unusable for nodes that start a
// moment later.
func (n *Node) ensureGroup(ctx context.Context, state *raftfsm.State, r *atollpb.BootstrapRequest) (*raftfsm.State, error) {
	id, cluster := r.GetGroupId(), state.Cluster()
	switch {
	case id == 0 || state.Group(id) != nil:
		return state, nil
	case state.Node(r.GetNodeId()) != nil:
		return nil, fmt.Errorf("group: the node is in group %d, not %d, and can't change groups: correct its --group setting", state.GroupOfNode(r.GetNodeId()).GetId(), id)
	case id != max(cluster.GetLastGroupId(), placement.FirstGroup)+1 || cluster.GetLastGroupIdUnsure():
		return nil, fmt.Errorf("group: group %d doesn't exist, and is created automatically only if its id is known to be the next unused one: correct the setting, or run atoll group create %d", id, id)
	}
	create := &raftfsm.CreateGroup{ID: id}
	if _, _, refusal := state.DryRun(create, time.Now().UnixMilli()); refusal != nil {
		return nil, refusal
	}
	_, err := n.consensus.Propose(ctx, create, consensus.ProposeOptions{Actor: secretActor})
	if err != nil && !errors.Is(err, &raftfsm.Error{Code: raftfsm.CodeExists}) { // Another node of the group may have been faster.
		return nil, err
	}
	return n.consensus.Read(ctx)
}
