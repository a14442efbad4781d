package gate

import (
	"context"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/network/directrpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// Guard returns a registrar whose services are behind the gate. The gate runs after the server's interceptors, so it sees
// only callers that mtls.Access has authorized. It is no interceptor itself, because a data node and a metadata node can
// share a server.
func (g *Gate) Guard(s grpc.ServiceRegistrar) grpc.ServiceRegistrar { return registrar{g, s} }

type registrar struct {
	gate   *Gate
	server grpc.ServiceRegistrar
}

// RegisterService implements grpc.ServiceRegistrar.
func (r registrar) RegisterService(service *grpc.ServiceDesc, implementation any) {
	guarded := *service
	guarded.Methods = slices.Clone(service.Methods)
	guarded.Streams = slices.Clone(service.Streams)
	for i, m := range service.Methods {
		guarded.Methods[i].Handler = r.gate.guardUnary(m.Handler)
	}
	for i, s := range service.Streams {
		guarded.Streams[i].Handler = r.gate.guardStream("/"+service.ServiceName+"/"+s.StreamName, s.Handler)
	}
	r.server.RegisterService(&guarded, implementation)
}

func (g *Gate) guardUnary(method grpc.MethodHandler) grpc.MethodHandler {
	return func(server any, ctx context.Context, decode func(any) error, outer grpc.UnaryServerInterceptor) (any, error) {
		response, err := method(server, ctx, decode, func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			guarded := func(ctx context.Context, request any) (any, error) {
				return g.serveUnary(ctx, request, info.FullMethod, handler)
			}
			if outer == nil {
				return guarded(ctx, request)
			}
			return outer(ctx, request, info, guarded)
		})
		// A node that is told of its removal needs the claim too, but a peer without a certificate doesn't get it.
		if outer == nil || mtls.PeerOf(ctx).HasCertificate() {
			_ = grpc.SetTrailer(ctx, encode(g.Own())) // This fails only if the call has ended.
		}
		return response, err
	}
}

// forwardedClaim is the context key of a claim that the handler's own calls carry instead of this node's.
type forwardedClaim struct{}

func (g *Gate) serveUnary(ctx context.Context, request any, method string, handler grpc.UnaryHandler) (any, error) {
	peer, err := g.admitCaller(ctx, method)
	if err != nil {
		return nil, err
	}
	own := g.Own()
	// A metadata follower can't tell whether it merely lags. The leader decides when the request is forwarded to it.
	if g.CatchUp != nil && peer.GetRevision() > own.GetRevision() {
		ctx = context.WithValue(ctx, forwardedClaim{}, peer)
	}
	response, err := handler(ctx, request)
	// The handler may have waited for an election, or for a newer state.
	if refusal := g.admit(ctx, method, peer); refusal != nil {
		return nil, refusal
	}
	return response, err
}

func (g *Gate) admitCaller(ctx context.Context, method string) (*lineage.Claim, error) {
	if method == atollpb.Enrolment_Enroll_FullMethodName { // Its callers are not authenticated.
		return nil, nil
	}
	md, _ := metadata.FromIncomingContext(ctx)
	peer, err := decode(md, mtls.PeerOf(ctx))
	if err != nil {
		return nil, err
	}
	return peer, g.admit(ctx, method, peer)
}

func (g *Gate) guardStream(method string, handler grpc.StreamHandler) grpc.StreamHandler {
	return func(server any, stream grpc.ServerStream) error {
		defer func() { stream.SetTrailer(encode(g.Own())) }()
		own := g.Own()
		if err := stream.SendHeader(encode(own)); err != nil {
			return err
		}
		peer, err := g.admitCaller(stream.Context(), method)
		if err != nil {
			return err
		}
		return handler(server, &serverStream{ServerStream: stream, gate: g, method: method, peer: peer, sent: own})
	}
}

type serverStream struct {
	grpc.ServerStream
	gate    *Gate
	method  string
	peer    *lineage.Claim                // As of the stream's start.
	checked atomic.Pointer[lineage.Claim] // The own claim with which peer was last admitted.
	sent    *lineage.Claim                // The last own claim that the peer was told.
}

func (s *serverStream) recheck(own *lineage.Claim) error {
	if own == s.checked.Load() {
		return nil
	}
	if err := s.gate.admit(s.Context(), s.method, s.peer); err != nil {
		return err
	}
	s.checked.Store(own)
	return nil
}

// RecvMsg implements grpc.ServerStream.
func (s *serverStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return s.recheck(s.gate.Own())
}

// SendMsg implements grpc.ServerStream. The replication stream repeats the claim, because it carries the rows of namespaces
// that didn't exist when it began.
func (s *serverStream) SendMsg(m any) error {
	if answersClient(s.method) {
		return s.ServerStream.SendMsg(m)
	}
	own := s.gate.Own()
	if err := s.recheck(own); err != nil {
		return err
	}
	message, replicates := m.(*atollpb.SourceMessage)
	if replicates && own != s.sent {
		message.Claim = lineage.Brief(own)
		s.sent = own
	}
	return s.ServerStream.SendMsg(m)
}

// TrySendMsg implements directrpc.TrySender. It leaves a message to SendMsg unless the peer has been admitted with the current claim, and
// has been told that claim. It must not run concurrently with SendMsg.
func (s *serverStream) TrySendMsg(m proto.Message) bool {
	own := s.gate.Own()
	if own != s.checked.Load() || own != s.sent {
		return false
	}
	return directrpc.TrySend(s.ServerStream, m)
}
