package gate

import (
	"cmp"
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// DialOptions returns the options that put a connection's calls through the gate.
func (g *Gate) DialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(g.invoke), grpc.WithChainStreamInterceptor(g.openStream)}
}

// StreamInterceptor returns the interceptor for streams, for a client that takes no options.
func (g *Gate) StreamInterceptor() grpc.StreamClientInterceptor { return g.openStream }

func withClaim(ctx context.Context, own *lineage.Claim) context.Context {
	forwarded, _ := ctx.Value(forwardedClaim{}).(*lineage.Claim)
	md, _ := metadata.FromOutgoingContext(ctx)
	return metadata.NewOutgoingContext(ctx, metadata.Join(md, encode(cmp.Or(forwarded, own))))
}

func (g *Gate) invoke(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoker grpc.UnaryInvoker, options ...grpc.CallOption) error {
	var trailer metadata.MD
	var server grpcpeer.Peer
	own := g.Own()
	options = append([]grpc.CallOption{grpc.Trailer(&trailer), grpc.Peer(&server)}, options...)
	callErr := invoker(withClaim(ctx, own), method, request, response, conn, options...)
	peer, err := decode(trailer, mtls.PeerOf(grpcpeer.NewContext(ctx, &server)))
	if err != nil {
		return err
	}
	if status.Code(callErr) == codes.PermissionDenied && peer.GetVoter() {
		switch lineage.Compare(own, peer) {
		case lineage.Behind: // The service has lost changes, which may have admitted this node.
			return status.Error(codes.Unavailable, Describe(peer, own, lineage.Ahead))
		case lineage.Forked: // A removed node is no witness, so it would otherwise serve its branch unnoticed.
			return callErr
		}
	}
	return cmp.Or(g.checkAnswer(method, peer), callErr)
}

func (g *Gate) openStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, streamer grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, cancel := context.WithCancel(withClaim(ctx, g.Own()))
	options = append([]grpc.CallOption{grpc.OnFinish(func(error) { cancel() })}, options...)
	stream, err := streamer(ctx, desc, conn, method, options...)
	if err != nil {
		cancel()
		return nil, err
	}
	return &clientStream{ClientStream: stream, gate: g, method: method, cancel: cancel}, nil
}

type clientStream struct {
	grpc.ClientStream
	gate   *Gate
	method string
	cancel context.CancelFunc

	hasHeader bool
	peer      *lineage.Claim
	checked   *lineage.Claim // The own claim with which peer was last compared.
}

// RecvMsg implements grpc.ClientStream.
func (s *clientStream) RecvMsg(m any) error {
	err := s.receive(m)
	if err != nil {
		s.cancel() // Callers take an error for the end of the stream.
	}
	return err
}

func (s *clientStream) receive(m any) error {
	if !s.hasHeader {
		s.hasHeader = true
		header, _ := s.Header() // RecvMsg returns the stream's error.
		if err := s.checkMetadata(header); err != nil {
			return err
		}
	}
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return cmp.Or(s.checkMetadata(s.Trailer()), err)
	}
	if message, ok := m.(*atollpb.SourceMessage); ok && message.Claim != nil {
		s.peer = message.Claim
		s.checked = nil
	}
	own := s.gate.Own()
	if own == s.checked || answersClient(s.method) {
		return nil
	}
	s.checked = own
	// The watch itself delivers a later lineage, which makes the claim in its header obsolete.
	if adoptsLineage(s.method) && own.GetHistoryId() != s.peer.GetHistoryId() {
		return nil
	}
	return s.gate.checkAnswer(s.method, s.peer)
}

func (s *clientStream) checkMetadata(md metadata.MD) error {
	peer, err := decode(md, mtls.PeerOf(s.Context()))
	if peer == nil {
		return err
	}
	s.peer = peer
	return s.gate.checkAnswer(s.method, peer)
}
