package resp

import (
	"errors"
	"syscall"
	"time"

	"github.com/tidwall/redcon"
)

// keepPushOutput replaces keepOutput after a write of push messages alone. One message may have been copied to thousands of
// subscribers, which never count as idle while messages keep arriving.
const keepPushOutput = 4 << 10

// reply refers to an event loop's connection whose replies are ready in its session's output buffer.
type reply struct {
	conn       *conn
	rest       []redcon.Command // Commands that were read but not executed.
	n          int              // Number of commands that were executed, each with one reply.
	cold       bool
	onlyPushes bool // The buffer holds push messages, and no replies.
}

// ioBatch collects socket reads or writes for an aioBatcher. list[i] belongs to the connection of[i].
type ioBatch struct {
	list  [batchMax]socketIO
	of    [batchMax]reply
	n     int
	bytes int
	// ciphertext holds the encrypted replies of TLS connections. The buffers are reused from batch to batch.
	ciphertext [batchMax][]byte
}

func (s *ioBatch) add(r reply, b []byte) {
	s.list[s.n], s.of[s.n] = socketIO{fd: r.conn.fd, b: b}, r
	s.n, s.bytes = s.n+1, s.bytes+len(b)
}

// addReplies adds a write of the connection's buffered replies. If they can't be encrypted, it closes the connection.
func (s *ioBatch) addReplies(r reply) {
	c := r.conn
	defer c.recoverPanic()
	b := c.session.Out.Bytes()
	if c.tls != nil {
		var err error
		if b, err = c.encrypt(s.ciphertext[s.n][:0], b); err != nil {
			c.closeInLoop()
			return
		}
		s.ciphertext[s.n] = b
	}
	s.add(r, b)
}

func (s *ioBatch) full() bool { return s.n == batchMax || s.bytes >= batchBytes }

func (s *ioBatch) clear() {
	clear(s.list[:s.n])
	clear(s.of[:s.n])
	s.n, s.bytes = 0, 0
}

// harmless reports whether a connection is still usable after a read or write that returned err.
func harmless(err error) bool {
	return err == nil || errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EINTR)
}

// writeReplies writes the replies of the given connections. Short replies are written in batches, to save system calls.
func (l *loop) writeReplies(replies []reply, s *ioBatch, now time.Time) {
	for i, r := range replies {
		switch c := r.conn; {
		case !c.mayWriteRepliesOrClose():
		case len(r.rest) > 0 && !r.cold && c.session.RepliesMayWait():
			c.pending = r.rest
			l.requeue(c)
		case c.session.Out.Len() == 0:
			l.handleWriteResult(r, 0, nil, now)
		case c.stream == nil && c.session.Out.Len() <= rawSyscallBytes:
			s.addReplies(r)
		case c.tls != nil: // Encrypting large replies would delay the loop, so they are left to a goroutine.
			l.handleWriteResult(r, 0, nil, now)
		default:
			n, err := c.transferInLoop(syscall.SYS_WRITE, c.session.Out.Bytes())
			l.handleWriteResult(r, n, err, now)
		}
		if !s.full() && i < len(replies)-1 {
			continue
		}
		l.writes.transfer(l.server.Machine, syscall.SYS_WRITE, s.list[:s.n])
		for k, t := range s.list[:s.n] {
			if c := s.of[k].conn; c.tls != nil { // The transport keeps what the socket has refused.
				c.tls.rest, t.n = append(c.tls.rest, t.b[max(t.n, 0):]...), c.session.Out.Len()
			}
			l.handleWriteResult(s.of[k], t.n, t.err, now)
		}
		s.clear()
	}
	for _, r := range replies { // The first call sends the replies of all streams from the same node.
		if stream := r.conn.stream; stream != nil {
			stream.Flush()
		}
	}
}

// mayWriteRepliesOrClose reports whether the connection's replies should be written. If not, it closes the connection.
func (c *conn) mayWriteRepliesOrClose() bool {
	defer c.recoverPanic()
	closing, drop := c.session.Closing()
	if drop || !closing && c.reportMemory() != nil {
		c.closeInLoop()
		return false
	}
	return true
}

// handleWriteResult handles the result of writing a connection's replies. n is the number of bytes that the socket accepted. If
// the remaining work may block, the connection moves from the event loop to its own goroutine.
func (l *loop) handleWriteResult(r reply, n int, err error, now time.Time) {
	c := r.conn
	defer c.recoverPanic()
	if !harmless(err) {
		c.closeInLoop()
		return
	}
	c.session.Touch(now)
	out, n := c.session.Out, max(n, 0)
	if closing, _ := c.session.Closing(); n < out.Len() || c.tls.hasUnsent() || closing || c.recordDiskWait(r.cold) {
		out.DiscardSent(n)
		c.moveToGoroutine(r.rest)
		return
	}
	c.busy.Store(len(r.rest) > 0)
	keep := keepOutput
	if r.onlyPushes {
		keep = keepPushOutput
	}
	if out.Reset(keep) {
		// Memory use has only shrunk. If the connection was evicted, the goroutine that evicted it also closes it.
		_ = c.reportMemory()
	}
	if p := c.session.PushQueue(); p != nil {
		p.ResumeDelivery()
	}
	if len(r.rest) > 0 {
		c.pending = r.rest
		l.requeue(c)
		return
	}
	c.shrinkIfScarce()
	l.releaseConn(c)
}

// recordDiskWait records whether a batch has waited for the disk, and reports whether enough recent batches have that the
// connection should get its own goroutine. A single slow batch may just have been preempted.
func (c *conn) recordDiskWait(cold bool) (leave bool) {
	const perBatch, limit = 8, 3 * 8 // Three cold batches in a row, or more than one in nine for longer.
	if !cold {
		c.coldScore = max(c.coldScore-1, 0)
		return false
	}
	if c.coldScore += perBatch; c.coldScore < limit {
		return false
	}
	c.coldScore = 0
	c.loopPipelines = 0 // The next commands are likely to wait for the disk too.
	c.parkBackoff = parkAfter
	return true
}
