package mtls

import (
	"crypto/sha256"
	"errors"
	"net"
	"slices"
	"sync"
	"time"
)

var errExpired = errors.New("the peer's certificate has expired")

// CutWait is how long a connection may stay open after this node stops trusting the CA that signed the peer's
// certificate. Running calls can finish in that time, while new calls use a new connection.
const CutWait = 2 * time.Second

// certConn is a connection that is closed when its peer's certificate expires or that certificate's CA is replaced. TLS
// checks certificates only in the handshake, and connections last for months. The peers then reconnect with renewed
// certificates. Expiry is detected in Read, which keepalives and heartbeats trigger regularly.
type certConn struct {
	net.Conn
	peer  Peer
	now   func() time.Time
	conns *conns
}

// PeerNodeID returns the node id in the peer's certificate.
func (c *certConn) PeerNodeID() string { return c.peer.NodeID }

// Read implements net.Conn.
func (c *certConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err == nil && c.now().After(c.peer.NotAfter) {
		return 0, errors.Join(errExpired, c.Close())
	}
	return n, err
}

// Close implements net.Conn.
func (c *certConn) Close() error {
	c.conns.mu.Lock()
	delete(c.conns.open, c)
	c.conns.mu.Unlock()
	return c.Conn.Close()
}

// conns tracks this process's open connections to peers that presented a certificate.
type conns struct {
	mu   sync.Mutex
	open map[*certConn]struct{}
}

// track wraps a connection in a certConn and tracks it, so that it is closed when the peer's certificate becomes
// invalid.
func (i *Identity) track(conn net.Conn, p Peer) net.Conn {
	c := &certConn{conn, p, i.now, &i.conns}
	i.conns.mu.Lock()
	defer i.conns.mu.Unlock()
	if i.conns.open == nil {
		i.conns.open = map[*certConn]struct{}{}
	}
	i.conns.open[c] = struct{}{}
	return c
}

// closeSignedBy closes the connections whose peer certificate was signed by one of the given CAs.
func (c *conns) closeSignedBy(authorities [][sha256.Size]byte) {
	c.closePeers(func(p Peer) bool { return slices.Contains(authorities, p.Authority) })
}

// closePeers closes the connections to the peers for which match returns true.
func (c *conns) closePeers(match func(Peer) bool) {
	var gone []*certConn
	c.mu.Lock()
	for conn := range c.open {
		if match(conn.peer) {
			gone = append(gone, conn)
		}
	}
	c.mu.Unlock()
	for _, conn := range gone {
		_ = conn.Close() // The connection's user gets an error from its next read or write.
	}
}
