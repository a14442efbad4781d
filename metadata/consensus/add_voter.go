package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// voterWait bounds the check of a new voter's address, and its addition.
const voterWait = 5 * time.Second

// HandleAddVoter implements the Consensus.AddVoter RPC on any node.
//
// A new node calls it twice. The first request has no cluster id and only returns the cluster's id, which the caller
// stores before its second request. This is necessary because a voter must answer Raft before its addition can commit,
// and it answers only its own cluster. A conflicting node id or address is refused in the first request, before the
// caller can answer Raft.
//
// FailedPrecondition means that the caller belongs to another cluster, and AlreadyExists that another node has its id
// or cluster address. Unimplemented means that it has another wire version or can't read the cluster's format version.
func (n *Node) HandleAddVoter(ctx context.Context, r *atollpb.AddVoterRequest) (*atollpb.AddVoterResponse, error) {
	if err := rpc.CheckWire(r.GetWireVersion()); err != nil {
		return nil, status.Error(codes.Unimplemented, err.Error())
	}
	own := n.ClusterID()
	if own == "" || n.fsm.State().Cluster() == nil {
		return nil, status.Error(codes.Unavailable, "the cluster is not initialised")
	}
	if r.ClusterId != "" && r.ClusterId != own {
		return nil, status.Errorf(codes.FailedPrecondition, "metadata node %q %v (%s), not to this one (%s)", r.NodeId, ErrForeign, r.ClusterId, own)
	}
	if err := n.CheckNotFenced(); err != nil { // The local state may be from before a promotion, and must cause no final refusal.
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	if refusal := n.fsm.State().CheckFormatReadable(r.NodeId, r.FormatVersion); refusal != nil {
		return nil, status.Error(codes.Unimplemented, refusal.Message)
	}
	if err := n.checkFoundersStayMajority(ctx, r); err != nil {
		return nil, voterError(err)
	}
	var err error
	switch {
	case r.ClusterId == "":
		if err = n.checkJoiningVoter(ctx, r); err != nil {
			err = n.replaceVoter(ctx, r, err)
		} else {
			err = n.deleteInvite(ctx, invitationFor(n.fsm.State(), r, mtls.PeerOf(ctx)))
		}
	case n.raft.State() == raft.Leader:
		err = n.addVoter(ctx, r)
	case r.Forwarded: // forward only once, in case two nodes each believe that the other leads
		err = ErrNoLeader
	default:
		return n.forwardAddVoter(ctx, r)
	}
	if err != nil {
		return nil, voterError(err)
	}
	return &atollpb.AddVoterResponse{ClusterId: own, RegionChecked: true}, nil
}

func (n *Node) forwardAddVoter(ctx context.Context, r *atollpb.AddVoterRequest) (*atollpb.AddVoterResponse, error) {
	leader, err := n.leaderClient()
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	r.Forwarded = true
	return leader.AddVoter(ctx, r)
}

func voterError(err error) error {
	refusal, ok := errors.AsType[*raftfsm.Error](err)
	switch {
	case ok && refusal.Code == raftfsm.CodePrecondition && refusal.Field == "incarnation":
		return status.Error(codes.AlreadyExists, refusal.Message+
			". If that directory is lost, replace the node by using an invitation for its id: atoll node invite --for ID, with --role meta or server")
	case ok && refusal.Code == raftfsm.CodePrecondition:
		return status.Error(codes.AlreadyExists, refusal.Message)
	case ok && refusal.Code == raftfsm.CodeUpgradePending:
		return status.Error(codes.Unimplemented, refusal.Message)
	case ok:
		return status.Error(codes.InvalidArgument, refusal.Message)
	}
	return status.Error(codes.Unavailable, err.Error())
}

// checkJoiningVoter refuses a joining node if its id is registered with another data directory, or if its cluster address
// belongs to another node. A refusal needs only the local state, so it works even when the cluster has no quorum.
// Accepting the node requires a linearizable read.
func (n *Node) checkJoiningVoter(ctx context.Context, r *atollpb.AddVoterRequest) error {
	if err := n.checkVoterConflicts(n.fsm.State(), r); err != nil {
		return err
	}
	state, err := n.Read(ctx)
	if err != nil {
		return err
	}
	return n.checkVoterConflicts(state, r)
}

// replaceVoter lets a node that has lost its disk rejoin under its old id, if an admin has issued an invitation for
// that id. Otherwise it returns the error passed as refusal.
//
// The old voter is first removed from the Raft configuration, and a majority of the other voters must commit that
// removal. The voters that have missed the removal are then too few to elect a leader, even together with the wiped
// node.
func (n *Node) replaceVoter(ctx context.Context, r *atollpb.AddVoterRequest, refusal error) error {
	p := mtls.PeerOf(ctx)
	if p.NodeID != r.NodeId || !p.HasCertificate() {
		return refusal
	}
	i := replacementInvitation(n.fsm.State(), r, p)
	if i == nil { // the local state may be stale
		if state, err := n.Read(ctx); err == nil {
			i = replacementInvitation(state, r, p)
		}
	}
	if i == nil {
		return refusal
	}
	if err := n.RemoveVoter(ctx, r.NodeId, ProposeOptions{Actor: "invite:" + i.Id}); err != nil {
		return fmt.Errorf("replace the lost metadata node %q: %w", r.NodeId, err)
	}
	n.log.Info("a metadata node whose disk was lost is replaced", "node_id", r.NodeId)
	if err := n.deleteInvite(ctx, i); err != nil {
		return err
	}
	return n.checkJoiningVoter(ctx, r)
}

// deleteInvite deletes the invitation with which a node has joined; i may be nil. An invitation must work only once,
// because a node that later returns with an empty directory may merely have an unmounted disk.
func (n *Node) deleteInvite(ctx context.Context, i *atollpb.Invite) error {
	if i == nil {
		return nil
	}
	_, err := n.Propose(ctx, &raftfsm.DeleteInvite{ID: i.Id}, ProposeOptions{Actor: "invite:" + i.Id})
	if errors.Is(err, &raftfsm.Error{Code: raftfsm.CodeNotFound}) {
		return nil
	}
	return err
}

// replacementInvitation returns the invitation that allows the caller to replace a voter. That voter must have the
// caller's node id but another data directory. It returns nil if there is no such voter or invitation.
func replacementInvitation(state *raftfsm.State, r *atollpb.AddVoterRequest, p mtls.Peer) *atollpb.Invite {
	m := metadataNode(state.Cluster(), r.NodeId)
	if m == nil || m.Incarnation == r.Incarnation {
		return nil
	}
	return invitationFor(state, r, p)
}

// invitationFor returns the invitation with which the caller enrolled its key. It returns nil unless that invitation
// names the caller's node id and has not expired.
func invitationFor(state *raftfsm.State, r *atollpb.AddVoterRequest, p mtls.Peer) *atollpb.Invite {
	for i := range state.Invites() {
		if i.NodeId == r.NodeId && i.ExpiresMs > time.Now().UnixMilli() &&
			slices.ContainsFunc(i.UsedBy, func(key []byte) bool { return bytes.Equal(key, p.KeySHA256[:]) }) {
			return i
		}
	}
	return nil
}

// checkVoterConflicts checks the caller against both the cluster record and the Raft configuration, because the two hold
// different addresses while a voter's address is being changed.
func (n *Node) checkVoterConflicts(state *raftfsm.State, r *atollpb.AddVoterRequest) error {
	if err := state.CheckRegion(r.NodeId, r.Region); err != nil {
		return err
	}
	if err := raftfsm.CheckMetadataNode(state.Cluster(), recordOf(r)); err != nil {
		return err
	}
	for _, server := range n.raftServers() {
		if string(server.ID) != r.NodeId && string(server.Address) == r.ClusterAddr {
			return raftfsm.AddressTaken(r.ClusterAddr, string(server.ID))
		}
	}
	return nil
}

func recordOf(r *atollpb.AddVoterRequest) *raftfsm.MetadataNode {
	return &raftfsm.MetadataNode{ID: r.NodeId, Incarnation: r.Incarnation, ClusterAddr: r.ClusterAddr, HTTPAddr: r.HttpAddr, Zone: r.Zone, Region: r.Region}
}

// commandNodeOf returns a registered node as SetMetadataNodes lists it.
func commandNodeOf(m *atollpb.MetadataNode) raftfsm.MetadataNode {
	return raftfsm.MetadataNode{ID: m.Id, Incarnation: m.Incarnation, ClusterAddr: m.ClusterAddr, HTTPAddr: m.HttpAddr, Zone: m.Zone, Region: m.Region}
}

// addVoter adds a metadata node or updates its addresses. It runs on the leader. The cluster record is updated first, so that
// the id is bound to the caller's directory even if the leader dies before the Raft configuration changes.
func (n *Node) addVoter(ctx context.Context, r *atollpb.AddVoterRequest) error {
	if r.NodeId == "" || r.ClusterAddr == "" {
		return &raftfsm.Error{Code: raftfsm.CodeInvalid, Field: "node_id", Message: "node_id and cluster_addr must be given"}
	}
	n.voterMu.Lock()
	defer n.voterMu.Unlock()
	if _, err := n.awaitReadyTerm(ctx); err != nil {
		return err
	}
	if err := n.checkJoiningVoter(ctx, r); err != nil {
		return err
	}
	known := n.hasServer(r.NodeId, r.ClusterAddr)
	if !known {
		// Other nodes may have been added since the request arrived.
		if err := n.checkFoundersStayMajority(ctx, r); err != nil {
			return err
		}
		if err := n.checkVoterHasMoved(ctx, r); err != nil {
			return err
		}
		if err := n.checkVoterAddressReachable(ctx, r); err != nil {
			return err
		}
	}
	err := n.publishAddresses(ctx, *recordOf(r), r.FormatVersion)
	if err != nil || known {
		return err
	}
	add := n.raft.AddNonvoter // For a known node, this changes only the address.
	if n.joinsAsVoter(r) {
		add = n.raft.AddVoter
	}
	err = n.awaitRaft(ctx, func() raft.Future {
		return add(raft.ServerID(r.NodeId), raft.ServerAddress(r.ClusterAddr), 0, voterWait)
	})
	if err != nil {
		return fmt.Errorf("add voter: %w", err)
	}
	n.log.Info("metadata node added", "node_id", r.NodeId, "addr", r.ClusterAddr)
	if voters := len(n.raftVoters()); voters%2 == 0 {
		n.log.Warn("an even number of metadata nodes tolerates no more failures than the next lower odd number: add another", "voters", voters)
	}
	return nil
}

// RaiseFormat proposes raising the cluster's format version, if this node is the leader in the given term.
func (n *Node) RaiseFormat(ctx context.Context, term uint64, c *raftfsm.RaiseFormat) (raftfsm.Result, error) {
	return n.ProposeInTerm(ctx, term, c)
}

// checkVoterAddressReachable checks that a new voter's address is reachable. An unreachable voter would raise the quorum size without
// ever answering.
func (n *Node) checkVoterAddressReachable(ctx context.Context, r *atollpb.AddVoterRequest) error {
	if r.NodeId == n.config.NodeID {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, voterWait)
	defer cancel()
	conn, err := n.stream.dial(ctx, pin(raft.ServerID(r.NodeId), raft.ServerAddress(r.ClusterAddr)))
	if err != nil {
		return fmt.Errorf("the new metadata node can't be reached: %w", err)
	}
	return conn.Close()
}

// publishAddresses writes a metadata node's addresses and zone to the cluster record. It checks the node's format version again, because
// the cluster's version may have been raised since the request arrived.
func (n *Node) publishAddresses(ctx context.Context, node raftfsm.MetadataNode, format uint64) error {
	for {
		state, err := n.Read(ctx)
		if err != nil {
			return err
		}
		cluster := state.Cluster()
		if cluster == nil { // this node has just become the leader
			return errors.New("the cluster is not initialised yet")
		}
		if refusal := state.CheckFormatReadable(node.ID, format); refusal != nil {
			return refusal
		}
		node.Zone = state.ZoneForCommand(node.Zone)
		node.Region = state.RegionForCommand(node.ID, node.Region)
		if m := metadataNode(cluster, node.ID); m != nil && commandNodeOf(m) == node {
			return nil
		}
		c := &raftfsm.SetMetadataNodes{ExpectedRevision: cluster.ModifiedRevision, Nodes: []raftfsm.MetadataNode{node}}
		for _, m := range cluster.MetadataNodes {
			if m.Id != node.ID {
				c.Nodes = append(c.Nodes, commandNodeOf(m))
			}
		}
		_, err = n.Propose(ctx, c, ProposeOptions{Actor: "control"})
		if !errors.Is(err, &raftfsm.Error{Code: raftfsm.CodeConflict}) {
			return err
		}
	}
}
