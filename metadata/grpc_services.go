package metadata

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
	"github.com/atolldb/atoll/rpc/ident"
	"github.com/atolldb/atoll/rpc/mtls"
)

// waitAppliedMax limits how long a NAMESPACE command waits for the data nodes to apply its change.
const waitAppliedMax = 10 * time.Second

// errRevoked rejects a client whose token is revoked, has expired, or lacks the required role.
var errRevoked = &raftfsm.Error{Code: raftfsm.CodeUnauthorized, Message: "the session's token is revoked, has expired, or lacks the permission for this operation"}

// consensusService implements atollpb.ConsensusServer, the gRPC service that metadata nodes call on each other.
type consensusService struct {
	atollpb.UnimplementedConsensusServer
	node *Node
}

func (s *consensusService) Propose(ctx context.Context, r *atollpb.ProposeRequest) (*atollpb.ProposeResponse, error) {
	return s.node.consensus.HandlePropose(ctx, r)
}

func (s *consensusService) ReadIndex(ctx context.Context, r *atollpb.ReadIndexRequest) (*atollpb.ReadIndexResponse, error) {
	return s.node.control.HandleReadIndex(ctx, r)
}

func (s *consensusService) AddVoter(ctx context.Context, r *atollpb.AddVoterRequest) (*atollpb.AddVoterResponse, error) {
	return s.node.consensus.HandleAddVoter(ctx, r)
}

func (s *consensusService) Reports(ctx context.Context, r *atollpb.ReportsRequest) (*atollpb.ReportsResponse, error) {
	return s.node.control.HandleReports(ctx, r)
}

func (s *consensusService) ChangeVoters(ctx context.Context, r *atollpb.ChangeVotersRequest) (*atollpb.ChangeVotersResponse, error) {
	return s.node.consensus.HandleChangeVoters(ctx, r)
}

func (s *consensusService) Follows(ctx context.Context, r *atollpb.FollowsRequest) (*atollpb.FollowsResponse, error) {
	answer, err := s.node.consensus.HandleFollows(ctx, r)
	if err == nil && r.Health {
		s.node.addHealth(answer)
	}
	return answer, err
}

func (s *consensusService) Group(ctx context.Context, r *atollpb.GroupRequest) (*atollpb.GroupState, error) {
	return s.node.control.HandleGroup(ctx, r)
}

// metadataService implements atollpb.MetadataServer, the gRPC service that data nodes call on metadata nodes.
type metadataService struct {
	atollpb.UnimplementedMetadataServer
	node *Node
}

func (s *metadataService) Watch(r *atollpb.WatchRequest, stream grpc.ServerStreamingServer[atollpb.ViewFrame]) error {
	if err := s.node.consensus.CheckNotFenced(); err != nil {
		return statusError(err)
	}
	return s.node.watch.Watch(r, stream)
}

func (s *metadataService) Report(ctx context.Context, r *atollpb.ReportRequest) (*atollpb.ReportResponse, error) {
	return s.node.control.HandleReport(ctx, r)
}

func (s *metadataService) Lease(ctx context.Context, r *atollpb.LeaseRequest) (*atollpb.LeaseResponse, error) {
	return s.node.control.HandleLease(ctx, r)
}

func (s *metadataService) ChangeGroup(ctx context.Context, r *atollpb.ChangeGroupRequest) (*atollpb.ChangeGroupResponse, error) {
	return s.node.control.HandleChangeGroup(ctx, r)
}

func (s *metadataService) HandOver(ctx context.Context, r *atollpb.HandOverRequest) (*atollpb.HandOverResponse, error) {
	options, err := clientRequestOf(r)
	if err != nil {
		return nil, statusError(err)
	}
	if options.TokenID != "" { // The data node may not have seen a revocation yet.
		state, err := s.node.consensus.Read(ctx)
		if err != nil {
			return nil, statusError(err)
		}
		if refusal := state.CheckToken(options.TokenID, time.Now().UnixMilli()); refusal != nil {
			return &atollpb.HandOverResponse{Refused: refusal.Message}, nil
		}
	}
	return s.node.control.HandleSwitchover(ctx, r, options)
}

