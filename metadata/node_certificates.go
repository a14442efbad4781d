package metadata

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
	"github.com/atolldb/atoll/rpc/mtls"
)

const (
	// enrolPause is the delay before a metadata node retries its own enrolment.
	enrolPause = 50 * time.Millisecond
	// renewEvery is how often the node checks whether its certificate needs renewal.
	renewEvery = time.Hour
)

// renewOwnCertificate renews a metadata node's certificate with the node's local copy of the certificate authority
// (CA). It does so if the certificate is due for renewal or was issued by an earlier CA. Without this, a cluster that
// was down until all its certificates expired could never reconnect. A local CA that has since been replaced is not
// used.
func renewOwnCertificate(id *mtls.Identity, now time.Time) error {
	own, ok := id.OwnName()
	if !ok {
		return nil
	}
	a, err := id.StoredAuthority()
	if err != nil || a == nil || !a.IsOrReplaces(id.CACertificate()) || !id.NeedsRenewal() && bytes.Equal(id.CACertificate(), a.CA.Raw) {
		return err
	}
	return sign(id, a, own.Name, now)
}

func sign(id *mtls.Identity, a *mtls.Authority, name mtls.Name, now time.Time) error {
	public, _ := id.PublicKey()
	c, err := a.Issue(public, name, now)
	if err != nil {
		return err
	}
	return id.Install(c)
}

// runEnrolment ensures that the cluster has a certificate authority and that this process has a valid certificate from
// it. It runs until the context ends.
func (n *Node) runEnrolment(ctx context.Context) {
	for reason := ""; ; {
		seen := n.consensus.State().Authority()
		err := n.enrolSelf(ctx)
		pause := renewEvery
		if err == nil {
			reason = ""
		} else {
			pause = enrolPause
			if !errors.Is(err, errNotYet) && err.Error() != reason && ctx.Err() == nil {
				reason = err.Error()
				n.config.Log.Warn("the metadata node's certificate is not settled yet: it tries again", "err", err)
			}
		}
		if !n.awaitAuthorityChange(ctx, seen, pause) {
			return
		}
	}
}

// errNotYet means that enrolment has to wait for the cluster to be initialised and to get its authority.
var errNotYet = errors.New("the cluster has no certificate authority yet")

// enrolSelf performs the outstanding steps of this node's enrolment: it creates the authority, registers the node's
// key, and signs the node's certificate. After an error it can be called again.
func (n *Node) enrolSelf(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if _, err := n.config.Identity.Reload(); err != nil {
		return err
	}
	state := n.consensus.State()
	if state.Cluster() == nil {
		return errNotYet
	}
	if state.Authority() == nil {
		return n.createAuthority(ctx)
	}
	id := n.config.Identity
	state, a, err := n.currentAuthority(ctx, state)
	if err != nil {
		return err
	}
	if err := id.StoreAuthority(a); err != nil {
		return err
	}
	_, sum := id.PublicKey()
	if k := state.NodeKey(n.config.NodeID); !enrolled(k, sum, n.config.Roles) {
		result, err := n.consensus.Propose(ctx, &raftfsm.EnrollNode{NodeID: n.config.NodeID, KeySHA256: sum[:], Roles: n.config.Roles},
			consensus.ProposeOptions{Actor: n.config.NodeID})
		if err == nil {
			err = n.consensus.WaitApplied(ctx, result.Revision)
		}
		if err != nil {
			return fmt.Errorf("enrol this metadata node: %w", err)
		}
	}
	name := mtls.Name{ClusterID: state.Cluster().ClusterId, NodeID: n.config.NodeID, Roles: n.config.Roles}
	own, ok := id.OwnName()
	if !ok || id.NeedsRenewal() || own.ClusterID != name.ClusterID || !sameRoles(own.Roles, name.Roles) || !bytes.Equal(id.CACertificate(), a.CA.Raw) {
		if err := sign(id, a, name, time.Now()); err != nil {
			return err
		}
		n.config.Log.Info("signed this metadata node's certificate", "until", id.NotAfter().UTC())
	}
	if err := id.RestrictTrust(state.Cluster().GetAuthorities()); err != nil {
		return err
	}
	return n.recordNodeUsesNewCA(ctx, mtls.Peer{Name: name, KeySHA256: sum, Authority: sha256.Sum256(a.CA.Raw)})
}

func sameRoles(a, b []mtls.Role) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(r mtls.Role) bool { return !slices.Contains(b, r) })
}

// enrolled reports whether a node's key record k has the key with this SHA-256, and has all the given roles.
func enrolled(k *atollpb.NodeKey, sum [sha256.Size]byte, roles []mtls.Role) bool {
	return bytes.Equal(k.GetKeySha256(), sum[:]) &&
		!slices.ContainsFunc(roles, func(r mtls.Role) bool { return !slices.Contains(k.GetRoles(), r) })
}

