package machinetest

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// conn is a simulated net.TCPConn. It is deliberately not a syscall.Conn, because libraries would pass its descriptor to the real kernel.
type conn struct {
	mu            *sync.Mutex // Network.mu
	table         *descriptorTable
	socket        *socket
	fd            int
	references    int // One until Close, and one for each running callback of rawConn. The descriptor stays open for them.
	closed        bool
	writing       bool // A Write is in progress, whose bytes must stay together.
	input, output direction
}

// direction is the reading or the writing side of a conn.
type direction struct {
	*readiness
	deadline time.Time
	timer    *time.Timer // It is set only by a call that blocks.
}

func (t *descriptorTable) newConn(s *socket) *conn {
	return &conn{
		mu: &t.network.mu, table: t, socket: s, fd: t.open(s), references: 1,
		input: direction{readiness: &s.input}, output: direction{readiness: &s.output},
	}
}

func (c *conn) isClosed() bool { return c.closed || c.table.ended }

// check returns the error that ends the calls of one direction, if there is one.
func (c *conn) check(d *direction) error {
	if c.isClosed() {
		return net.ErrClosed
	}
	if !d.deadline.IsZero() && time.Until(d.deadline) <= 0 {
		return os.ErrDeadlineExceeded
	}
	return nil
}

// sleep blocks until the direction changes, or its deadline passes.
func (c *conn) sleep(d *direction) {
	switch {
	case d.deadline.IsZero():
	case d.timer == nil:
		d.timer = c.table.network.after(time.Until(d.deadline), d.cond.Broadcast)
	default:
		d.timer.Reset(time.Until(d.deadline))
	}
	d.cond.Wait()
}

func (c *conn) await(d *direction, ready func() bool) error {
	c.table.await(func() bool { return ready() || c.check(d) != nil }, func() { c.sleep(d) })
	return c.check(d)
}

func (c *conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.await(&c.input, c.socket.readable); err != nil {
		return 0, c.opError("read", err)
	}
	n, err := c.socket.read(b)
	if err != nil {
		return 0, c.opError("read", os.NewSyscallError("read", err))
	}
	if n == 0 {
		return 0, io.EOF
	}
	return n, nil
}

func (c *conn) Write(b []byte) (written int, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.writing {
		c.output.cond.Wait()
	}
	c.writing = true
	defer func() {
		c.writing = false
		c.output.cond.Broadcast()
	}()
	for written < len(b) {
		if err := c.await(&c.output, c.socket.writable); err != nil {
			return written, c.opError("write", err)
		}
		n, err := c.socket.write(b[written:])
		if err != nil {
			return written, c.opError("write", os.NewSyscallError("write", err))
		}
		written += n
	}
	return written, nil
}

// CloseWrite shuts down the sending side.
func (c *conn) CloseWrite() error {
	c.table.lock()
	defer c.table.unlock()
	if c.isClosed() {
		return c.opError("close", net.ErrClosed)
	}
	c.socket.endOutput(finSegment)
	return nil
}

func (c *conn) Close() error {
	c.table.lock()
	defer c.table.unlock()
	if c.isClosed() {
		return c.opError("close", net.ErrClosed)
	}
	c.closed = true
	c.input.cond.Broadcast()
	c.output.cond.Broadcast()
	c.dropReference()
	return nil
}

func (c *conn) dropReference() {
	c.references--
	if c.references == 0 {
		c.table.release(c.fd)
	}
}

func (c *conn) LocalAddr() net.Addr { return c.socket.addr }

func (c *conn) RemoteAddr() net.Addr { return c.socket.peer.addr }

func (c *conn) SetDeadline(t time.Time) error { return c.setDeadline(t, &c.input, &c.output) }

func (c *conn) SetReadDeadline(t time.Time) error { return c.setDeadline(t, &c.input) }

func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(t, &c.output) }

func (c *conn) setDeadline(t time.Time, directions ...*direction) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed() {
		return c.opError("set", net.ErrClosed)
	}
	for _, d := range directions {
		d.deadline = t
		d.cond.Broadcast()
	}
	return nil
}

// rawConn implements syscall.RawConn. Its callbacks wait for the processor when they use the descriptor.
type rawConn struct {
	conn *conn
}

func (r rawConn) Control(f func(fd uintptr)) error {
	return r.retry("raw-control", &direction{readiness: &r.conn.socket.input}, func(fd uintptr) bool {
		f(fd)
		return true
	})
}

func (r rawConn) Read(f func(fd uintptr) bool) error { return r.retry("raw-read", &r.conn.input, f) }

func (r rawConn) Write(f func(fd uintptr) bool) error { return r.retry("raw-write", &r.conn.output, f) }

// retry calls f until it returns true. Like Go's poller, it waits for an edge between the calls.
func (r rawConn) retry(op string, d *direction, f func(fd uintptr) bool) error {
	c := r.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	for seen := -1; ; {
		if err := c.check(d); err != nil {
			return c.opError(op, err)
		}
		if seen == d.edges {
			c.sleep(d)
			continue
		}
		seen = d.edges
		if r.callUnlocked(f) {
			return nil
		}
	}
}

func (r rawConn) callUnlocked(f func(fd uintptr) bool) bool {
	c := r.conn
	c.references++
	defer c.dropReference()
	c.mu.Unlock()
	defer c.mu.Lock()
	return f(uintptr(c.fd))
}