// Join implements atollpb.MetadataServer. It returns InvalidArgument for an invalid field, and FailedPrecondition if
// the node is refused for another reason.
func (s *metadataService) Join(ctx context.Context, r *atollpb.JoinRequest) (*atollpb.JoinResponse, error) {
	if err := rpc.CheckWire(r.GetWireVersion()); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	raft := s.node.consensus
	own := raft.ClusterID()
	if own == "" {
		return nil, status.Error(codes.Unavailable, "the cluster is not initialised")
	}
	if r.ClusterId != "" && r.ClusterId != own {
		s.node.refusals.add(raftfsm.RefusedData, r.NodeId, mtls.PeerOf(ctx).Roles, addrOf(ctx))
		return nil, status.Errorf(codes.FailedPrecondition, "node %q %v (%s), not to this one (%s)", r.NodeId, consensus.ErrForeign, r.ClusterId, own)
	}
	if raft.State().Cluster() == nil { // the local state may be stale
		state, err := raft.Read(ctx)
		if err != nil || state.Cluster() == nil {
			return nil, status.Error(codes.Unavailable, "the cluster is not initialised")
		}
	}
	if err := s.node.lostChanges.AwaitStandbysAsked(ctx); err != nil {
		return nil, statusError(err)
	}
	if err := s.node.checkExpectedVotersJoined(); err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	if err := s.node.authorizeRegistration(ctx); err != nil {
		s.node.CountRefusedCall(ctx, mtls.PeerOf(ctx), err)
		return nil, err
	}
	caller := group.Member{Node: r.NodeId, Incarnation: r.Incarnation, Boot: r.Boot}
	if err := s.node.checkIDFree(ctx, caller, r.ClusterAddr); err != nil {
		return nil, err
	}
	result, err := s.registerNode(ctx, r)
	// The cluster's format version may have been raised without this node knowing. Catch up and retry once.
	if errors.Is(err, &raftfsm.Error{Code: raftfsm.CodeUpgradePending}) {
		if _, e := raft.Read(ctx); e == nil {
			result, err = s.registerNode(ctx, r)
		}
	}
	if err == nil {
		err = raft.WaitApplied(ctx, result.Revision)
	}
	if err != nil {
		return nil, statusError(err)
	}
	state := raft.State()
	return &atollpb.JoinResponse{
		ClusterId: own, Revision: result.Revision, Group: state.GroupOfNode(r.NodeId),
		MetadataNodes: state.Cluster().MetadataNodes, Nodes: slices.Collect(state.Nodes()),
	}, nil
}

func (s *metadataService) registerNode(ctx context.Context, r *atollpb.JoinRequest) (raftfsm.Result, error) {
	raft := s.node.consensus
	if err := raft.State().CheckRestoredData(r.DataHistoryId, max(r.DataRevision, r.DataEpoch)); err != nil {
		return raftfsm.Result{}, err
	}
	return raft.Propose(ctx, &raftfsm.RegisterNode{
		NodeID: r.NodeId, Incarnation: r.Incarnation, RESPAddr: r.RespAddr, ClusterAddr: r.ClusterAddr, Version: r.Version,
		DataHistoryID: r.DataHistoryId, HasData: r.HasData, NewHistoryID: newID(), BeginEmpty: r.BeginEmpty,
		DataEpoch: r.DataEpoch, FormatVersion: raft.State().FormatVersionForCommand(r.FormatVersion), Boot: raft.State().BootIDForCommand(r.Boot),
		Group: raft.State().GroupIDForCommand(r.GroupId), RESPTLSAddr: raft.State().TLSAddrForCommand(r.RespTlsAddr),
		Zone: raft.State().ZoneForCommand(r.Zone), Region: raft.State().RegionForCommand(r.NodeId, r.Region),
	}, consensus.ProposeOptions{Actor: r.NodeId})
}

