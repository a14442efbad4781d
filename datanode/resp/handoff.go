package resp

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/handoff"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
	"github.com/tidwall/redcon"
)

// The two ends of a handoff.
//
// When the executor finds that a session belongs to another group, the connection becomes a proxy: its goroutine copies
// the client's bytes to the owner's node, and a second goroutine copies the replies back. The owner's node serves that
// connection like any client's. What must hold:
//
//   - The client gets this node's replies before the other node's. Input is copied in the meantime, because a client
//     may not read before it has sent its whole pipeline.
//   - The two directions never wait for each other, and each holds one buffer. So the other node's limits on unsent
//     replies apply as they do to its own clients.
//   - The end of the client's input is passed on at once. The other node then answers what it has, or ends a blocked
//     command.

const (
	// proxyBytes is the size of each of a proxy's two buffers. It is the largest payload of a TLS record.
	proxyBytes = recordBytes

	errMaxClients = command.Error("ERR max number of clients reached")
)

// handOff passes the session to another node, and copies bytes until the connection ends. If no node takes the session,
// the client gets errors. In both cases the caller must close the connection.
func (c *conn) handOff(h *command.Handoff) {
	s := c.server
	defer h.Release()
	c.leaveBarrier()
	if _, err := c.flushNoWait(); err != nil {
		return
	}
	defer s.proxies.Add(-1)
	var link *handoff.Link
	var err error = errMaxClients
	if s.reserveProxy() {
		link, err = s.Handoffs.Send(s.commands, h, func() bool { return s.draining.Load() || c.closed() || c.gone() })
	}
	if err != nil {
		if suppressed, ok := s.handoffLog.allow(time.Now()); ok {
			s.Log.Warn("a session could not be handed off", "namespace_id", h.Grant.NamespaceID, "remote_addr", c.session.Peer.Remote, "err", err, "suppressed", suppressed)
		}
		s.Executor.RefuseHandoff(c.session, h, err)
		if _, err := c.send(); err == nil {
			c.hangUpMidCommand(0)
		}
		return
	}
	defer link.Close()
	c.mu.Lock()
	c.link = link
	c.mu.Unlock()
	c.proxying.Store(true)
	if !c.closed() {
		defer s.Executor.Detach(c.session, h)()
		c.proxy(link, h)
	}
}

// reserveProxy counts the second descriptor of a connection that becomes a proxy, and reports whether it fits.
func (s *Server) reserveProxy() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.proxies.Add(1)
	return s.hasDescriptors(0)
}

// hasDescriptors reports whether clients may use the descriptors that they have, and more. s.mu must be held.
func (s *Server) hasDescriptors(more int) bool {
	return s.Limits.ClientsMost == 0 || len(s.conns)+int(s.proxies.Load())+more <= s.Limits.ClientsMost
}

func (c *conn) closed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended
}

// proxy copies bytes between the client and the link, until the other node has closed the link or the client is gone.
func (c *conn) proxy(link *handoff.Link, h *command.Handoff) {
	var replies sync.WaitGroup
	var replied atomic.Bool
	replies.Go(func() {
		c.copyReplies(link)
		link.Close()
		replied.Store(true)
		c.wake()
	})
	// After malformed input the buffer may be partly decoded, so this node sends the error itself, as the last reply.
	malformed := c.reader.err
	out := bufio.NewWriterSize(link, proxyBytes)
	writeCommands(out, h.Commands)
	if malformed == nil {
		_, _ = out.Write(c.reader.unparsed())
	}
	_ = out.Flush() // If the link has failed, copyReplies ends the connection.
	h.Commands = nil
	c.reader.discard()
	c.session.Abandon()
	err := c.server.charge(c, 2*proxyBytes, false)
	if err == nil && malformed == nil {
		err = c.copyInput(link, out.AvailableBuffer()[:proxyBytes], &replied)
	}
	if err != nil {
		c.end()
	} else {
		link.CloseWrite()
	}
	replies.Wait()
	if p, ok := errors.AsType[ProtocolError](malformed); ok {
		_ = c.writeLocked(redcon.AppendError(nil, p.Error()))
	}
	c.discardInput()
}

// writeCommands encodes commands from their arguments, because an inline command's bytes have been decoded in place.
func writeCommands(w *bufio.Writer, cmds []redcon.Command) {
	length := func(kind byte, n int) {
		_, _ = w.Write(append(strconv.AppendInt(append(w.AvailableBuffer(), kind), int64(n), 10), '\r', '\n'))
	}
	for i := range cmds {
		length('*', len(cmds[i].Args))
		for _, arg := range cmds[i].Args {
			length('$', len(arg))
			_, _ = w.Write(arg)
			_, _ = w.WriteString("\r\n")
		}
	}
}

// copyInput copies the client's input to the link. It returns nil at the end of the input, when the last reply was sent,
// or when the server stops. An error means that the client's connection is broken.
func (c *conn) copyInput(link *handoff.Link, buf []byte, replied *atomic.Bool) error {
	for !replied.Load() && !c.server.draining.Load() {
		n, err := c.Read(buf)
		if n > 0 {
			_, _ = link.Write(buf[:n]) // If the link has failed, input is discarded while the client reads the last replies.
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, os.ErrDeadlineExceeded): // wake has interrupted the read.
			_ = c.raw.SetReadDeadline(time.Time{})
		case err != nil:
			return err
		}
	}
	return nil
}

// copyReplies sends the replies that are still queued on this node, and then copies those of the other node.
func (c *conn) copyReplies(link *handoff.Link) {
	if !c.finishSending() {
		return
	}
	c.out.blockedSince.Store(0)
	buf := make([]byte, proxyBytes)
	for {
		n, err := link.Read(buf)
		if n > 0 && c.writeLocked(buf[:n]) != nil || err != nil {
			return
		}
	}
}

func (c *conn) writeLocked(b []byte) error {
	c.out.writeMu.Lock()
	defer c.out.writeMu.Unlock()
	return c.write(b)
}

// receive serves a connection on which another node hands off a session.
func (s *Server) receive(ctx context.Context, nc net.Conn) {
	var c *conn
	taken, err := s.Handoffs.Receive(ctx, nc, func(v *tenant.View, state *atollpb.HandoffSession) error {
		if s.draining.Load() {
			return errors.New("the node is stopping")
		}
		peer := command.Peer{Remote: state.GetRemoteAddr(), Local: state.GetLocalAddr()}
		if c = s.register(handoff.Socket(nc), peer, state.GetClientId(), func(c *conn) { c.useHandoffTLS(nc) }); c == nil {
			return errMaxClients
		}
		return s.Executor.Resume(c.session, v, state)
	})
	if taken && err == nil {
		c.serve(nil)
		return
	}
	if err != nil {
		s.Log.Debug("a handoff was refused", "remote_addr", nc.RemoteAddr().String(), "err", err)
	}
	if _ = nc.Close(); c != nil {
		c.endSending()
		c.finish()
	}
}

// useHandoffTLS makes c a TLS connection, if the cluster port has done a handshake on nc.
func (c *conn) useHandoffTLS(nc net.Conn) {
	if secured, ok := nc.(*mtls.HandoffConn); ok {
		c.initTLS(-1)
		secured.Intercept(c.tls)
		c.nc = secured
	}
}
