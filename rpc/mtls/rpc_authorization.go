package mtls

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/network/directrpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// mayCall returns the roles that may call a gRPC method. open means that the method needs no certificate. ok is false
// for an unknown method, which no role may call.
func mayCall(method string) (roles []Role, open, ok bool) {
	switch method {
	case atollpb.Enrolment_Enroll_FullMethodName:
		return nil, true, true
	case atollpb.Metadata_Report_FullMethodName, atollpb.Metadata_Lease_FullMethodName,
		atollpb.DataFailback_Announce_FullMethodName, atollpb.MetadataFailback_Announce_FullMethodName,
		// Metadata nodes forward these calls.
		atollpb.Metadata_ChangeGroup_FullMethodName, atollpb.Metadata_HandOver_FullMethodName:
		return []Role{Data, Meta}, false, true
	case atollpb.Enrolment_Renew_FullMethodName, atollpb.Recovery_ClaimGroup_FullMethodName, atollpb.MetaSnapshot_ReadEncrypted_FullMethodName,
		atollpb.Metadata_Join_FullMethodName, atollpb.Metadata_Watch_FullMethodName,
		atollpb.Metadata_BeginEpoch_FullMethodName, atollpb.Metadata_Namespaces_FullMethodName, atollpb.MoveControl_ChangeMove_FullMethodName,
		atollpb.Replication_Follow_FullMethodName, atollpb.Replication_Snapshot_FullMethodName,
		atollpb.Replication_Forward_FullMethodName, atollpb.Replication_Session_FullMethodName, atollpb.Replication_Publish_FullMethodName,
		atollpb.Replication_Edits_FullMethodName, atollpb.Replication_PutBack_FullMethodName, atollpb.PastData_ReadPast_FullMethodName, atollpb.Transfer_Move_FullMethodName,
		atollpb.LostWrites_FindLost_FullMethodName, atollpb.Scripts_List_FullMethodName, atollpb.Scripts_Fetch_FullMethodName, atollpb.Scripts_Flush_FullMethodName,
		atollpb.PastData_RestoreParts_FullMethodName, atollpb.MetadataFailback_ReportBranch_FullMethodName:
		return []Role{Data}, false, true
	case atollpb.Consensus_Propose_FullMethodName, atollpb.Consensus_ReadIndex_FullMethodName,
		atollpb.Consensus_AddVoter_FullMethodName, atollpb.Consensus_Reports_FullMethodName,
		atollpb.Succession_Vote_FullMethodName, atollpb.Succession_Fetch_FullMethodName,
		atollpb.Consensus_ChangeVoters_FullMethodName, atollpb.Consensus_Follows_FullMethodName, atollpb.Consensus_Group_FullMethodName,
		atollpb.Replication_Promise_FullMethodName, atollpb.Replication_Attend_FullMethodName, atollpb.Replication_Lost_FullMethodName, atollpb.Replication_Backups_FullMethodName, atollpb.Replication_Unflush_FullMethodName,
		atollpb.DataHistory_Inspect_FullMethodName, atollpb.MetadataHistory_Inspect_FullMethodName, atollpb.MetadataHistory_Recover_FullMethodName,
		atollpb.Replication_Restore_FullMethodName, atollpb.Arrivals_Confirm_FullMethodName, atollpb.TenantData_Access_FullMethodName, atollpb.DataHistory_Fence_FullMethodName:
		return []Role{Meta}, false, true
	}
	return nil, false, false
}

// servedBy returns the role of the nodes that serve a gRPC method.
func servedBy(method string) Role {
	if strings.HasPrefix(method, "/"+atollpb.DataHistory_ServiceDesc.ServiceName+"/") || method == atollpb.DataFailback_Announce_FullMethodName {
		return Data
	}
	if method == atollpb.Arrivals_Confirm_FullMethodName || method == atollpb.LostWrites_FindLost_FullMethodName ||
		strings.HasPrefix(method, "/"+atollpb.Scripts_ServiceDesc.ServiceName+"/") {
		return Data
	}
	if strings.HasPrefix(method, "/"+atollpb.Replication_ServiceDesc.ServiceName+"/") || method == atollpb.Transfer_Move_FullMethodName ||
		method == atollpb.TenantData_Access_FullMethodName || method == atollpb.PastData_ReadPast_FullMethodName || method == atollpb.PastData_RestoreParts_FullMethodName {
		return Data
	}
	return Meta
}