// checkPrimaryHasNewestData checks that a restarted primary has the newest data before it gets a new epoch. Metadata that was
// restored from an old backup may not know that another node has been the primary since. So if the caller's data is
// newer than the metadata, every other node of its group must report its log position first.
func (s *metadataService) checkPrimaryHasNewestData(ctx context.Context, r *atollpb.BeginEpochRequest) error {
	reports, err := s.node.control.Reports(ctx)
	if err != nil {
		return statusError(err)
	}
	group := s.node.consensus.State().GroupOfNode(r.NodeId)
	for _, report := range reports {
		switch {
		case report.NodeId == r.NodeId, !raftfsm.HasMember(group, report.NodeId):
		case report.State == atollpb.NodeState_NODE_STATE_UNSPECIFIED && r.DataEpoch > group.GetEpoch():
			return status.Errorf(codes.Unavailable, "the metadata is older than this node's data, and node %q may have newer data: start that node, or remove it (atoll node remove)", report.NodeId)
		case report.Written.GetEpoch() > r.DataEpoch:
			return status.Errorf(codes.Unavailable, "the metadata is older than this node's data, and node %q has newer data: "+
				"make that node the primary with atoll group set-primary %d %s --accept-loss", report.NodeId, group.Id, report.NodeId)
		}
	}
	return nil
}

// BeginEpoch implements atollpb.MetadataServer. FailedPrecondition says that the group has changed.
func (s *metadataService) BeginEpoch(ctx context.Context, r *atollpb.BeginEpochRequest) (*atollpb.BeginEpochResponse, error) {
	raft := s.node.consensus
	if r.ClusterId != raft.ClusterID() {
		return nil, status.Errorf(codes.FailedPrecondition, "node %q %v", r.NodeId, consensus.ErrForeign)
	}
	if r.ClusterAddr != "" { // earlier releases don't send the address
		// The boot id matters only to a caller that has yet to register its address.
		caller := group.Member{Node: r.NodeId, Incarnation: r.Incarnation}
		if err := s.node.checkIDFree(ctx, caller, r.ClusterAddr); err != nil {
			return nil, err
		}
	}
	if err := s.checkPrimaryHasNewestData(ctx, r); err != nil {
		return nil, err
	}
	result, err := raft.Propose(ctx, &raftfsm.BeginEpoch{
		NodeID: r.NodeId, Incarnation: r.Incarnation, HistoryID: r.HistoryId, Epoch: r.Epoch, LastIndex: r.LastIndex, DataEpoch: r.DataEpoch,
	}, consensus.ProposeOptions{Actor: r.NodeId})
	if err != nil {
		return nil, statusError(err)
	}
	return &atollpb.BeginEpochResponse{Revision: result.Revision}, nil
}

// Namespaces implements atollpb.MetadataServer. Unavailable means that nothing was changed, and DeadlineExceeded that
// the outcome is unknown. Unauthenticated refers to the client's token, not to the calling node.
func (s *metadataService) Namespaces(ctx context.Context, r *atollpb.NamespacesRequest) (*atollpb.NamespacesResponse, error) {
	raft := s.node.consensus
	if r.ClusterId != raft.ClusterID() {
		return nil, status.Errorf(codes.FailedPrecondition, "node %q %v", r.NodeId, consensus.ErrForeign)
	}
	before := raft.State().Revision()
	result, err := s.proposeNamespacesRequest(ctx, r)
	if refusal, ok := errors.AsType[*raftfsm.Error](err); ok && isResult(refusal.Code) {
		return &atollpb.NamespacesResponse{Result: namespacesResult(refusal.Code), Message: refusal.Message}, nil
	}
	if err != nil {
		return nil, statusError(err)
	}
	response := &atollpb.NamespacesResponse{Revision: result.Revision}
	wait := min(time.Duration(r.WaitAppliedMs)*time.Millisecond, waitAppliedMax)
	if wait > 0 {
		response.LaggingNodes = s.node.control.WaitApplied(ctx, result.Revision, wait).Nodes
	}
	// The data node reports a lag to its client, unless it has added a namespace. That is only right if access has ended.
	if len(response.LaggingNodes) > 0 && r.Op != atollpb.NamespacesOp_NAMESPACES_OP_ADD {
		if raft.WaitApplied(ctx, result.Revision) == nil && !raft.Feed().NarrowedAccess(result, before) {
			response.LaggingNodes = nil
		}
	}
	return response, nil
}

// clientRequest is a request that a data node forwards on behalf of a client.
type clientRequest interface {
	GetNodeId() string
	GetTokenId() string
	GetClientAddr() string
}

