package mtls

import (
	"crypto/sha256"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

var errExpired = errors.New("the peer's certificate has expired")

// CutWait is how long a connection may stay open after this node stops trusting the CA that signed the peer's
// certificate. Running calls can finish in that time, while new calls use a new connection.
const CutWait = 2 * time.Second

// certConn is a connection that is closed when its peer's certificate expires or that certificate's CA is replaced. TLS
// checks certificates only in the handshake, and connections last for months. The peers then reconnect with renewed
// certificates. Expiry is detected in Read, which keepalives and heartbeats trigger regularly.
//
// Connections between data nodes carry clients' sessions, which don't survive a reconnect. So such a connection continues
// under the peer's renewed certificate, if the peer has presented that in the handshake of another handoff connection. This
// gives the peer no new access: it has proved that it holds the same key, so it could connect again with that certificate.
type certConn struct {
	net.Conn
	peer  atomic.Pointer[Peer] // Only changed with conns.mu held. The name and the key never change.
	now   func() time.Time
	conns *conns
}

// PeerNodeID returns the node id in the peer's certificate.
func (c *certConn) PeerNodeID() string { return c.peer.Load().NodeID }

// Read implements net.Conn.
func (c *certConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err == nil && !c.renewIfExpired() {
		return 0, errors.Join(errExpired, c.Close())
	}
	return n, err
}

// renewIfExpired switches from an expired certificate to the peer's latest one, and reports whether the connection has a valid one.
func (c *certConn) renewIfExpired() (valid bool) {
	now := c.now()
	if !now.After(c.peer.Load().NotAfter) {
		return true
	}
	c.conns.mu.Lock()
	defer c.conns.mu.Unlock()
	c.adoptLatestCertificate()
	return !now.After(c.peer.Load().NotAfter)
}

// adoptLatestCertificate switches to the latest certificate that the peer has presented for the same key, name and roles.
// conns.mu must be held.
func (c *certConn) adoptLatestCertificate() {
	current := c.peer.Load()
	latest, found := c.conns.latest[current.KeySHA256]
	if found && latest.Name.equal(current.Name) {
		c.peer.Store(&latest)
	}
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
	// latest holds the latest certificate that each data node has presented on a handoff connection, by the SHA-256 of its key.
	latest map[[sha256.Size]byte]Peer
}

// track wraps a connection in a certConn and tracks it, so that it is closed when the peer's certificate becomes
// invalid.
func (i *Identity) track(conn net.Conn, p Peer) net.Conn {
	c := &certConn{Conn: conn, now: i.now, conns: &i.conns}
	c.peer.Store(&p)
	i.conns.mu.Lock()
	defer i.conns.mu.Unlock()
	i.conns.open[c] = struct{}{}
	return c
}

// IsConnectedTo reports whether this process has an open connection to or from a node.
func (i *Identity) IsConnectedTo(nodeID string) bool {
	i.conns.mu.Lock()
	defer i.conns.mu.Unlock()
	for conn := range i.conns.open {
		if conn.PeerNodeID() == nodeID {
			return true
		}
	}
	return false
}

// recordCertificate remembers a verified certificate, unless the peer has presented a later one of the same CA.
func (c *conns) recordCertificate(p Peer, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.latest, func(_ [sha256.Size]byte, known Peer) bool { return now.After(known.NotAfter) })
	known := c.latest[p.KeySHA256]
	if p.Authority != known.Authority || p.NotAfter.After(known.NotAfter) {
		c.latest[p.KeySHA256] = p
	}
}

// closeDistrusted closes the connections that depend on a CA in gone, unless they can switch to the peer's latest certificate.
// An endorsed CA depends on its endorser until it is trusted itself, because an attacker with the old key could endorse any CA.
func (c *conns) closeDistrusted(gone, trusted [][sha256.Size]byte) {
	isDistrusted := func(p Peer) bool {
		if slices.Contains(trusted, p.Authority) {
			return false
		}
		return slices.Contains(gone, p.Authority) || slices.Contains(gone, p.endorser)
	}
	c.mu.Lock()
	maps.DeleteFunc(c.latest, func(_ [sha256.Size]byte, known Peer) bool { return isDistrusted(known) })
	for conn := range c.open {
		if isDistrusted(*conn.peer.Load()) {
			conn.adoptLatestCertificate()
		}
	}
	c.mu.Unlock()
	c.closePeers(isDistrusted)
}

// closePeers closes the connections to the peers for which match returns true.
func (c *conns) closePeers(match func(Peer) bool) {
	var gone []*certConn
	c.mu.Lock()
	for conn := range c.open {
		if match(*conn.peer.Load()) {
			gone = append(gone, conn)
		}
	}
	c.mu.Unlock()
	for _, conn := range gone {
		_ = conn.Close() // The connection's user gets an error from its next read or write.
	}
}