// Access authorizes the gRPC calls that a server receives.
type Access struct {
	// Enrolled returns a gRPC status error unless a data node's key is still the key registered for that node. This
	// locks out a removed node before its certificate expires. Metadata nodes are not checked, because they hold the
	// CA's private key anyway.
	Enrolled func(context.Context, Peer) error
	// Shown, if not nil, is called for each authorized call. The Peer argument tells which CA signed the caller's
	// certificate.
	Shown func(Peer)
	// Refused is called for each rejected call.
	Refused func(ctx context.Context, p Peer, method string, err error)
}

// Options returns the server's interceptors.
func (a Access) Options() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(a.unary), grpc.ChainStreamInterceptor(a.stream)}
}

// StreamInterceptor returns the interceptor for streams, for a server that takes no options.
func (a Access) StreamInterceptor() grpc.StreamServerInterceptor { return a.stream }

func (a Access) unary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	p := PeerOf(ctx)
	err := a.authorize(ctx, p, info.FullMethod)
	if err == nil {
		err = checkClaim(p, request)
	}
	if err != nil {
		a.Refused(ctx, p, info.FullMethod, err)
		return nil, err
	}
	return handler(ctx, request)
}

func (a Access) stream(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	p := PeerOf(stream.Context())
	if err := a.authorize(stream.Context(), p, info.FullMethod); err != nil {
		a.Refused(stream.Context(), p, info.FullMethod, err)
		return err
	}
	checked := &checkedStream{ServerStream: stream, access: a, peer: p, method: info.FullMethod}
	checked.next.Store(time.Now().Add(recheckEvery).UnixNano())
	return handler(server, checked)
}

// recheckEvery is how often an active stream checks that its caller is still authorized.
const recheckEvery = time.Second

// checkedStream checks the node ID that each received message claims, and fails once the caller is no longer enrolled.
type checkedStream struct {
	grpc.ServerStream
	access Access
	peer   Peer
	method string
	next   atomic.Int64 // when to check again, in Unix nanoseconds
}

// RecvMsg implements grpc.ServerStream.
func (s *checkedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if err := s.recheck(); err != nil {
		return err
	}
	err := checkClaim(s.peer, m)
	if err != nil {
		s.access.Refused(s.Context(), s.peer, s.method, err)
	}
	return err
}

