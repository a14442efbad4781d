package resp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/feature"
)

const (
	// acceptBackoffMin and acceptBackoffMax bound the delay after a failed accept, for example when the process has run
	// out of file descriptors.
	acceptBackoffMin = 5 * time.Millisecond
	acceptBackoffMax = time.Second

	errMaxClients = command.Error("ERR max number of clients reached")
)

// accept starts a goroutine for each connection until the listener is closed.
func (s *Server) accept(ctx context.Context, l Listener) error {
	backoff := retry.Backoff{Min: acceptBackoffMin, Max: acceptBackoffMax}
	for {
		nc, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			if errors.Is(err, net.ErrClosed) {
				return fmt.Errorf("accept: %w", err)
			}
			s.Log.Warn("accept failed", "addr", l.Addr().String(), "err", err, "retry_in", backoff.Peek())
			backoff.Wait(ctx)
			continue
		}
		backoff.Reset()
		if l.Handoffs {
			s.Handoffs.Serve(nc, func(in handoff.Inbound) { s.acceptStream(ctx, in) })
		} else if s.isFromTrustedProxy(nc) {
			s.startWithProxyHeader(ctx, l, nc)
		} else {
			s.startConn(l, nc, command.NewPeer(nc, l.Addr()))
		}
	}
}

// startConn serves a new connection, or rejects it if there are too many clients.
func (s *Server) startConn(l Listener, nc net.Conn, peer command.Peer) {
	peer.TLS = l.Certificates != nil
	peer.Loopback = peer.Loopback || s.OpenHere && !peer.TLS && peer.SameHost
	if peer.Sentinel = l.Sentinel; peer.Sentinel {
		peer.Loopback = false // The Sentinel port never gives access to the default namespace.
	}
	if l.Balanced { // The balancer may run on this host, but its clients don't.
		peer.Loopback, peer.SameHost = false, false
	}
	c := s.register(nc, peer, 0, func(c *conn) {
		c.balanced = l.Balanced && s.allNodesAcceptHandoffs()
		if l.Certificates != nil {
			c.useTLS(l.Certificates)
		}
	})
	if c == nil {
		if l.Certificates == nil { // On a TLS port, no error can be sent before a handshake.
			_ = nc.SetWriteDeadline(time.Now().Add(time.Second))
			_, _ = nc.Write([]byte("-" + errMaxClients + "\r\n")) // Best effort.
		}
		_ = nc.Close()
		return
	}
	if c.trusted {
		// Joining the barrier that orders PUBLISH after SUBSCRIBE may block, so it must happen outside admit's
		// server-wide lock.
		c.joinBarrier(s.tokenlessNamespace())
	}
	go c.handshakeAndServe()
}

// allNodesAcceptHandoffs reports whether every node's release accepts handoffs. Until then, a listener for balancers serves its
// clients as the node's own address does.
func (s *Server) allNodesAcceptHandoffs() bool {
	v := s.Views.Current()
	return v == nil || feature.Handoff.EnabledAt(v.FormatVersion())
}

// register adds a connection on a socket, or returns nil if there are too many clients. id is the client's ID on
// another node, or 0. setUp adds TLS or the stream, if the connection has one.
func (s *Server) register(socket net.Conn, peer command.Peer, id int64, setUp func(*conn)) *conn {
	c, displaced := s.addConnOrDisplace(socket, peer, id, setUp)
	if displaced != nil {
		displaced.countRejected()
		displaced.session.Close()
	}
	if c == nil {
		s.Sessions.CountRejected()
		return nil
	}
	s.wg.Add(1)
	return c
}

// addConnOrDisplace is the part of register that runs under the lock. At MaxClients it picks an unauthenticated connection to
// displace, which the caller must close. If no connection can be displaced, c is provisional or nil.
func (s *Server) addConnOrDisplace(socket net.Conn, peer command.Peer, id int64, setUp func(*conn)) (c, displaced *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isFull() {
		displaced = s.takeOldestUnauthenticated()
		peer.Provisional = displaced == nil
		delete(s.conns, displaced)
	}
	if peer.Provisional && (peer.Sentinel || !s.mayDisplaceTenants()) {
		return nil, nil
	}
	c = s.newConn(socket, peer, id, setUp)
	if peer.Provisional {
		displaced = s.addProvisional(c)
	}
	s.limitHeaderWaits()
	return c, displaced
}

// newConn creates a connection, and adds it to the server's lists. s.mu must be held.
func (s *Server) newConn(socket net.Conn, peer command.Peer, id int64, setUp func(*conn)) *conn {
	c := &conn{server: s, raw: socket, nc: socket, trusted: peer.Loopback}
	setUp(c)
	if c.stream == nil && s.shortLived.predictNext() { // Moving a stream takes no system call.
		c.parkDelay = s.Limits.ParkDelay
	}
	c.out.progress = make(chan struct{}, 1)
	c.in.init(s.sockets, c.raw, &c.barrier)
	c.out.writer.Init(s.sockets, c.raw)
	c.reader = NewReader(c, s.Limits.Reader)
	c.reader.grown, c.reader.yield = c.reportMemory, s.Yield
	c.reader.charge = c.charge
	c.newSession(id, peer)
	s.conns[c] = struct{}{}
	if !c.trusted && !c.routed && !peer.Provisional {
		c.anonymousEntry = s.anonymous.PushBack(c)
	}
	return c
}

// takeOldestUnauthenticated removes and returns the oldest unauthenticated connection, or nil. Closing that connection for a new
// client keeps peers without a token from locking tenants out. The search also drops connections that have since
// authenticated from the list, so it stays cheap when the server is full.
func (s *Server) takeOldestUnauthenticated() *conn {
	for e := s.anonymous.Front(); e != nil; e = s.anonymous.Front() {
		c := s.anonymous.Remove(e).(*conn)
		if _, anonymous := c.session.AnonymousSince(); anonymous {
			return c
		}
	}
	return nil
}
