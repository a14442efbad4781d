package directrpc

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// lingerMax is how long the server waits for the client to read a stream's status, and to close the connection.
const lingerMax = 2 * time.Second

var errEnded = status.Error(codes.Canceled, "the stream has ended")

// Server serves direct streams. Set its fields, register the services, and then call Run.
type Server struct {
	Methods      []string // The full names of the methods that it serves. Both their ends must stream.
	Interceptor  grpc.StreamServerInterceptor
	TimeoutScale rpc.TimeoutScale

	handlers map[string]handler
}

type handler struct {
	service any
	serve   grpc.StreamHandler
}

// RegisterService implements grpc.ServiceRegistrar.
func (s *Server) RegisterService(desc *grpc.ServiceDesc, service any) {
	if s.handlers == nil {
		s.handlers = make(map[string]handler)
	}
	for _, stream := range desc.Streams {
		method := "/" + desc.ServiceName + "/" + stream.StreamName
		if slices.Contains(s.Methods, method) {
			s.handlers[method] = handler{service, stream.Handler}
		}
	}
}

// Run serves a listener, whose connections must be of the type *Conn, until ctx ends or the listener is closed. It then closes the
// listener and the connections, and waits for the handlers.
func (s *Server) Run(ctx context.Context, listener net.Listener) {
	var streams sync.WaitGroup
	defer streams.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		streams.Go(func() { s.serve(ctx, conn.(*Conn)) })
	}
}

func (s *Server) serve(ctx context.Context, conn *Conn) {
	l := newLink(ctx, conn, s.TimeoutScale)
	defer l.running.Wait()
	defer l.fail(nil)
	open, err := l.receiveControl(frameOpen)
	if err != nil {
		return
	}
	stream := &serverStream{link: l, leftover: make(chan struct{}, 1)}
	handlerCtx, returned := context.WithCancel(metadata.NewIncomingContext(l.ctx, decodeMetadata(open.GetMetadata())))
	stream.handlerCtx = handlerCtx
	l.running.Go(stream.flushLeftovers)
	h, known := s.handlers[open.GetMethod()]
	if known {
		info := &grpc.StreamServerInfo{FullMethod: open.GetMethod(), IsClientStream: true, IsServerStream: true}
		err = s.Interceptor(h.service, stream, info, h.serve)
	} else {
		err = status.Errorf(codes.Unimplemented, "the RPC method %s has no direct stream", open.GetMethod())
	}
	returned()
	stream.end(err, s.TimeoutScale.Scale(lingerMax))
}

// serverStream implements grpc.ServerStream and TrySender.
type serverStream struct {
	*link
	handlerCtx context.Context // Ends when the handler returns or the link fails.
	leftover   chan struct{}   // Signals that TrySendMsg has left bytes unsent.

	headerSent      atomic.Bool
	header, trailer metadata.MD

	receiveMu sync.Mutex
	inputErr  error
}

// Context implements grpc.ServerStream.
func (s *serverStream) Context() context.Context { return s.handlerCtx }

// SetHeader implements grpc.ServerStream.
func (s *serverStream) SetHeader(md metadata.MD) error {
	if s.headerSent.Load() {
		return errors.New("the stream's header has been sent")
	}
	s.header = metadata.Join(s.header, md)
	return nil
}

// SendHeader implements grpc.ServerStream.
func (s *serverStream) SendHeader(md metadata.MD) error {
	if err := s.SetHeader(md); err != nil {
		return err
	}
	return s.sendHeaderOnce()
}

func (s *serverStream) sendHeaderOnce() error {
	if s.headerSent.Load() {
		return nil
	}
	defer s.headerSent.Store(true)
	return s.sendOrFail(frameHeader, &atollpb.DirectControl{Metadata: encodeMetadata(s.header)})
}

func (s *serverStream) sendOrFail(kind byte, m proto.Message) error {
	if err := s.send(kind, m); err != nil {
		return s.failWith(err)
	}
	return nil
}

// SetTrailer implements grpc.ServerStream.
func (s *serverStream) SetTrailer(md metadata.MD) { s.trailer = metadata.Join(s.trailer, md) }

// SendMsg implements grpc.ServerStream.
func (s *serverStream) SendMsg(m any) error {
	if err := s.sendHeaderOnce(); err != nil {
		return err
	}
	return s.sendOrFail(frameMessage, m.(proto.Message))
}

// RecvMsg implements grpc.ServerStream.
func (s *serverStream) RecvMsg(m any) error {
	s.receiveMu.Lock()
	defer s.receiveMu.Unlock()
	if s.inputErr != nil {
		return s.inputErr
	}
	end, err := s.receiveMessage(m)
	switch {
	case err != nil:
		s.inputErr = s.failWith(err)
	case s.handlerCtx.Err() != nil:
		s.inputErr = errEnded
	case end != nil:
		s.inputErr = s.failWith(errors.New("the client has sent a status"))
	}
	return s.inputErr
}

// end sends the handler's result, and waits until the client has closed the connection, for at most linger.
func (s *serverStream) end(result error, linger time.Duration) {
	late := time.AfterFunc(linger, func() { s.fail(errSilent) })
	defer late.Stop()
	st, isStatus := status.FromError(result)
	if !isStatus {
		st = status.FromContextError(result)
	}
	end := &atollpb.DirectControl{Metadata: encodeMetadata(s.trailer), Code: uint32(st.Code()), Message: []byte(st.Message())}
	if s.sendHeaderOnce() != nil || s.sendOrFail(frameEnd, end) != nil {
		return
	}
	s.receiveMu.Lock()
	defer s.receiveMu.Unlock()
	s.inputErr = errEnded
	_, _ = io.Copy(io.Discard, s.in)
}