// clientRequestOf returns proposal options that name the client as token@node for the audit log. The forwarding data
// node has verified the token's secret, and this node trusts it. Earlier releases send no token id, so the actor is
// then just the node.
func clientRequestOf(r clientRequest) (consensus.ProposeOptions, error) {
	o := consensus.ProposeOptions{Actor: r.GetNodeId()}
	if r.GetTokenId() == "" {
		return o, nil
	}
	if err := ident.Check(r.GetTokenId()); err != nil {
		return o, &raftfsm.Error{Code: raftfsm.CodeInvalid, Field: "token_id", Message: "token_id " + err.Error()}
	}
	o.Actor, o.TokenID = r.GetTokenId()+"@"+r.GetNodeId(), r.GetTokenId()
	room := max(raftfsm.ActorBytesMax-len(o.Actor)-1, 0) // encoding drops a Source that doesn't fit
	o.Source = strings.ToValidUTF8(r.GetClientAddr()[:min(len(r.GetClientAddr()), room)], "")
	return o, nil
}

// tokenPermits reports whether the client's token still permits the request. The data node has checked that, but it may
// not have seen a revocation yet. The token id is empty for a client that uses the default namespace without a token,
// and in requests from earlier releases.
func tokenPermits(state *raftfsm.State, r *atollpb.NamespacesRequest, nowMs int64) bool {
	if r.TokenId == "" {
		return !state.Cluster().GetRequireToken()
	}
	if state.CheckToken(r.TokenId, nowMs) != nil {
		return false
	}
	token := state.Token(r.TokenId)
	admin := token.Role == atollpb.Role_ROLE_ADMIN
	if r.Op == atollpb.NamespacesOp_NAMESPACES_OP_NOTIFY {
		return token.NamespaceId == r.NamespaceId && (admin || token.Role == atollpb.Role_ROLE_READ_WRITE || token.Role == atollpb.Role_ROLE_OWNER)
	}
	return admin && token.NamespaceId == state.Cluster().GetDefaultNamespaceId()
}

func (s *metadataService) proposeNamespacesRequest(ctx context.Context, r *atollpb.NamespacesRequest) (raftfsm.Result, error) {
	raft := s.node.consensus
	options, err := clientRequestOf(r)
	if err != nil {
		return raftfsm.Result{}, err
	}
	own := r.Op == atollpb.NamespacesOp_NAMESPACES_OP_NOTIFY
	// A change that a tenant makes to its own namespace gets no request id. The state machine remembers a limited
	// number of request ids, and tenants could evict those of other callers.
	if options.Again = own; r.RequestId != "" && !own {
		options.RequestID = "resp:" + r.RequestId
		options.Digest = raftfsm.DigestOf(r.Op.String(), r.Name, string(r.TokenHash), strconv.FormatUint(r.NamespaceId, 10), r.NotifyEvents)
	}
	state, err := raft.Read(ctx)
	if err != nil {
		return raftfsm.Result{}, err
	}
	if outcome, ok := state.LookupRequest(options.RequestID, options.Digest); ok {
		return outcome.Result, outcome.Err() // a retry must succeed even if the namespace or token is gone by now
	}
	// The data node itself reports the flush, so there is no client token to check.
	if r.Op == atollpb.NamespacesOp_NAMESPACES_OP_FLUSHED {
		return raft.Propose(ctx, recordFlushes(r), options)
	}
	if !tokenPermits(state, r, time.Now().UnixMilli()) {
		return raftfsm.Result{}, errRevoked
	}
	token := raftfsm.NewToken{ID: newID(), Hash: r.TokenHash, Role: atollpb.Role_ROLE_READ_WRITE}
	if r.Op == atollpb.NamespacesOp_NAMESPACES_OP_ADD {
		if r.Name == raftfsm.DefaultNamespace {
			return raftfsm.Result{}, &raftfsm.Error{Code: raftfsm.CodeForbidden, Field: "name", Message: "the default namespace can't be added"}
		}
		if consensus.IsSecret(state, r.Name) {
			return raftfsm.Result{}, &raftfsm.Error{Code: raftfsm.CodeInvalid, Field: "name", Message: "name: " + consensus.MisplacedSecret}
		}
		command := &raftfsm.CreateNamespace{Name: r.Name, Tokens: []raftfsm.NewToken{token}}
		group, err := control.ChooseGroup(ctx, state, s.node.control.Reports, command, 0)
		if err != nil {
			return raftfsm.Result{}, err
		}
		command.Group = group
		return raft.Propose(ctx, command, options)
	}
	if own {
		return raft.Propose(ctx, &raftfsm.UpdateNamespace{ID: r.NamespaceId, SetNotify: true, NotifyEvents: r.NotifyEvents, Own: true}, options)
	}
	namespace := state.NamespaceByName(r.Name)
	if namespace == nil {
		return raftfsm.Result{}, &raftfsm.Error{Code: raftfsm.CodeNotFound, Field: "name", Message: "the namespace was not found"}
	}
	switch r.Op {
	case atollpb.NamespacesOp_NAMESPACES_OP_SET:
		return raft.Propose(ctx, &raftfsm.ReplaceTokens{NamespaceID: namespace.Id, Token: token}, options)
	case atollpb.NamespacesOp_NAMESPACES_OP_DEL:
		command := &raftfsm.DeleteNamespace{ID: namespace.Id}
		if grace := s.node.config.DeleteGrace; grace > 0 {
			command.PurgeAtMs = time.Now().Add(grace).UnixMilli()
		}
		return raft.Propose(ctx, command, options)
	}
	return raftfsm.Result{}, &raftfsm.Error{Code: raftfsm.CodeInvalid, Field: "op", Message: "the requested operation is unknown"}
}

