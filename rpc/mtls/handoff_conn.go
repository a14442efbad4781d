package mtls

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/atolldb/atoll/internal/network/nonblock"
)

// HandoffConn is a TLS connection between two data nodes that carries the sessions that one hands off to the other.
type HandoffConn struct {
	net.Conn
	Peer   Peer
	tls    *tls.Conn
	socket *nonblock.Conn
}

// StopBlocking makes all later writes return at once. What the socket doesn't accept is kept until the next Flush.
func (c *HandoffConn) StopBlocking() { c.socket.StopBlocking() }

// HasUnsent reports whether Flush has anything to write.
func (c *HandoffConn) HasUnsent() bool { return c.socket.HasUnsent() }

// Flush waits until the socket has accepted all written bytes.
func (c *HandoffConn) Flush() error { return c.socket.Flush() }

// CloseWrite tells the peer that nothing more is sent.
func (c *HandoffConn) CloseWrite() error { return c.tls.CloseWrite() }

// Close closes the socket first, because TLS would wait to send its closing alert.
func (c *HandoffConn) Close() error {
	err := c.tls.NetConn().Close()
	_ = c.Conn.Close()
	return err
}

// checkHandoffConn checks that the peer of a finished handshake is a data node, and that it speaks the handoff protocol.
func (i *Identity) checkHandoffConn(conn *tls.Conn) (net.Conn, error) {
	s := conn.ConnectionState()
	p, err := i.verifyPeer(s.PeerCertificates)
	switch {
	case err != nil:
		return nil, err
	case !p.Has(Data):
		return nil, fmt.Errorf("%w: node %q is not a data node, so client sessions can't be handed off to it or from it", ErrForeign, p.NodeID)
	case s.NegotiatedProtocol != protoHandoff:
		return nil, errors.New("the peer didn't negotiate the handoff protocol")
	}
	i.conns.recordCertificate(p, i.now())
	return &HandoffConn{Conn: i.track(conn, p), Peer: p, tls: conn, socket: conn.NetConn().(*nonblock.Conn)}, nil
}

// DialHandoff connects to the handoff part of a data node's cluster port. The result is a *HandoffConn.
func (i *Identity) DialHandoff(ctx context.Context, addr string) (net.Conn, error) {
	config, err := i.clientConfig(ctx, protoHandoff, nil)
	if err != nil {
		return nil, fmt.Errorf("dial handoff: %w", err)
	}
	socket, err := i.machine.Dial(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("dial handoff: %w", err)
	}
	secured := tls.Client(nonblock.Wrap(i.machine.Sockets(), socket), config)
	var conn net.Conn
	if err = secured.HandshakeContext(ctx); err == nil {
		conn, err = i.checkHandoffConn(secured)
	}
	if err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("dial handoff: %w", err)
	}
	return conn, nil
}