// SendMsg implements grpc.ServerStream.
func (s *checkedStream) SendMsg(m any) error {
	if err := s.recheck(); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

// TrySendMsg implements directrpc.TrySender. It leaves the periodic check to SendMsg and RecvMsg, because that may block.
func (s *checkedStream) TrySendMsg(m proto.Message) bool {
	if time.Now().UnixNano() >= s.next.Load() {
		return false
	}
	return directrpc.TrySend(s.ServerStream, m)
}

// recheck is called for every message, and repeats the authorization check at most once per recheckEvery.
func (s *checkedStream) recheck() error {
	now, next := time.Now(), s.next.Load()
	if now.UnixNano() < next || !s.next.CompareAndSwap(next, now.Add(recheckEvery).UnixNano()) {
		return nil
	}
	err := s.access.authorize(s.Context(), s.peer, s.method)
	if err != nil {
		s.next.Store(0) // Make the stream's other direction check, and fail, too.
		s.access.Refused(s.Context(), s.peer, s.method, err)
	}
	return err
}

// authorize verifies that the caller's role may call the method and that the caller is still enrolled.
func (a Access) authorize(ctx context.Context, p Peer, method string) error {
	roles, open, ok := mayCall(method)
	switch {
	case open:
		return nil
	case !ok:
		return status.Errorf(codes.Unimplemented, "the RPC method %s is unknown", method)
	case !p.HasCertificate():
		return status.Error(codes.Unauthenticated, "the caller presented no certificate: a new node needs a join token to get one (atoll node invite)")
	case !slices.ContainsFunc(roles, p.Has):
		return status.Errorf(codes.PermissionDenied, "node %q has a certificate for the roles %s, which may not call %s", p.NodeID, words(p.Roles), method)
	}
	if !p.Has(Meta) {
		if err := a.Enrolled(ctx, p); err != nil {
			return err
		}
	}
	if a.Shown != nil {
		a.Shown(p)
	}
	return nil
}

func words(roles []Role) string {
	var list []string
	for _, r := range roles {
		list = append(list, RoleWord(r))
	}
	return strings.Join(list, " and ")
}

// checkClaim verifies that the sender's node ID in a message matches the caller's certificate. Messages that a metadata
// node forwards for other nodes are exempt.
func checkClaim(p Peer, message any) error {
	if f, ok := message.(interface{ GetForwarded() bool }); ok && f.GetForwarded() && p.Has(Meta) {
		return nil
	}
	if _, ok := message.(*atollpb.EnrollRequest); ok {
		return nil
	}
	claimed := ""
	switch m := message.(type) {
	case *atollpb.ReportRequest:
		claimed = m.GetReport().GetNodeId()
	case *atollpb.SinkMessage:
		if m.GetHello() == nil {
			return nil
		}
		claimed = m.GetHello().GetNodeId()
		// The primary credits the stream's acknowledgements and lease grants to this member. A follower without a store sends none.
		member := m.GetHello().GetMember().GetNode()
		if member != "" && member != p.NodeID {
			claimed = member
		}
	case *atollpb.FetchStateRequest:
		if m.GetJoiner() == nil {
			return nil
		}
		claimed = m.GetJoiner().GetNodeId()
	case interface{ GetPrimary() *atollpb.Member }:
		claimed = m.GetPrimary().GetNode()
	case interface{ GetNodeId() string }:
		claimed = m.GetNodeId()
	default:
		return nil
	}
	if claimed != p.NodeID {
		return status.Errorf(codes.PermissionDenied, "node %q claims to be node %q", p.NodeID, claimed)
	}
	return nil
}

// PeerOf returns the caller of a gRPC call, or the zero Peer if the caller presented no certificate.
func PeerOf(ctx context.Context) Peer {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return Peer{}
	}
	info, _ := p.AuthInfo.(authInfo)
	return info.peer
}

// DialOptions returns the options that rpc.Dial needs to connect to another node of the cluster.
func (i *Identity) DialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(i.ClientCredentials()), grpc.WithPerRPCCredentials(serverRole{}), grpc.WithResolvers(&i.redialers),
		i.dialerOption(),
	}
}

// dialerOption makes gRPC connect through the identity's machine. The real machine keeps gRPC's own dialer, which leaves the timing of
// TCP keepalives to the operating system.
func (i *Identity) dialerOption() grpc.DialOption {
	if i.machine.IsReal() {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithContextDialer(i.machine.DialTCP)
}

// serverRole fails a call before it is sent if the server has the wrong role. A data node that has taken over a
// metadata node's address must not be mistaken for that node.
type serverRole struct{}

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (serverRole) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	r, ok := credentials.RequestInfoFromContext(ctx)
	if !ok {
		return nil, status.Error(codes.Internal, "internal error: the request has no information about its peer")
	}
	info, ok := r.AuthInfo.(authInfo)
	if !ok {
		return nil, status.Error(codes.Unauthenticated, "the server on this connection was not authenticated with a certificate")
	}
	if want := servedBy(r.Method); !info.peer.Has(want) {
		return nil, errWrongServer(info.peer, want)
	}
	return nil, nil
}

func errWrongServer(server Peer, want Role) error {
	return status.Errorf(codes.Unimplemented, "node %q doesn't have the role %s", server.NodeID, RoleWord(want))
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (serverRole) RequireTransportSecurity() bool { return true }
