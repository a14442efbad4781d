package resp

import (
	"errors"
	"io"
	"os"
	"sync/atomic"
	"time"
)

// Reading while a command waits.
//
// A client that has gone must not take an element with a blocked command such as BLPOP. Asking the kernel whether the
// client has closed is not enough: the end of a connection arrives behind its input, and stays in the client's kernel, in a
// balancer or in a handoff's stream while the buffers on the way are full. So a second goroutine reads the connection during
// the wait. What must hold:
//
//   - The input goes into chunks of its own, because the waiting commands point into the Reader's buffer. Whatever reads
//     the connection afterwards gets the chunks first.
//   - The chunks count as client memory. Behind a blocked command they may grow to the limit on one command, as Redis' query
//     buffer does, and then the connection is closed.
//   - Behind a command that is merely delayed, for example by a failover, reading stops at delayedBytesMax. A bulk load is
//     then slowed down and not closed.

const (
	aheadChunkBytes = 16 << 10
	// delayedBytesMax is more than the buffers between a client and the server usually hold.
	delayedBytesMax = 8 << 20
)

// readAhead is the input that a connection has read during a wait. The reading goroutine owns chunks until stop returns.
type readAhead struct {
	chunks [][]byte
	held   atomic.Int64 // The memory of the chunks, in bytes.
	stop   func()       // Nil unless a goroutine is reading.
}

// watchForDisconnect closes the session as soon as the client closes its side, until end is called.
func (c *conn) watchForDisconnect() (end func()) {
	c.stopReadingAhead()
	return c.startReadingAhead(true)
}

// readAheadWhileDelayed lets the server's periodic check see whether the client has gone, until end is called. That spares a client
// that has closed its sending side and waits for the replies, if the delay is short.
func (c *conn) readAheadWhileDelayed() (end func()) {
	if c.ahead.stop != nil {
		return func() {}
	}
	return c.startReadingAhead(false)
}

func (c *conn) startReadingAhead(closeAtEnd bool) (end func()) {
	if c.fd != 0 {
		return func() {}
	}
	blocked, done := c.session.Blocked(), make(chan struct{})
	var stopping atomic.Bool
	go func() {
		defer close(done)
		if err := c.readAhead(blocked, &stopping); err != nil && (closeAtEnd || !errors.Is(err, io.EOF)) {
			c.session.Close()
		}
	}()
	c.ahead.stop = func() {
		stopping.Store(true)
		_ = c.raw.SetReadDeadline(time.Unix(1, 0))
		<-done
		_ = c.raw.SetReadDeadline(time.Time{})
		if c.server.draining.Load() || c.shrinkRequested.Load() { // Their wakeup must not get lost.
			c.wake()
		}
	}
	return c.stopReadingAhead
}

func (c *conn) stopReadingAhead() {
	if stop := c.ahead.stop; stop != nil {
		c.ahead.stop = nil
		stop()
	}
}

// readAhead reads until stopping is set. An error means that the input has ended, or that there is too much of it.
func (c *conn) readAhead(blocked bool, stopping *atomic.Bool) error {
	a := &c.ahead
	var first [1]byte // Most clients send nothing while they wait, and need no chunk.
	for !stopping.Load() {
		switch held := int(a.held.Load()); {
		case !blocked && held >= delayedBytesMax:
			return nil
		case blocked && held >= c.server.Limits.Reader.QueryBytes, c.mem.evicted.Load():
			return errEvicted
		}
		room, last := first[:], len(a.chunks)-1
		full := last < 0 || len(a.chunks[last]) == cap(a.chunks[last])
		if !full {
			room = a.chunks[last][len(a.chunks[last]):cap(a.chunks[last])]
		}
		n, err := c.nc.Read(room)
		c.barrier.setMayHaveSubscribe(false) // A PUBLISH doesn't wait for what is behind a waiting command.
		if !full {
			a.chunks[last] = a.chunks[last][:len(a.chunks[last])+n]
		} else if n > 0 {
			c.chargeReadAhead(aheadChunkBytes)
			c.server.enforceMemoryLimit()
			a.chunks = append(a.chunks, append(make([]byte, 0, aheadChunkBytes), first[0]))
		}
		if errors.Is(err, os.ErrDeadlineExceeded) { // stop or wake has interrupted the read.
			_ = c.raw.SetReadDeadline(time.Time{})
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) chargeReadAhead(bytes int64) {
	c.ahead.held.Add(bytes)
	c.server.readAhead.Add(bytes)
}

// takeReadAhead moves input that was read ahead to b, and returns its length.
func (c *conn) takeReadAhead(b []byte) (n int) {
	for a := &c.ahead; len(a.chunks) > 0 && n < len(b); {
		more := copy(b[n:], a.chunks[0])
		if n, a.chunks[0] = n+more, a.chunks[0][more:]; len(a.chunks[0]) == 0 {
			a.chunks[0], a.chunks = nil, a.chunks[1:]
			c.chargeReadAhead(-aheadChunkBytes)
		}
	}
	return n
}

// transferReadAhead gives the input that was read ahead to the conn that continues on the same socket.
func (c *conn) transferReadAhead(next *conn) {
	next.ahead.chunks, c.ahead.chunks = c.ahead.chunks, nil
	next.ahead.held.Store(c.ahead.held.Swap(0))
}