func recordFlushes(r *atollpb.NamespacesRequest) *raftfsm.RecordFlushes {
	c := &raftfsm.RecordFlushes{}
	for _, f := range r.Flushes {
		c.Flushes = append(c.Flushes, raftfsm.Flushes{NamespaceID: f.GetNamespaceId(), Count: f.GetCount(), TokenID: f.GetTokenId(), Source: f.GetSource(), SinceMs: f.GetSinceMs()})
	}
	return c
}

// isResult reports whether a refusal with this code is returned as a NamespacesResult rather than as a gRPC error.
func isResult(c raftfsm.Code) bool {
	switch c {
	case raftfsm.CodeConflict, raftfsm.CodeRequestReused, raftfsm.CodeUpgradePending, raftfsm.CodeUnauthorized:
		return false
	}
	return true
}

func namespacesResult(c raftfsm.Code) atollpb.NamespacesResult {
	switch c {
	case raftfsm.CodeExists:
		return atollpb.NamespacesResult_NAMESPACES_RESULT_EXISTS
	case raftfsm.CodeTokenExists:
		return atollpb.NamespacesResult_NAMESPACES_RESULT_TOKEN_EXISTS
	case raftfsm.CodeNotFound:
		return atollpb.NamespacesResult_NAMESPACES_RESULT_NOT_FOUND
	case raftfsm.CodeForbidden:
		return atollpb.NamespacesResult_NAMESPACES_RESULT_FORBIDDEN
	}
	return atollpb.NamespacesResult_NAMESPACES_RESULT_INVALID
}

// statusError maps the errors of consensus to gRPC's codes.
func statusError(err error) error {
	var refusal *raftfsm.Error
	switch {
	case errors.As(err, &refusal) && (refusal.Code == raftfsm.CodeInvalid || refusal.Code == raftfsm.CodeRequestReused):
		return status.Error(codes.InvalidArgument, refusal.Message)
	case errors.Is(err, errRevoked): // It matches every refusal with that code.
		return status.Error(codes.Unauthenticated, err.Error())
	case refusal != nil && refusal.IsOutdated(): // A data node must keep trying until the recovery.
		return status.Error(codes.Unavailable, refusal.Message)
	case refusal != nil && refusal.AwaitsPrimary():
		return status.Error(codes.Unavailable, refusal.Message)
	case refusal != nil:
		return status.Error(codes.FailedPrecondition, refusal.Message)
	case errors.Is(err, consensus.ErrIndeterminate):
		return status.Error(codes.DeadlineExceeded, err.Error())
	case errors.Is(err, consensus.ErrTooMuch):
		return status.Error(codes.ResourceExhausted, err.Error())
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled), errors.Is(err, consensus.ErrNoLeader),
		errors.Is(err, consensus.ErrLost), errors.Is(err, consensus.ErrStopped):
		return status.Error(codes.Unavailable, err.Error())
	}
	return status.Error(codes.Internal, err.Error())
}

// newID returns 130 random bits in letters and digits.
func newID() string { return strings.ToLower(rand.Text()) }
