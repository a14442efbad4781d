package resp

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/tlsfiles"
)

const (
	// handshakeBytes is what a peer may send before its handshake is done, and handshakeChainBytes if its
	// certificates are part of it.
	handshakeBytes      = 16 << 10
	handshakeChainBytes = 64 << 10
	// recordBytes is the most that one record of TLS holds.
	recordBytes = 16 << 10
)

var errHandshakeBytes = errors.New("the handshake is too long")

// tlsTransport is what TLS reads from and writes to. It bounds what is read from a peer before its handshake is done, and lets who sends
// replies have TLS write without waiting for the peer.
type tlsTransport struct {
	net.Conn
	left int // bytes; below 0: any number

	mu          sync.Mutex // of whoever writes: TLS answers some of what it reads
	nonblocking bool       // nobody waits, and rest is what was not written
	rest        []byte
	writer      nonblockingWriter

	in socketReader
}

// Write writes b behind what is left.
func (m *tlsTransport) Write(b []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.nonblocking {
		if err := m.finishLocked(); err != nil {
			return 0, err
		}
		return m.Conn.Write(b)
	}
	n := 0
	if len(m.rest) == 0 {
		var err error
		if n, err = m.writer.offer(b); err != nil {
			return n, err
		}
	}
	m.rest = append(m.rest, b[n:]...)
	return len(b), nil
}

// offer has nc, which is TLS over m, write as much of b as the peer takes at once, and little more, which is left.
func (m *tlsTransport) offer(nc net.Conn, b []byte) (n int, err error) {
	m.setNonblocking(true)
	defer m.setNonblocking(false)
	for n < len(b) && len(m.rest) == 0 {
		end := min(len(b), n+recordBytes)
		if _, err := nc.Write(b[n:end]); err != nil {
			return n, err
		}
		n = end
	}
	return n, nil
}

func (m *tlsTransport) setNonblocking(v bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.nonblocking = v
}

// finish writes what is left. Without TLS nothing ever is.
func (m *tlsTransport) finish() error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.finishLocked()
}

func (m *tlsTransport) finishLocked() error {
	if len(m.rest) == 0 {
		return nil
	}
	_, err := m.Conn.Write(m.rest)
	m.rest = nil
	return err
}

func (m *tlsTransport) Read(b []byte) (int, error) {
	if m.left < 0 && m.in.raw != nil {
		return m.in.Read(b)
	}
	if m.left < 0 {
		return m.Conn.Read(b)
	}
	if m.left == 0 {
		return 0, errHandshakeBytes
	}
	n, err := m.Conn.Read(b[:min(len(b), m.left)])
	m.left -= n
	return n, err
}

// useTLS makes c one that speaks TLS.
func (c *conn) useTLS(certificates *tlsfiles.Certificates) {
	config := certificates.Current()
	c.tls = &tlsTransport{Conn: c.raw, left: handshakeBytes}
	c.tls.writer.init(c.raw)
	c.tls.in.init(c.raw, &c.barrier)
	if config.ClientAuth != tls.NoClientCert {
		c.tls.left = handshakeChainBytes
	}
	c.nc = tls.Server(c.tls, config)
}

// handshake opens a TLS connection, in the time that a peer has to authenticate.
func (c *conn) handshake() error {
	t, ok := c.nc.(*tls.Conn)
	if !ok {
		return nil
	}
	if err := c.raw.SetDeadline(time.Now().Add(c.server.Limits.AuthTimeout)); err != nil {
		return err
	}
	if c.server.draining.Load() { // its deadline was overwritten
		return errors.New("the server is stopping")
	}
	if err := t.Handshake(); err != nil {
		return err
	}
	c.tls.left = -1
	return c.raw.SetDeadline(time.Time{}) // the caller looks whether the server is draining
}
