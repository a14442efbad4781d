package resp

import (
	"bufio"
	"errors"
	"io"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/internal/network/nonblock"
)

// The proxy's end of a handoff.
//
// When the executor finds that a session belongs on another node, the connection becomes a proxy: its goroutine copies
// the client's bytes to the owner's node, and a second goroutine copies the replies back. The owner's node serves that
// stream like a client's connection (handoff_receive.go). What must hold:
//
//   - The client gets this node's replies before the other node's. Input is copied in the meantime, because a client
//     may not read before it has sent its whole pipeline.
//   - The two directions never wait for each other, and each holds one buffer. So the other node's limits on unsent
//     replies apply as they do to its own clients.
//   - The end of the client's input is passed on at once. The other node then answers what it has, or ends a blocked
//     command.
//   - If the other node returns the session, the proxy stops copying input and ends the stream. The input that comes
//     back precedes what is still in the client's socket, so every byte is executed once, and in order.
//
// Without TLS, the two goroutines sleep most of the time, and a proxyLoop copies whatever needs no waiting.

const (
	// proxyBytes is the size of each of a proxy's two buffers.
	proxyBytes = 16 << 10
	// returnedBytesPerSecond limits the input that comes back for one connection. A long pipeline that changes its token
	// again and again travels back and forth each time, and would otherwise fill the connection between the nodes.
	returnedBytesPerSecond = 64 << 20
)

// handOff passes the session to another node, and copies bytes until the connection ends or the session returns. If no
// node takes the session, the client gets errors. If replaced is true, a new conn has taken over the socket. If stays is
// true, this node has become the right one in the meantime. Otherwise the caller must close the connection.
func (c *conn) handOff(h *command.Handoff) (replaced, stays bool) {
	s := c.server
	release := sync.OnceFunc(h.Release)
	defer release()
	c.leaveBarrier()
	if _, err := c.flushNoWait(); err != nil {
		return false, false
	}
	if c.stream != nil {
		c.returnToProxy(h)
		return false, false
	}
	watch := c.readAheadWhileDelayed
	if c.session.Blocked() {
		watch = c.watchForDisconnect
	}
	end := watch()
	link, err := s.Handoffs.Send(s.commands, h, func() bool { return s.draining.Load() || c.closed() || c.peerClosed() })
	end()
	if errors.Is(err, handoff.ErrHere) {
		c.joinBarrier(c.session.Grant().NamespaceID)
		return false, true
	}
	if err != nil {
		c.refuseHandoff(len(h.Commands)-int(h.Session.GetQueued()), err)
		return false, false
	}
	defer link.Close()
	if c.link.Store(link); c.closed() {
		return false, false
	}
	s.Executor.DetachAfterHandoff(c.session, h)
	ended := s.Executor.CountProxy()
	returned := c.proxy(link, h)
	if ended(); !returned {
		c.closeWriteAndDrainUntilIdle()
		return false, false
	}
	release()
	return c.resumeReturnedSession(link), false
}

// refuseHandoff answers n commands with the error of a failed handoff. The caller must close the connection.
func (c *conn) refuseHandoff(n int, err error) {
	s := c.server
	if suppressed, ok := s.handoffLog.allow(time.Now()); ok {
		s.Log.Warn("a session could not be handed off", "remote_addr", c.session.Peer.Remote, "err", err, "suppressed", suppressed)
	}
	s.Executor.RefuseHandoff(c.session, n, err)
	if _, err := c.writeOrQueueReplies(); err == nil {
		c.hangUpMidCommand(0)
	}
}

func (c *conn) closed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended
}

// loopCopier lets a proxyLoop copy one direction of a proxy, and returns when the direction's goroutine must take the next step. The
// caller must write rest, which the loop has read and not written, and then handle err like the error of its own read. Both may be nil.
type loopCopier func() (rest []byte, err error)

// copyNothing is the loopCopier of a proxy that has no loop.
func copyNothing() ([]byte, error) { return nil, nil }

// proxy copies bytes between the client and the link, until the other node has closed the link or returned the session,
// or the client is gone.
func (c *conn) proxy(link *handoff.Link, h *command.Handoff) (returned bool) {
	var loop *proxyLoop
	if c.tls == nil { // crypto/tls writes from within a read, and either direction may then wait for the other.
		loop = c.server.proxyLoops.pick(c.server)
	}
	var replies sync.WaitGroup
	var replied atomic.Bool
	replies.Go(func() {
		returned = errors.Is(c.copyReplies(link, loop), multiplex.ErrMark)
		if !returned {
			link.Close()
		}
		replied.Store(true)
		c.wake()
	})
	out := bufio.NewWriterSize(link, proxyBytes)
	c.writeUnexecuted(out, h)
	_ = out.Flush() // If the link has failed, copyReplies ends the connection.
	out.Reset(nil)  // A failed flush leaves bytes in the buffer, which copyInput reuses.
	err := c.server.chargeConn(c, 2*proxyBytes, false)
	if err == nil {
		err = c.copyInput(link, loop, out.AvailableBuffer()[:proxyBytes], &replied)
	}
	if err != nil {
		c.requestClose()
	} else {
		_ = link.CloseWrite()
	}
	replies.Wait()
	return returned && !c.closed()
}

