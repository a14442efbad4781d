package nonblock

import (
	"net"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/internal/host/machine"
)

// Conn goes between crypto/tls and a socket. crypto/tls can't continue a record after a partial write, so a write must never
// be partial. After StopBlocking, Conn therefore accepts every write, and keeps what the socket refuses until the next Flush.
// Its user bounds that memory by writing only while HasUnsent is false, or by flushing after each write.
//
// Conn is safe for concurrent use.
type Conn struct {
	net.Conn
	stopped atomic.Bool // StopBlocking has been called.
	flushMu sync.Mutex  // Held while Flush waits for the socket.

	mu       sync.Mutex // Guards the fields below. It is never held during a wait.
	writer   Writer
	unsent   []byte
	flushing bool // Flush has taken bytes from unsent, and has not written all of them yet.
}

// Wrap returns a Conn that behaves like nc until StopBlocking is called. If nc wraps a socket, it must have the method NetConn,
// as a tls.Conn has, and pass writes on unchanged.
func Wrap(sockets machine.Sockets, nc net.Conn) *Conn {
	c := &Conn{Conn: nc}
	if wrapper, ok := nc.(interface{ NetConn() net.Conn }); ok {
		nc = wrapper.NetConn()
	}
	c.writer.Init(sockets, nc)
	return c
}

// StopBlocking makes all later writes return at once. No write may be in progress.
func (c *Conn) StopBlocking() { c.stopped.Store(true) }

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	if !c.stopped.Load() {
		return c.Conn.Write(b)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	written := 0
	if !c.hasUnsentLocked() {
		n, err := c.writer.TryWrite(b)
		if err != nil {
			return n, err
		}
		written = n
	}
	c.unsent = append(c.unsent, b[written:]...)
	return len(b), nil
}

// HasUnsent reports whether the socket has not accepted all written bytes yet.
func (c *Conn) HasUnsent() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hasUnsentLocked()
}

func (c *Conn) hasUnsentLocked() bool { return c.flushing || len(c.unsent) > 0 }

// Flush waits until the socket has accepted all written bytes. After an error the connection must be closed.
func (c *Conn) Flush() error {
	c.flushMu.Lock()
	defer c.flushMu.Unlock()
	for {
		unsent := c.takeUnsent()
		if len(unsent) == 0 {
			return nil
		}
		if _, err := c.Conn.Write(unsent); err != nil {
			return err
		}
	}
}

func (c *Conn) takeUnsent() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	unsent := c.unsent
	c.unsent = nil
	c.flushing = len(unsent) > 0
	return unsent
}
