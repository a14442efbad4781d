package resp

import (
	"errors"
	"io"
	"os"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
)

// closeWithError handles an error that ends the connection. After a protocol error or an eviction, it sends the client an error
// reply.
func (c *conn) closeWithError(err error) {
	c.server.Executor.BeginClose(c.session)
	var p ProtocolError
	switch {
	case errors.As(err, &p):
		c.logRefusedHeader(err)
		if !c.session.RepliesSuppressed() {
			c.session.Out.Error(p.Error())
		}
		c.reader.freeBuffers()
		if c.flush() == nil {
			c.hangUpMidCommand(0)
		}
	case errors.Is(err, errEvicted):
		if !c.session.RepliesSuppressed() && !c.session.AwaitsShards() {
			c.session.Out.Error(errMemory)
		}
		rest := c.reader.freeBuffers()
		if _, err := c.writeOrQueueReplies(); err == nil {
			c.busy.Store(false)
			c.freeIfEvicted()
			c.hangUpMidCommand(rest)
		}
	case errors.Is(err, io.EOF): // The client may have closed only its sending side and still be reading, as with piped input.
		c.finishSending()
	case errors.Is(err, ErrCrossProtocol):
		if suppressed, ok := c.server.crossProtocolLog.allow(time.Now()); ok {
			c.server.Log.Warn("connection closed: a possible cross-protocol attack", "remote_addr", c.session.Peer.Remote, "suppressed", suppressed)
		}
	}
}

// A closing connection discards up to hangUpBytes of input, for up to hangUpWait. After a command was rejected before
// it had fully arrived, input is discarded for up to discardMax, or until the client pauses for discardWait.
const (
	hangUpWait  = 100 * time.Millisecond
	hangUpBytes = 256 << 10
	discardWait = 5 * time.Second
	discardMax  = time.Minute
)

// hangUp waits until all replies are sent, closes the sending side, and discards a little input. Closing a socket with
// unread input would send a TCP reset, which can destroy the last reply.
func (c *conn) hangUp() {
	if c.finishSending() {
		c.closeWriteAndDrain(hangUpBytes, hangUpWait)
	}
}

// hangUpMidCommand closes the connection gracefully after a command was rejected before it had fully arrived. It
// discards the remaining input, because most clients read no reply until they have sent the whole command, and would
// see a broken pipe instead of the error. For an unauthenticated client it discards only the current argument, of which
// about rest bytes remain.
func (c *conn) hangUpMidCommand(rest int) {
	switch {
	case !c.finishSending():
	case c.trusted || c.session.Authenticated():
		c.closeWriteAndDrainUntilIdle()
	case rest > 0:
		c.closeWriteAndDrain(int64(rest)+hangUpBytes, discardWait)
	default:
		c.closeWriteAndDrain(hangUpBytes, hangUpWait)
	}
}

// closeWriteAndDrainUntilIdle closes the sending side, and discards input until the client closes or pauses, discardMax has passed, or
// the server stops.
func (c *conn) closeWriteAndDrainUntilIdle() {
	half, ok := c.nc.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	for end := time.Now().Add(discardMax); time.Now().Before(end) && !c.server.draining.Load(); {
		idle := time.Now().Add(discardWait)
		_ = c.nc.SetReadDeadline(idle)
		n, err := io.CopyN(io.Discard, c.nc, readStep)
		woken := time.Now().Before(idle) // An early timeout comes from wake, not from a pause of the client.
		if err != nil && (!errors.Is(err, os.ErrDeadlineExceeded) || n == 0 && !woken) {
			return
		}
		c.server.Yield()
	}
}

func (c *conn) closeWriteAndDrain(left int64, wait time.Duration) {
	half, ok := c.nc.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	for end := time.Now().Add(wait); left > 0 && time.Now().Before(end); {
		_ = c.nc.SetReadDeadline(end)
		n, err := io.CopyN(io.Discard, c.nc, left)
		if left -= n; !errors.Is(err, os.ErrDeadlineExceeded) { // If wake has overwritten the deadline, the loop sets it again.
			return
		}
	}
}

// trySendError writes a last error reply to an evicted connection without blocking. It does nothing with TLS, on a proxy, or if a
// command is executing or other replies are unsent. It may be called from any goroutine.
func (c *conn) trySendError(text string) {
	if c.busy.Load() || c.session.AwaitsShards() || !c.out.writeMu.TryLock() {
		return
	}
	defer c.out.writeMu.Unlock()
	switch reply := []byte("-" + text + "\r\n"); {
	case c.out.hasQueued() || c.tls != nil || c.link.Load() != nil:
	case c.stream != nil:
		_, _ = c.stream.TryWrite(reply)
	default:
		c.withFD(func(fd int) { _, _ = c.server.sockets.Write(fd, reply) })
	}
}

// stuckReason returns the reason why the connection's unsent replies will never be delivered, or "" if they still may be,
// however slowly.
func (c *conn) stuckReason(now time.Time) string {
	d := c.server.Limits.WriteTimeout
	long := func(since int64) bool { return since != 0 && now.Sub(time.UnixMilli(since)) > d }
	switch {
	case long(c.out.writingSince.Load()) && c.peerUnresponsive(d):
		return "the client's host no longer responds"
	case long(c.out.fullSince.Load()) && (c.busy.Load() || c.hasUnreadInput()): // Client and server are each waiting for the other to read.
		return "the client keeps sending commands at its output limit, and reads no replies"
	}
	return ""
}

// timeoutReason returns the reason why the server's periodic check must close the connection, or "" if it may stay open.
func (c *conn) timeoutReason(view *tenant.View, now time.Time) string {
	limits := &c.server.Limits
	if c.link.Load() != nil { // The serving node applies the other timeouts, but a blocked write would hide its close.
		if since := c.out.writingSince.Load(); since != 0 && now.Sub(time.UnixMilli(since)) > limits.WriteTimeout {
			return "the proxied client did not read its replies within the write timeout"
		}
		return ""
	}
	if c.session.Waiting() && c.peerClosed() {
		return "the peer is gone"
	}
	if view != nil && !c.session.CredentialsValid(view, now.UnixMilli()) {
		return "its token or namespace is gone, or its rules no longer allow it to listen"
	}
	// The timeout applies to busy connections too. Replies to a failed AUTH are delayed, so a client that guesses
	// tokens is nearly always busy.
	since, anonymous := c.session.AnonymousSince()
	if anonymous && !c.trusted && !c.session.UsesSentinel() && view != nil && now.Sub(since) > limits.AuthTimeout {
		return "the client did not authenticate in time"
	}
	if c.server.Executor.CloseIfSlowSubscriber(c.session, now) {
		return "the client reads its pub/sub messages or MONITOR output too slowly"
	}
	if c.session.Subscribed() || c.routed { // Subscribers are exempt from the idle timeout, and a routed session ends with its client.
		return ""
	}
	if idle := time.Duration(c.server.Executor.ConnLimits().IdleNanos.Load()); !c.busy.Load() && idle > 0 && now.Sub(c.session.LastActive()) > idle {
		return "idle"
	}
	return ""
}
