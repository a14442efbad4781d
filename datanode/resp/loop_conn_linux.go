package resp

import (
	"errors"
	"io"
	"syscall"

	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/tidwall/redcon"
)

// moveToEventLoop tries to move the connection from its goroutine to an event loop. The connection must be authenticated or local,
// and have no unsent replies. If it returns true, the caller must not touch c again.
func (c *conn) moveToEventLoop() bool {
	s := c.server
	if c.parkDelay > 0 || !c.out.idle() || len(c.ahead.chunks) > 0 {
		c.parkDelay = max(0, c.parkDelay-1)
		return false
	}
	if c.provisional.Load() {
		return false
	}
	c.parkDelay = parkAfter
	raw := s.sockets.RawConn(c.raw)
	if raw == nil && c.stream == nil || !(c.trusted || c.session.Authenticated()) {
		return false
	}
	s.startLoops.Do(func() { s.loops.Store(new(newLoops(s))) })
	loops := *s.loops.Load()
	if len(loops) == 0 || !c.stopPushes() || c.tls != nil && !c.isTLSDrained() {
		return false
	}
	c.session.FreeBuffers()
	if c.reportMemory() != nil {
		return false
	}
	l := c.loop // That loop may still have a posted event for c, so c never changes its loop.
	if l == nil {
		l = loops[int(s.parked.Add(1))%len(loops)]
	}
	if c.stream != nil {
		return c.moveStreamToEventLoop(l)
	}
	var fd int
	var dupErr error
	if err := raw.Control(func(own uintptr) { fd, dupErr = s.sockets.Dup(int(own)) }); err != nil || dupErr != nil {
		return false
	}
	l.register(fd, c)
	c.mu.Lock()
	if c.ended || s.draining.Load() || l.poller.Add(fd, int32(fd)) != nil {
		c.mu.Unlock()
		l.unregister(fd, c)
		_ = s.sockets.Close(fd)
		return false
	}
	_ = c.raw.Close() // This removes the socket from Go's poller. The duplicate descriptor keeps it open.
	if c.fd, c.loop = fd, l; c.tls != nil {
		c.tls.parked = true
	}
	c.mu.Unlock()
	l.startServing(c)
	l.postEvent(c) // Input that arrived in the meantime, or is already buffered, causes no event.
	return true
}

// moveStreamToEventLoop moves a session that another node has handed off to an event loop. conn.onStreamInput posts its events.
func (c *conn) moveStreamToEventLoop(l *loop) bool {
	l.register(streamFD, c)
	c.mu.Lock()
	c.fd, c.loop = streamFD, l
	c.mu.Unlock()
	l.startServing(c)
	c.onStreamInput() // The loop finds out what has happened in the meantime, including a close or a shutdown.
	return true
}

// startServing lets the loop's workers serve a connection that has just been parked. The caller must then post an event.
//
// An iteration that finds commands in the buffer doesn't read. It would use up that event, and input that has arrived before the
// connection was parked causes no other. Such a connection therefore starts in stateAgain, which lasts until the buffer is parsed.
func (l *loop) startServing(c *conn) {
	if len(c.reader.unparsed()) == 0 {
		c.state.Store(stateIdle)
		return
	}
	c.state.Store(stateAgain)
	l.requeue(c)
}

// detachFromLoop removes the connection from its event loop, and returns its descriptor. Only the worker that is serving the
// connection may call it. The caller must hold c.mu until the connection has a new descriptor or is closed, so that
// other goroutines never see a connection without a descriptor.
func (c *conn) detachFromLoop() int {
	fd := c.fd
	c.state.Store(stateUnparked)
	if c.loop.unregister(fd, c); fd != streamFD {
		_ = c.loop.poller.Remove(fd) // This can't fail, because the descriptor is registered.
	}
	c.fd = 0
	return fd
}

