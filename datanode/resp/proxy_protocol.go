package resp

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/peer/proxyproto"
)

// Connections from load balancers that use the PROXY protocol. They have nothing to do with the proxies of handoff.go.

// errProxyHeader is the reply to a PROXY header that reaches the command parser.
const errProxyHeader = ProtocolError("a PROXY header is accepted only at the start of a connection from a peer in trusted-proxies")

// headerWaitsSpare is the number of connections that may wait for their PROXY header even at MaxClients. They may then
// displace an anonymous connection, or get the error for too many clients.
const headerWaitsSpare = 64

// isFromTrustedProxy reports whether nc is a TCP socket whose peer is a trusted proxy.
func (s *Server) isFromTrustedProxy(nc net.Conn) bool {
	if s.TrustedProxies == nil || s.sockets.RawConn(nc) == nil {
		return false
	}
	remote, ok := nc.RemoteAddr().(*net.TCPAddr)
	return ok && s.TrustedProxies.Contains(remote.AddrPort().Addr())
}

// startWithProxyHeader reads the optional PROXY header of a trusted proxy's connection on a new goroutine, and then serves the
// connection. The session is created only after the header, because its addresses must never change.
//
// The server peeks at the socket to see whether a header is there, and then reads exactly the header. TLS and the event
// loops therefore get the plain socket, with no buffer in front of it. Until then the connection has only a goroutine, for
// at most the authentication timeout. Waiting connections may use the slots that are free below MaxClients, and always
// headerWaitsSpare. Beyond that the oldest is closed.
func (s *Server) startWithProxyHeader(ctx context.Context, l Listener, nc net.Conn) {
	s.mu.Lock()
	entry := s.headerWaits.PushBack(nc)
	s.limitHeaderWaits()
	s.mu.Unlock()
	s.wg.Go(func() {
		stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
		_ = nc.SetReadDeadline(time.Now().Add(s.Limits.AuthTimeout))
		header, err := proxyproto.Read(s.sockets, nc)
		_ = nc.SetReadDeadline(time.Time{})
		stop()
		s.mu.Lock()
		s.headerWaits.Remove(entry) // This does nothing if it was already removed.
		s.mu.Unlock()
		if err != nil {
			s.logBadHeader(nc, err)
			_ = nc.Close()
			return
		}
		// The client is never local, even without a header or if the header has a loopback address. That address would
		// be local to the proxy's host, not to this one.
		peer := command.Peer{Remote: nc.RemoteAddr().String(), Local: nc.LocalAddr().String()}
		if header.Source.IsValid() {
			peer.Remote, peer.Local = header.Source.String(), header.Destination.String()
		}
		s.startConn(l, nc, peer)
	})
}

// limitHeaderWaits closes the connections that have waited longest for their header, so that together with the clients
// they don't use up the store's file descriptors. s.mu must be held.
func (s *Server) limitHeaderWaits() {
	for s.headerWaits.Len() > max(headerWaitsSpare, int(s.Executor.ConnLimits().MaxClients.Load())-len(s.conns)+s.routed) {
		_ = s.headerWaits.Remove(s.headerWaits.Front()).(net.Conn).Close()
		s.Sessions.CountRejected()
	}
}

// logBadHeader logs why a trusted proxy's header couldn't be read, unless the proxy sent nothing or the server has
// closed the connection itself.
func (s *Server) logBadHeader(nc net.Conn, err error) {
	if errors.Is(err, proxyproto.ErrNoInput) || errors.Is(err, net.ErrClosed) {
		return
	}
	if suppressed, ok := s.badHeaderLog.allow(time.Now()); ok {
		s.Log.Warn("connection closed: a peer in trusted-proxies sent a malformed or incomplete PROXY header", "remote_addr", nc.RemoteAddr().String(),
			"err", err, "suppressed", suppressed)
	}
}

// logRefusedHeader logs a warning if err, from the parser or the TLS handshake, was caused by a PROXY header.
func (c *conn) logRefusedHeader(err error) {
	record, ok := errors.AsType[tls.RecordHeaderError](err)
	start := string(record.RecordHeader[:])
	inHandshake := ok && (strings.HasPrefix(proxyproto.SignatureV1, start) || strings.HasPrefix(proxyproto.SignatureV2, start))
	if !inHandshake && !errors.Is(err, errProxyHeader) {
		return
	}
	if suppressed, ok := c.server.refusedHeaderLog.allow(time.Now()); ok {
		c.server.Log.Warn("connection closed: "+string(errProxyHeader), "remote_addr", c.session.Peer.Remote, "suppressed", suppressed)
	}
}

// isProxyHeader reports whether the line of an inline command belongs to a PROXY header. The signature of version 2 reads
// as two empty lines, a line with only a NUL byte, and the command QUIT.
func isProxyHeader(line []byte) bool {
	return bytes.HasPrefix(line, []byte(proxyproto.SignatureV1)) || string(line) == "\x00"
}
