package mtls

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
)

// HandoffConn is a TLS connection between two data nodes that carries one client's session.
type HandoffConn struct {
	net.Conn
	Peer      Peer
	socket    net.Conn
	transport *transport
}

// transport is the layer below a TLS connection. It can be replaced after the handshake.
type transport struct{ net.Conn }

// Socket returns the TCP connection. Unlike closing c, closing the socket never blocks.
func (c *HandoffConn) Socket() net.Conn { return c.socket }

// Intercept makes TLS read and write through t, which must wrap Socket. No read or write may be in progress.
func (c *HandoffConn) Intercept(t net.Conn) { c.transport.Conn = t }

// CloseWrite closes the sending side of the socket. A TLS alert would not do: the peer must be able to notice the close
// without reading.
func (c *HandoffConn) CloseWrite() error {
	if half, ok := c.socket.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// handoffConn checks that the peer of a finished handshake is a data node, and that it speaks the handoff protocol.
func (i *Identity) handoffConn(conn *tls.Conn, t *transport) (net.Conn, error) {
	s := conn.ConnectionState()
	p, err := i.check(s.PeerCertificates)
	switch {
	case err != nil:
		return nil, err
	case !p.Has(Data):
		return nil, fmt.Errorf("%w: node %q is not a data node, so it takes no part in handoffs", ErrForeign, p.NodeID)
	case s.NegotiatedProtocol != protoHandoff:
		return nil, errors.New("the peer didn't negotiate the handoff protocol")
	}
	return &HandoffConn{Conn: i.track(conn, p), Peer: p, socket: t.Conn, transport: t}, nil
}

// DialHandoff connects to the handoff part of a data node's cluster port. The result is a *HandoffConn.
func (i *Identity) DialHandoff(ctx context.Context, addr string) (net.Conn, error) {
	config, err := i.clientConfig(ctx, protoHandoff, nil)
	if err != nil {
		return nil, fmt.Errorf("dial handoff: %w", err)
	}
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("dial handoff: %w", err)
	}
	t := &transport{socket}
	secured := tls.Client(t, config)
	var conn net.Conn
	if err = secured.HandshakeContext(ctx); err == nil {
		conn, err = i.handoffConn(secured, t)
	}
	if err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("dial handoff: %w", err)
	}
	return conn, nil
}
