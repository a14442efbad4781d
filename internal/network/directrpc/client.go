package directrpc

import (
	"context"
	"io"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/base/grpcerror"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// dialTimeout limits the connection and its handshake.
const dialTimeout = 2 * time.Second

// Client implements grpc.ClientConnInterface. It opens a connection for each stream, which lasts until the stream's context ends or
// RecvMsg fails. It ignores call options.
type Client struct {
	Addr         string
	Dial         func(ctx context.Context, addr string) (net.Conn, error) // Returns a *Conn.
	Interceptor  grpc.StreamClientInterceptor
	TimeoutScale rpc.TimeoutScale
}

// Invoke always fails.
func (Client) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	return status.Errorf(codes.Unimplemented, "the RPC method %s is not a stream", method)
}

// NewStream implements grpc.ClientConnInterface.
func (c Client) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return grpcerror.PlainStreams(ctx, desc, nil, method, c.intercept)
}

func (c Client) intercept(ctx context.Context, desc *grpc.StreamDesc, _ *grpc.ClientConn, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.Interceptor(ctx, desc, nil, method, c.open)
}

func (c Client) open(ctx context.Context, _ *grpc.StreamDesc, _ *grpc.ClientConn, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	dialing, cancel := context.WithTimeout(ctx, c.TimeoutScale.Scale(dialTimeout))
	defer cancel()
	conn, err := c.Dial(dialing, c.Addr)
	if err != nil {
		code := codes.Unavailable
		if refusal, isStatus := status.FromError(err); isStatus {
			code = refusal.Code()
		}
		return nil, status.Errorf(code, "connect to %s: %v", c.Addr, err)
	}
	s := &clientStream{link: newLink(ctx, conn.(*Conn), c.TimeoutScale)}
	md, _ := metadata.FromOutgoingContext(ctx)
	if err := s.send(frameOpen, &atollpb.DirectControl{Method: method, Metadata: encodeMetadata(md)}); err != nil {
		return nil, s.finish(s.failWith(err))
	}
	return s, nil
}

// clientStream implements grpc.ClientStream. Only the goroutine that receives may call Header and Trailer.
type clientStream struct {
	*link
	header, trailer metadata.MD
	result          error // Set once the stream has ended.
}

// Header implements grpc.ClientStream.
func (s *clientStream) Header() (metadata.MD, error) {
	if s.header != nil {
		return s.header, nil
	}
	if s.result != nil {
		return nil, s.result
	}
	control, err := s.receiveControl(frameHeader)
	if err != nil {
		return nil, s.finish(s.failWith(err))
	}
	s.header = decodeMetadata(control.GetMetadata())
	return s.header, nil
}

// Trailer implements grpc.ClientStream.
func (s *clientStream) Trailer() metadata.MD { return s.trailer }

// SendMsg implements grpc.ClientStream. As in gRPC, it returns io.EOF if the stream has ended, and RecvMsg returns the reason.
func (s *clientStream) SendMsg(m any) error {
	err := s.send(frameMessage, m.(proto.Message))
	if err == nil || status.Code(err) == codes.Internal { // The message can't be encoded.
		return err
	}
	return io.EOF
}

// CloseSend always fails, because the server would take the client's silence for a failure.
func (*clientStream) CloseSend() error {
	return status.Error(codes.Unimplemented, "a direct stream can't be closed in one direction")
}

// RecvMsg implements grpc.ClientStream.
func (s *clientStream) RecvMsg(m any) error {
	if _, err := s.Header(); err != nil {
		return err
	}
	if s.result != nil {
		return s.result
	}
	if err := s.ctx.Err(); err != nil { // Messages may be left in the buffer.
		return s.finish(s.failWith(err))
	}
	end, err := s.receiveMessage(m)
	switch {
	case err != nil:
		return s.finish(s.failWith(err))
	case end == nil:
		return nil
	}
	s.trailer = decodeMetadata(end.GetMetadata())
	if code := codes.Code(end.GetCode()); code != codes.OK {
		return s.finish(status.Error(code, string(end.GetMessage())))
	}
	return s.finish(io.EOF)
}

// finish closes the connection, and returns the stream's result.
func (s *clientStream) finish(result error) error {
	s.result = result
	s.fail(result)
	s.running.Wait()
	return result
}
