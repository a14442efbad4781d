package resp

import (
	"bufio"
	"context"
	"errors"
	"sync"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/datanode/internal/peer/writestream"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The serving end of a handoff. Its connections have a stream from the proxy in place of a socket.

// acceptStream starts a goroutine for a session that another node hands off, unless the server is stopping.
func (s *Server) acceptStream(ctx context.Context, in handoff.Inbound) {
	s.mu.Lock() // This orders the call of wg.Go before drain's wait.
	defer s.mu.Unlock()
	if s.draining.Load() {
		_ = in.Close()
		return
	}
	s.wg.Go(func() { s.receiveHandoff(ctx, in) })
}

// receiveHandoff serves a stream on which another node hands off a session.
func (s *Server) receiveHandoff(ctx context.Context, in handoff.Inbound) {
	var c *conn
	err := s.Handoffs.Receive(ctx, in, func(v *tenant.View, state *atollpb.HandoffSession) error {
		if s.draining.Load() {
			return errors.New("the node is stopping")
		}
		peer := command.Peer{Remote: state.GetRemoteAddr(), Local: state.GetLocalAddr(), TLS: state.GetTls()}
		if state.GetForwarded() != nil {
			c = s.registerWriteStream(in, peer)
			if c == nil {
				return writestream.ErrNoSlot
			}
			return c.acceptWriteStream(in, v, state)
		}
		if state.GetRouted() != nil {
			c = s.registerRouted(in, peer)
			in.OnInterrupt(c.session.InterruptRouted)
		} else {
			c = s.register(in.Stream, peer, state.GetClientId(), func(c *conn) { c.stream, c.balanced = in.Stream, state.GetBalanced() })
		}
		if c == nil {
			return errMaxClients
		}
		in.OnInput(c.onStreamInput)
		if err := s.Executor.ResumeAfterHandoff(c.session, v, state); err != nil {
			return err
		}
		if c.routed {
			return c.claimRoutedSlot()
		}
		if !c.session.Authenticated() {
			return nil
		}
		return c.claimSlot(c.session.Grant().NamespaceID)
	})
	if err == nil {
		c.serve(nil)
		return
	}
	s.Log.Debug("a handoff was refused", "remote_addr", in.RemoteAddr().String(), "err", err)
	if _ = in.Close(); c != nil {
		c.close()
	}
}

// registerRouted is like register, for a routed session. claimRoutedSlot applies the limit.
func (s *Server) registerRouted(in handoff.Inbound, peer command.Peer) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.routed++
	s.wg.Add(1)
	return s.newConn(in.Stream, peer, 0, func(c *conn) { c.stream, c.routed = in.Stream, true })
}

// writeStreamsPerClient times MaxClients limits the write streams. They take no slot of a routed session, which has no other way to
// its shard. Nor do they displace each other, because a replica can forward writes without a stream.
const writeStreamsPerClient = 2

// registerWriteStream is like register, for a write stream. It returns nil at their limit.
func (s *Server) registerWriteStream(in handoff.Inbound, peer command.Peer) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writeStreams >= writeStreamsPerClient*int(s.Executor.ConnLimits().MaxClients.Load()) {
		return nil
	}
	s.writeStreams++
	s.routed++
	s.wg.Add(1)
	peer.Provisional = true // It never counts as a connection.
	return s.newConn(in.Stream, peer, 0, func(c *conn) {
		c.stream = in.Stream
		c.routed = true
		c.writeStream = true
	})
}

// acceptWriteStream makes the connection execute the writes of a replica's client.
func (c *conn) acceptWriteStream(in handoff.Inbound, v *tenant.View, state *atollpb.HandoffSession) error {
	in.OnInput(c.onStreamInput)
	if err := c.server.Executor.AcceptWriteStream(c.session, v, state, in.Peer.Check); err != nil {
		return err
	}
	// The replica has given up the commands that are still waiting or unread.
	context.AfterFunc(in.InputContext(), c.session.Close)
	return nil
}

// onStreamInput does for a stream what an epoll event does for a socket.
func (c *conn) onStreamInput() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fd != 0 {
		if c.stream.InputContext().Err() != nil {
			c.hup.Store(true)
		}
		c.loop.postEvent(c)
	}
}

// readStream blocks until the stream has input. Like socketReader, it marks the connection only for the read itself.
func (c *conn) readStream(b []byte) (int, error) {
	if c.stream.BufferBytes() == 0 {
		c.barrier.setMayHaveSubscribe(false)
	}
	if _, err := c.stream.Read(nil); err != nil {
		return 0, err
	}
	c.barrier.setMayHaveSubscribe(true)
	return c.stream.Read(b)
}

// returnToProxy gives the session back to the node that the client has connected to. The caller must then close the
// connection.
//
// The proxy learns of that only behind the last reply, and a client may not read before it has sent its whole pipeline.
// So the input is buffered here until the proxy ends it.
func (c *conn) returnToProxy(h *command.Handoff) {
	s := c.server
	s.Executor.DetachAfterHandoff(c.session, h)
	var sending sync.WaitGroup
	sending.Go(func() {
		if !c.awaitOutputSent() || s.Handoffs.ReturnSession(c.stream, h.Session) != nil {
			c.requestClose()
		}
	})
	rest := NewReader(nil, s.Limits.Reader)
	rest.grown = func() error { return s.chargeConn(c, c.mem.reported+rest.bufferBytes()-startBytes, false) }
	err := rest.loadFrom(c.stream)
	if err != nil {
		c.requestClose()
	}
	if sending.Wait(); err != nil {
		return
	}
	out := bufio.NewWriter(c.stream)
	c.writeUnexecuted(out, h)
	for _, chunk := range c.ahead.chunks {
		_, _ = out.Write(chunk)
	}
	if _, _ = out.Write(rest.unparsed()); out.Flush() == nil {
		_ = c.stream.CloseWrite()
	}
}