// createAuthority creates the cluster's certificate authority if this node is the leader.
func (n *Node) createAuthority(ctx context.Context) error {
	term, leads := n.consensus.ReadyLeaderTerm()
	if !leads {
		return errNotYet
	}
	cert, key, err := mtls.NewAuthority(n.consensus.ClusterID(), time.Now())
	if err != nil {
		return err
	}
	_, err = n.consensus.ProposeInTerm(ctx, term, &raftfsm.SetAuthority{Cert: cert, Key: key})
	if err != nil && !errors.Is(err, &raftfsm.Error{Code: raftfsm.CodePrecondition}) {
		return fmt.Errorf("create the cluster's certificate authority: %w", err)
	}
	return errNotYet // the caller retries once the authority is in the state
}

// enrolmentService is the gRPC service that issues and renews node certificates.
type enrolmentService struct {
	atollpb.UnimplementedEnrolmentServer
	node *Node
	// Semaphore that limits how many locally rejected join tokens are checked again with the leader at once.
	lookups  chan struct{}
	loggedAt atomic.Int64 // when a refusal was last logged, in Unix milliseconds
}

// recordRefusal counts a refusal for the audit log. It also logs at most one refusal per second, so that
// unauthenticated callers can't flood the log.
func (s *enrolmentService) recordRefusal(ctx context.Context, r *atollpb.EnrollRequest, reason string, refusal error) {
	from := addrOf(ctx)
	s.node.refusals.add(reason, r.GetNodeId(), r.GetRoles(), from)
	now, last := time.Now().UnixMilli(), s.loggedAt.Load()
	if now-last >= 1000 && s.loggedAt.CompareAndSwap(last, now) {
		s.node.config.Log.Warn("a node may not enrol", "node_id", loggableNodeID(r.GetNodeId()), "invite", truncateForLog(r.GetInviteId()), "remote_addr", from, "err", refusal)
	}
}

// lookupsMax limits how many locally rejected join tokens are checked again with the leader at once.
const lookupsMax = 16

