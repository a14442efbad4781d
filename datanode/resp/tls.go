package resp

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/network/nonblock"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

const (
	// handshakeBytes limits what a client may send during the TLS handshake. handshakeChainBytes is the limit if client
	// certificates are requested.
	handshakeBytes      = 16 << 10
	handshakeChainBytes = 64 << 10
	// recordBytes is the largest payload of a TLS record.
	recordBytes = 16 << 10
)

var errHandshakeBytes = errors.New("the TLS handshake exceeds its size limit")

// tlsTransport sits between crypto/tls and the socket. It limits how much is read during the handshake. It also adds
// non-blocking writes, which crypto/tls lacks, by buffering the ciphertext that the socket doesn't accept.
//
// While the connection is parked, the transport doesn't use the socket at all. The event loop transfers the ciphertext, in
// batches with other connections' bytes: Read takes it from unread, and Write appends it to rest.
type tlsTransport struct {
	net.Conn
	left int // Bytes that may still be read, or negative after the handshake.

	mu          sync.Mutex // Guards writes. crypto/tls also writes from within Read.
	nonblocking bool       // Write must not block, and appends what the socket refuses to rest.
	rest        []byte
	writer      nonblock.Writer

	in socketReader

	parked bool
	ended  bool               // An event loop has read a close_notify or a damaged record, which the Reader has not seen yet.
	unread []byte             // Ciphertext that an event loop has read, and crypto/tls hasn't. It is a part of input.
	input  *[recordBytes]byte // From ciphertextBuffers. It is nil between reads.
}

// ciphertextBuffers pools the buffers into which event loops read ciphertext, so that an idle connection has none.
var ciphertextBuffers = sync.Pool{New: func() any { return new([recordBytes]byte) }}

// attach points the transport at a socket, which a goroutine serves.
func (t *tlsTransport) attach(sockets machine.Sockets, socket net.Conn, barrier *barrierMember) {
	t.Conn, t.parked = socket, false
	t.writer.Init(sockets, socket)
	t.in.init(sockets, socket, barrier)
}

// setUnread replaces the unread ciphertext, and frees the buffer if there is none.
func (t *tlsTransport) setUnread(b []byte) {
	if t.unread = b; len(b) == 0 {
		ciphertextBuffers.Put(t.input)
		t.unread, t.input = nil, nil
	}
}

// hasUnsent reports whether ciphertext is buffered for writing. t is nil for a connection without TLS.
func (t *tlsTransport) hasUnsent() bool {
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.rest) > 0
}

// Write writes b after any buffered ciphertext.
func (t *tlsTransport) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.nonblocking && !t.parked {
		if err := t.flushLocked(); err != nil {
			return 0, err
		}
		return t.Conn.Write(b)
	}
	n := 0
	if len(t.rest) == 0 && !t.parked {
		var err error
		if n, err = t.writer.TryWrite(b); err != nil {
			return n, err
		}
	}
	t.rest = append(t.rest, b[n:]...)
	return len(b), nil
}

// tryWrite writes b to nc, the TLS connection over t, without blocking. It stops after the first record that the socket
// doesn't fully accept, and buffers the rest of that record. n counts plaintext bytes.
func (t *tlsTransport) tryWrite(nc net.Conn, b []byte) (n int, err error) {
	t.setNonblocking(true)
	defer t.setNonblocking(false)
	for n < len(b) && len(t.rest) == 0 {
		end := min(len(b), n+recordBytes)
		if _, err := nc.Write(b[n:end]); err != nil {
			return n, err
		}
		n = end
	}
	return n, nil
}

func (t *tlsTransport) setNonblocking(v bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.nonblocking = v
}

// flush writes the buffered ciphertext, blocking if necessary. t is nil for a connection without TLS.
func (t *tlsTransport) flush() error {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.flushLocked()
}

func (t *tlsTransport) flushLocked() error {
	if len(t.rest) == 0 {
		return nil
	}
	_, err := t.Conn.Write(t.rest)
	t.rest = nil
	return err
}

func (t *tlsTransport) Read(b []byte) (int, error) {
	switch {
	case len(t.unread) > 0:
		n := copy(b, t.unread)
		t.setUnread(t.unread[n:])
		return n, nil
	case t.parked:
		return 0, syscall.EAGAIN // This is a temporary net.Error, after which crypto/tls can continue.
	case t.left < 0 && t.in.raw != nil:
		return t.in.Read(b)
	case t.left < 0:
		return t.Conn.Read(b)
	case t.left == 0:
		return 0, errHandshakeBytes
	}
	n, err := t.Conn.Read(b[:min(len(b), t.left)])
	t.left -= n
	return n, err
}

// useTLS makes c a TLS connection.
func (c *conn) useTLS(certificates *tlsfiles.Certificates) {
	config := certificates.Current()
	c.tls = &tlsTransport{left: handshakeBytes}
	if config.ClientAuth != tls.NoClientCert {
		c.tls.left = handshakeChainBytes
	}
	c.tls.attach(c.server.sockets, c.raw, &c.barrier)
	c.nc = tls.Server(c.tls, config)
}

// handshake performs the TLS handshake within AuthTimeout. It does nothing for a connection without TLS.
func (c *conn) handshake() error {
	t, ok := c.nc.(*tls.Conn)
	if !ok {
		return nil
	}
	if err := c.raw.SetDeadline(time.Now().Add(c.server.Limits.AuthTimeout)); err != nil {
		return err
	}
	if c.server.draining.Load() { // The deadline above may have overwritten the one that drain set.
		return errors.New("the server is stopping")
	}
	if err := t.Handshake(); err != nil {
		return err
	}
	c.tls.left = -1
	// This may cancel the wakeup for a server shutdown, so the caller checks Server.draining.
	return c.raw.SetDeadline(time.Time{})
}
