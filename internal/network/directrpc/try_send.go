package directrpc

import (
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// TrySender is a server's stream that can send without waiting.
type TrySender interface {
	// TrySendMsg is like SendMsg, but never waits. If it returns false, the peer doesn't get the message.
	TrySendMsg(m proto.Message) bool
}

// TrySend sends a message if that needs no wait, and reports whether it did. It always declines on a stream of gRPC's own transport.
// The message should be small, because the caller pays for its encryption.
func TrySend(stream grpc.ServerStream, m proto.Message) bool {
	sender, ok := stream.(TrySender)
	return ok && sender.TrySendMsg(m)
}

// TrySendMsg implements TrySender. If the socket accepts only a part of the message, flushLeftovers sends the rest, and later messages
// are declined until then.
func (s *serverStream) TrySendMsg(m proto.Message) bool {
	if !s.sendMu.TryLock() {
		return false
	}
	defer s.sendMu.Unlock()
	if !s.headerSent.Load() || s.handlerCtx.Err() != nil || s.conn.Socket.HasUnsent() {
		return false
	}
	if s.encode(frameMessage, m) != nil {
		return false
	}
	if _, err := s.conn.Write(s.out); err != nil {
		s.fail(err)
		return false
	}
	if s.conn.Socket.HasUnsent() {
		select {
		case s.leftover <- struct{}{}:
		default:
		}
	}
	return true
}

// flushLeftovers finishes the partial writes of TrySendMsg, until the link fails.
func (s *serverStream) flushLeftovers() {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.leftover:
		}
		if err := s.conn.Socket.Flush(); err != nil {
			s.fail(err)
		}
	}
}