// Enroll implements atollpb.EnrolmentServer. FailedPrecondition and InvalidArgument are refusals.
func (s *enrolmentService) Enroll(ctx context.Context, r *atollpb.EnrollRequest) (*atollpb.EnrollResponse, error) {
	if err := rpc.CheckWire(r.GetWireVersion()); err != nil {
		s.recordRefusal(ctx, r, raftfsm.RefusedMalformed, err)
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	public, sum, err := mtls.ReadRequest(r.GetRequest())
	if err != nil {
		s.recordRefusal(ctx, r, raftfsm.RefusedMalformed, err)
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	raft, hash := s.node.consensus, sha256.Sum256(r.GetSecret())
	use := &raftfsm.UseInvite{ID: r.GetInviteId(), Hash: hash[:], NodeID: r.GetNodeId(), KeySHA256: sum[:], Roles: r.GetRoles()}
	if err := s.checkInvite(ctx, r, use); err != nil {
		return nil, err
	}
	// Reject a node whose clock is far off now, because certificate checks would fail later.
	if err := mtls.CheckClock(r.GetTimeMs(), time.Now()); err != nil {
		s.recordRefusal(ctx, r, raftfsm.RefusedClock, err)
		return nil, status.Error(codes.OutOfRange, err.Error())
	}
	if err := s.checkNoKeyConflict(ctx, r.GetNodeId(), sum); err != nil {
		return nil, err
	}
	result, err := raft.Propose(ctx, use, consensus.ProposeOptions{Actor: "invite:" + use.ID})
	if err == nil {
		err = raft.WaitApplied(ctx, result.Revision)
	}
	if err != nil {
		return nil, statusError(err)
	}
	c, err := s.node.issueCertificate(public, mtls.Name{ClusterID: raft.ClusterID(), NodeID: r.GetNodeId(), Roles: r.GetRoles()})
	if err != nil {
		return nil, err
	}
	s.node.config.Log.Info("a node enrolled", "node_id", r.GetNodeId(), "invite", r.GetInviteId())
	return &atollpb.EnrollResponse{Cert: c.Cert, Ca: c.CA, Endorsement: c.Endorsement, Trusted: c.Trusted}, nil
}

// checkInvite rejects a request that the state machine would refuse, so that unauthenticated callers can't fill the
// Raft log. The local state may be stale, so a rejection is confirmed with a linearizable read. At most lookupsMax such
// reads run at once.
func (s *enrolmentService) checkInvite(ctx context.Context, r *atollpb.EnrollRequest, c *raftfsm.UseInvite) error {
	if c.Check(s.node.consensus.State(), time.Now().UnixMilli()) == nil {
		return nil
	}
	select {
	case s.lookups <- struct{}{}:
		defer func() { <-s.lookups }()
	default:
		return status.Error(codes.Unavailable, consensus.ErrTooMuch.Error())
	}
	state, err := s.node.consensus.Read(ctx)
	if err != nil {
		return statusError(err)
	}
	if refusal := c.Check(state, time.Now().UnixMilli()); refusal != nil {
		s.recordRefusal(ctx, r, refusal.Reason, refusal)
		return statusError(refusal)
	}
	return nil
}

// truncateForLog shortens untrusted input for a log line.
func truncateForLog(s string) string { return s[:min(len(s), 64)] }

// checkNoKeyConflict returns Unavailable while a live data node uses this id with another key. The state machine makes all
// other checks.
func (s *enrolmentService) checkNoKeyConflict(ctx context.Context, nodeID string, sum [sha256.Size]byte) error {
	k := s.node.consensus.State().NodeKey(nodeID)
	if k == nil || bytes.Equal(k.KeySha256, sum[:]) {
		return nil
	}
	holder, err := s.node.runningHolder(ctx, group.Member{Node: nodeID})
	if err != nil {
		return statusError(err)
	}
	if holder != nil {
		return status.Errorf(codes.Unavailable, "node id %q is in use by a live node with another key: stop that node, or choose another --node-id", nodeID)
	}
	return nil
}

// Renew implements atollpb.EnrolmentServer. It issues a new certificate for the caller's key, with the roles that the
// key is enrolled for.
func (s *enrolmentService) Renew(ctx context.Context, r *atollpb.RenewRequest) (*atollpb.RenewResponse, error) {
	p := mtls.PeerOf(ctx)
	raft := s.node.consensus
	if r.GetClusterId() != raft.ClusterID() {
		return nil, status.Errorf(codes.FailedPrecondition, "node %q %v", p.NodeID, consensus.ErrForeign)
	}
	k := raft.State().NodeKey(p.NodeID)
	if !bytes.Equal(k.GetKeySha256(), p.KeySHA256[:]) {
		return nil, status.Errorf(codes.Unavailable, "node %q is not enrolled with this key", p.NodeID)
	}
	c, err := s.node.issueCertificate(p.PublicKey, mtls.Name{ClusterID: raft.ClusterID(), NodeID: p.NodeID, Roles: k.GetRoles()})
	if err != nil {
		return nil, err
	}
	return &atollpb.RenewResponse{Cert: c.Cert, Ca: c.CA, Endorsement: c.Endorsement, Trusted: c.Trusted}, nil
}

// issueCertificate issues a node certificate. It signs with the newest certificate authority in this node's state.
func (n *Node) issueCertificate(public any, name mtls.Name) (c mtls.Credential, err error) {
	record := n.consensus.State().Authority()
	if record == nil {
		return c, status.Error(codes.Unavailable, errNotYet.Error())
	}
	a, err := signer(record)
	if err == nil {
		c, err = a.Issue(public, name, time.Now())
	}
	if err != nil {
		return c, status.Error(codes.Internal, err.Error())
	}
	return c, nil
}

// CheckEnrolled is the callback of mtls.Access that authorises a data node. It returns nil unless the node was removed or
// its id is bound to another key. PermissionDenied is a definite rejection; Unavailable means that this node can't
// reach the leader to decide.
func (n *Node) CheckEnrolled(ctx context.Context, p mtls.Peer) error {
	if enrolled(n.consensus.State().NodeKey(p.NodeID), p.KeySHA256, []mtls.Role{mtls.Data}) {
		return nil
	}
	return n.checkEnrolledLinearizable(ctx, p) // the local state may be stale
}

// disconnectRemovedNodes closes this node's connections to each data node that leaves the state, until ctx ends.
func (n *Node) disconnectRemovedNodes(ctx context.Context) {
	nodes := mtls.NodeList{Identity: n.config.Identity}
	for {
		changed := n.consensus.Feed().Changed()
		nodes.Update(n.consensus.State().Nodes())
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// authorizeRegistration checks that a registering data node has not been removed from the cluster. It uses a linearizable read, because
// the local state may not show a recent removal. If the node has a valid certificate but never used an invitation,
// authorizeRegistration also records the node's key.
func (n *Node) authorizeRegistration(ctx context.Context) error {
	p := mtls.PeerOf(ctx)
	if !p.HasCertificate() || p.Has(mtls.Meta) {
		return nil
	}
	if err := n.checkEnrolledLinearizable(ctx, p); err != nil || n.consensus.State().NodeKey(p.NodeID) != nil {
		return err
	}
	_, err := n.consensus.Propose(ctx, &raftfsm.EnrollNode{NodeID: p.NodeID, KeySHA256: p.KeySHA256[:], Roles: p.Roles}, consensus.ProposeOptions{Actor: p.NodeID})
	if err != nil {
		return statusError(err)
	}
	return nil
}

func (n *Node) checkEnrolledLinearizable(ctx context.Context, p mtls.Peer) error {
	state, err := n.consensus.Read(ctx)
	switch {
	case err != nil:
		return status.Error(codes.Unavailable, err.Error())
	// The node was neither invited nor removed, so its certificate was signed directly with the authority's key.
	case state.NodeKey(p.NodeID) == nil:
		return nil
	case !enrolled(state.NodeKey(p.NodeID), p.KeySHA256, []mtls.Role{mtls.Data}):
		return status.Errorf(codes.PermissionDenied, "node %q was removed or replaced by another node: it has to be invited again (atoll node invite)", p.NodeID)
	}
	return nil
}