// moveToGoroutine moves the connection from its event loop to a new goroutine, which starts by executing cmds. Only the worker
// that is serving the connection may call it.
func (c *conn) moveToGoroutine(cmds []redcon.Command) {
	c.backOffFromLoop()
	c.reader.acquireBuffer()
	if err := c.toGoPoller(); err != nil {
		c.server.Log.Warn("connection dropped: it can't be polled", "session", c.session.ID, "err", err)
		c.stopSenders()
		c.unregister()
		return
	}
	go c.serve(cmds)
}

// backOffFromLoop decides when a connection that leaves its event loop returns.
func (c *conn) backOffFromLoop() {
	if c.loopPipelines >= stayPipelinesMin {
		c.parkBackoff = 0
	}
	c.loopPipelines = 0
	c.parkDelay = c.parkBackoff
	c.parkBackoff = min(max(2*c.parkBackoff, stayPipelinesMin), parkAfter)
}

// toGoPoller moves the connection's socket from its event loop back to the Go runtime's network poller.
func (c *conn) toGoPoller() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	fd := c.detachFromLoop()
	if fd == streamFD {
		return nil
	}
	sockets := c.server.sockets
	nc, err := sockets.Attach(fd)
	if err != nil {
		return err
	}
	if c.raw = nc; c.tls != nil {
		c.tls.attach(sockets, nc, &c.barrier)
	} else {
		c.nc = nc
	}
	c.in.init(sockets, nc, &c.barrier)
	c.out.writer.Init(sockets, nc)
	if c.ended {
		_ = nc.Close()
	}
	return nil
}

// closeInLoop closes a connection that the calling event loop worker is serving.
func (c *conn) closeInLoop() {
	if c.tls != nil {
		c.sendCloseNotify()
	}
	c.mu.Lock()
	if fd := c.detachFromLoop(); fd != streamFD {
		_ = c.server.sockets.Close(fd)
	} else {
		_ = c.stream.Close()
	}
	c.mu.Unlock()
	end := func() {
		c.stopSenders()
		c.unregister()
	}
	if c.session.Waiting() { // Ending a blocked command waits for a batch that is serving it.
		c.session.Close()
		go end()
	} else {
		end()
	}
}

// shutdownInLoop shuts down the socket of a connection that an event loop serves. The loop then closes the connection.
// c.mu must be held, or the descriptor might already belong to another connection.
func (c *conn) shutdownInLoop() { _ = c.server.sockets.Shutdown(c.fd) }

// errAgain means that a non-blocking read in an event loop found no data.
var errAgain = errors.New("nothing to read")

// errReadLimit means that the event loop has already read from the connection in this iteration.
var errReadLimit = errors.New("already read in this iteration")

func (c *conn) readInLoop(b []byte) (int, error) {
	if c.hasRead {
		c.barrier.setMayHaveSubscribe(c.mayHaveUndecrypted())
		return 0, errReadLimit
	}
	c.hasRead = true
	c.barrier.setMayHaveSubscribe(true)
	for {
		n, err := c.readPlaintext(b)
		switch {
		case n > 0:
			return n, nil
		case err == nil:
			return 0, io.EOF
		case errors.Is(err, syscall.EAGAIN) || errors.Is(err, multiplex.ErrEmpty):
			c.barrier.setMayHaveSubscribe(false)
			return 0, errAgain
		case !errors.Is(err, syscall.EINTR):
			return 0, err
		}
	}
}

// readPlaintext reads the client's input without blocking. Its results are those of a read from a non-blocking socket.
func (c *conn) readPlaintext(b []byte) (int, error) {
	if c.tls != nil {
		return c.readAndDecrypt(b)
	}
	return c.transferInLoop(syscall.SYS_READ, b)
}

// transferInLoop reads from or writes to the connection's socket or stream, without blocking.
func (c *conn) transferInLoop(call uintptr, b []byte) (int, error) {
	switch {
	case c.stream == nil:
		return transfer(c.server.Machine, call, c.fd, b)
	case call == syscall.SYS_READ:
		return c.stream.TryRead(b)
	}
	return c.stream.TryQueue(b) // writeReplies flushes it.
}