// writeUnexecuted writes the commands of a handoff and the input behind them, and frees the session's buffers. The commands
// are encoded from their arguments, because an inline command's bytes have been decoded in place.
func (c *conn) writeUnexecuted(w *bufio.Writer, h *command.Handoff) {
	length := func(kind byte, n int) {
		_, _ = w.Write(append(strconv.AppendInt(append(w.AvailableBuffer(), kind), int64(n), 10), '\r', '\n'))
	}
	for _, cmd := range h.Commands {
		length('*', len(cmd.Args))
		for _, arg := range cmd.Args {
			length('$', len(arg))
			_, _ = w.Write(arg)
			_, _ = w.WriteString("\r\n")
		}
	}
	_, _ = w.Write(c.reader.unparsedInput())
	h.Commands, h.Session = nil, nil // Neither is counted as client memory, and h lives as long as the proxy.
	c.reader.freeBuffers()
	c.session.Abandon()
}

// copyInput copies the client's input to the link. It returns nil at the end of the input, when the last reply was sent,
// or when the server stops. An error means that the client's connection is broken.
func (c *conn) copyInput(link *handoff.Link, loop *proxyLoop, buf []byte, replied *atomic.Bool) error {
	copyInLoop := loop.inputCopier(c, link, buf)
	mayLend := true
	for !replied.Load() && !c.server.draining.Load() {
		var input []byte
		var err error
		if mayLend && len(c.ahead.chunks) == 0 { // Input that was read ahead precedes what the socket holds.
			input, err = copyInLoop()
			mayLend = false
		} else {
			var n int
			n, err = c.Read(buf)
			input = buf[:n]
			mayLend = n < len(buf) // A bulk transfer gains nothing from batches.
		}
		if len(input) > 0 {
			_, _ = link.Write(input) // If the link has failed, input is discarded while the client reads the last replies.
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, os.ErrDeadlineExceeded): // wake has interrupted the read.
			_ = c.raw.SetReadDeadline(time.Time{})
		case err != nil:
			return err
		}
	}
	return nil
}

// awaitOutputSent waits until a detached session's replies and its last push message are sent, and reports whether that has
// worked. Nothing else writes to the connection afterwards.
func (c *conn) awaitOutputSent() bool {
	if !c.finishSending() {
		return false
	}
	c.out.routines.Wait()
	return !c.closed()
}

// copyReplies sends the replies that are still queued on this node, and then copies those of the other node. It returns
// the error that has ended the copy.
func (c *conn) copyReplies(link *handoff.Link, loop *proxyLoop) error {
	if !c.awaitOutputSent() {
		return errEvicted
	}
	c.out.blockedSince.Store(0)
	if c.tls == nil && loop == nil {
		var direct nonblock.Writer
		direct.Init(c.server.sockets, c.raw)
		link.SetDirectReceiver(func(b []byte) int {
			n, _ := direct.TryWrite(b) // The write below gets the same error.
			return n
		})
		defer link.SetDirectReceiver(nil)
	}
	buf := make([]byte, proxyBytes)
	copyInLoop := loop.replyCopier(c, link, buf)
	for {
		replies, readErr := copyInLoop()
		if len(replies) == 0 && readErr == nil {
			var n int
			n, readErr = link.Read(buf)
			replies = buf[:n]
		}
		if err := c.writeProxied(replies); err != nil {
			return err
		}
		if readErr != nil {
			return readErr
		}
	}
}

// writeProxied writes the other node's replies, and blocks as long as necessary.
func (c *conn) writeProxied(replies []byte) error {
	if len(replies) == 0 {
		return nil
	}
	c.out.writeMu.Lock()
	defer c.out.writeMu.Unlock()
	return c.write(replies)
}

// resumeReturnedSession continues a session that the other node has returned. That needs a new conn, because c's session has ended. It
// reports whether the new conn has taken over the socket.
func (c *conn) resumeReturnedSession(link *handoff.Link) bool {
	s := c.server
	v, state, err := link.ReadReturnedSession(s.commands)
	if state == nil {
		return false
	}
	next := s.replaceProxyConn(c)
	if err == nil {
		err = s.Executor.ResumeAfterHandoff(next.session, v, state)
	}
	if broken := next.reader.loadFrom(link.Stream); broken != nil { // Part of the input is lost.
		next.close()
		return true
	}
	if err != nil {
		next.refuseHandoff(next.reader.skipCommands()-int(state.GetQueued()), err)
		next.close()
		return true
	}
	if len(next.reader.unparsed()) == 0 { // Otherwise the first command decides where the session goes.
		next.session.RequestRelocationCheck()
	}
	select {
	case <-time.After(time.Duration(len(next.reader.unparsed())) * time.Second / returnedBytesPerSecond):
	case <-s.commands.Done():
	}
	go next.serve(nil)
	return true
}

// replaceProxyConn unregisters the proxy c, and returns a new conn for its socket.
func (s *Server) replaceProxyConn(c *conn) *conn {
	c.stopSenders()
	_ = c.raw.SetReadDeadline(time.Time{}) // This undoes the last wake.
	s.wg.Add(1)
	s.mu.Lock()
	next := s.newConn(c.raw, c.session.Peer, c.session.ID, func(next *conn) {
		next.balanced = c.balanced
		c.transferReadAhead(next)
		if next.nc, next.tls = c.nc, c.tls; c.tls != nil {
			c.tls.in.init(s.sockets, c.raw, &next.barrier)
		}
	})
	s.mu.Unlock()
	c.mu.Lock()
	c.successor = next
	c.mu.Unlock()
	c.unregister()
	return next
}
