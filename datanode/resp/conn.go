package resp

import (
	"container/list"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/tidwall/redcon"
)

const (
	// A connection that has left an event loop returns after that pipeline. But if it had sent fewer than stayPipelinesMin pipelines
	// there, the moves cost more than the loop has saved. It then backs off, up to parkAfter pipelines.
	stayPipelinesMin = 8
	parkAfter        = 64
	// quietSweeps is the number of the server's periodic checks without input after which a connection returns in any case.
	quietSweeps = 2
)

// streamFD is the value of conn.fd while an event loop serves a stream, which has no descriptor.
const streamFD = -1

// conn is a client connection. It is served either by its own goroutine, which reads a pipeline, executes it and writes
// the replies, or by an event loop. In the second case it is called parked.
type conn struct {
	server   *Server
	mu       sync.Mutex // Guards raw, fd and ended against goroutines that don't serve the connection.
	raw      net.Conn   // The socket. Unlike closing a TLS connection, closing it never blocks.
	fd       int        // The socket's descriptor, or streamFD, while an event loop serves the connection, and otherwise 0.
	ended    bool
	link     atomic.Pointer[handoff.Link] // Set once another node serves the session.
	stream   *multiplex.Stream            // The same as raw, if another node has handed the session off. Otherwise nil.
	nc       net.Conn                     // Either raw, or a TLS connection over it.
	tls      *tlsTransport                // Nil without TLS.
	session  *command.Session
	reader   *Reader
	trusted  bool // The client is local, and may use the default namespace without a token if the cluster allows that.
	balanced bool // The client has connected through a balancer.
	// routed is set if the session executes commands for another session: it is a routed session, or serves a write stream.
	routed      bool
	writeStream bool // The session serves a write stream.
	// anonymousEntry is the connection's element in Server.anonymous, if it was added there.
	anonymousEntry *list.Element
	// provisionalEntry is its element in Server.provisional, if it was added there. provisional is set until it has claimed a slot.
	provisionalEntry *list.Element
	provisional      atomic.Bool
	rejected         sync.Once
	// wakeLender wakes a proxy's goroutine that has lent its input to a proxyLoop. It is nil for other connections. mu guards it.
	wakeLender chan struct{}
	// successor has taken over the socket of a proxy whose session has returned. mu guards it.
	successor *conn

	// The state of a connection that is parked, which means served by an event loop.
	loop            *loop
	tenant          *loopTenant
	cost            int              // Scheduling cost of the last pipeline: its number of commands plus connCost.
	heavy           bool             // See command.BatchResult.Heavy.
	state           atomic.Int32     // One of the state constants below.
	hup             atomic.Bool      // Epoll has reported that the client closed the connection or its sending side.
	shrinkRequested atomic.Bool      // The server's periodic check has asked the connection to shrink its buffers.
	pending         []redcon.Command // Commands that were read, and that a later iteration offers again.
	blocked         bool             // The first pending command is blocked on keys, and the connection is released until it is woken.
	subscribes      bool             // The current pipeline has a command of the SUBSCRIBE family.
	coldScore       int              // Grows with each batch that waits for the disk, and shrinks with each other batch.
	admitted        bool             // The connection passes its loop's admission in the next iteration.
	parkDelay       int              // Number of pipelines left before the connection may move to an event loop.
	parkBackoff     int              // The next value of parkDelay.
	pipelines       int              // Number of pipelines since the connection was opened.
	loopPipelines   int              // Number of pipelines since the connection was parked.
	skipRead        bool             // The connection was claimed because of a wake, so its socket needn't be read.
	// sweepsUntilPark counts down to 1 while the connection's goroutine waits for input, and the connection then moves to an event
	// loop. It is 0 at other times.
	sweepsUntilPark atomic.Int32

	in     socketReader
	ahead  readAhead
	out    sender
	pushes bool // A goroutine is running that sends push messages.

	hasRead   bool // The socket was already read in this iteration of the loop.
	readSince int  // Bytes read since the goroutine last called Yield.

	mem     connMemory
	barrier barrierMember
	busy    atomic.Bool // Commands are executing, or their replies haven't been passed to the sender yet.
}

// The values of conn.state, which say whether a goroutine or an event loop serves the connection.
const (
	stateUnparked = iota // The connection has its own goroutine, or is closed.
	stateIdle            // The connection is in an event loop and waits for an event.
	stateClaimed         // A worker of the event loop is serving the connection.
	stateAgain           // Like stateClaimed, but another event has arrived in the meantime.
)

// claimForWorker tries to give the calling event loop worker exclusive use of the connection. If another worker is serving the
// connection, claimForWorker records the event, so that the other worker reads the socket again.
func (c *conn) claimForWorker() bool {
	for {
		switch c.state.Load() {
		case stateUnparked, stateAgain:
			return false
		case stateIdle:
			if c.state.CompareAndSwap(stateIdle, stateClaimed) {
				return true
			}
		case stateClaimed:
			if c.state.CompareAndSwap(stateClaimed, stateAgain) {
				return false
			}
		}
	}
}

// handshakeAndServe is the first goroutine of a new connection.
func (c *conn) handshakeAndServe() {
	if err := c.handshake(); err != nil {
		c.server.Log.Debug("no TLS handshake", "remote_addr", c.session.Peer.Remote, "err", err)
		c.logRefusedHeader(err)
		_ = c.nc.Close()
		c.unregister()
		return
	}
	c.serve(nil)
}

// serve runs the connection on the calling goroutine until the connection closes or moves to an event loop. It first
// sends any replies that an event loop has left unsent, and executes cmds, which may be empty.
func (c *conn) serve(cmds []redcon.Command) {
	takenOver := false // An event loop or another conn has taken over the socket.
	defer func() {
		if r := recover(); r != nil {
			c.server.Log.Error("connection panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
		}
		if !takenOver {
			if h := c.session.TakeHandoff(); h != nil {
				h.Release()
			}
			c.close()
		}
	}()
	if !c.endPipeline() { // Even with no replies left, the session may have asked to close.
		return
	}
	c.startPushes()
	// Even during shutdown, commands that were already read are answered, and sessions are returned to their proxies.
	for len(cmds) > 0 || !c.server.draining.Load() || c.session.MustRelocate() {
		if len(cmds) == 0 {
			var ok bool
			if cmds, ok, takenOver = c.nextPipeline(); !ok {
				return
			}
		}
		wasSubscriber := c.session.IsSubscriberOrMonitor()
		c.barrier.setMayHaveSubscribe(subscribes(cmds))
		c.busy.Store(true)
		if c.mem.evicted.Load() {
			c.busy.Store(false)
			c.trySendError(errMemory)
			// The connection was evicted to free memory. Its buffers may no longer be counted, so it must not execute
			// commands.
			return
		}
		c.session.Suspension.Immediate = c.parkDelay == 0
		growStack()
		err := c.server.Executor.Execute(c.server.commands, c.session, cmds, c.flush)
		c.barrier.markPipelineChecked()
		if cmds = c.session.Suspension.Take(); cmds != nil {
			if takenOver = c.moveBlockedToEventLoop(cmds); takenOver {
				return
			}
			continue
		}
		if h := c.session.TakeHandoff(); h != nil {
			var stays bool
			if takenOver, stays = c.handOff(h); !stays {
				return
			}
			if cmds = c.server.Executor.CancelHandoff(c.session, c.server.Views.Current(), h); len(cmds) > 0 {
				continue
			}
		}
		if err != nil || !c.endPipeline() {
			return
		}
		if c.reader.isOversized() {
			c.parkDelay = parkAfter // A client that sends large commands would delay the other connections of an event loop.
		} else if !wasSubscriber && c.session.IsSubscriberOrMonitor() {
			c.parkDelay = 0 // A new subscriber is unlikely to send more pipelines.
		}
		c.shrinkIfScarce()
		if takenOver = c.moveToEventLoop(); takenOver {
			return
		}
		c.startPushes()
	}
	c.hangUp()
}

// nextPipeline reads the next pipeline, which is empty if the session must follow its namespace first. ok is false if the
// connection must be closed, or if it was so quiet that it has been parked.
func (c *conn) nextPipeline() (cmds []redcon.Command, ok, parked bool) {
	for !c.session.MustRelocate() {
		provisional := c.provisional.Load()
		if provisional && c.pipelines > 0 { // Its authentication has failed.
			c.countRejected()
			c.hangUp()
			return nil, false, false
		}
		authenticated := !provisional && (c.trusted || c.session.Authenticated())
		if authenticated && hasLoops {
			c.sweepsUntilPark.Store(1 + quietSweeps)
		}
		cmds, err := c.reader.Next(authenticated)
		quiet := c.sweepsUntilPark.Swap(0) == 1
		if err == nil && provisional && !c.server.Executor.IsAuthCommand(cmds[0].Args) {
			c.refuseProvisional()
			return nil, false, false
		}
		if err == nil {
			c.pipelines++
			return cmds, true, false
		}
		if c.session.MustRelocate() && errors.Is(err, os.ErrDeadlineExceeded) {
			_ = c.raw.SetReadDeadline(time.Time{}) // If this cancels the wakeup for a shutdown, serve still notices that.
			break
		}
		if c.resumeAfterWake(err) {
			if c.server.draining.Load() {
				c.hangUp()
				return nil, false, false
			}
			if quiet && !c.reader.isOversized() {
				if c.parkDelay = 0; c.moveToEventLoop() {
					return nil, false, true
				}
			}
			// Another session may have created this session's push queue and interrupted the read.
			if p := c.session.PushQueue(); p != nil {
				p.ResumeDelivery()
				c.startPushes()
			}
			continue
		}
		c.closeWithError(err)
		if c.server.draining.Load() {
			c.hangUp()
		}
		return nil, false, false
	}
	c.server.Executor.Relocate(c.session, c.server.Views.Current())
	return nil, true, false
}

// moveBlockedToEventLoop is moveToEventLoop for a connection whose next command is blocked on keys.
func (c *conn) moveBlockedToEventLoop(cmds []redcon.Command) bool {
	c.pending, c.blocked, c.parkDelay = cmds, true, 0
	c.subscribes = subscribes(cmds)
	if !c.reader.isOversized() && c.moveToEventLoop() {
		return true
	}
	c.pending, c.blocked = nil, false
	return false
}

// parkIfQuiet counts a sweep, and wakes a goroutine that has waited for input long enough to move to an event loop.
func (c *conn) parkIfQuiet() {
	if left := c.sweepsUntilPark.Load(); left > 1 && c.sweepsUntilPark.CompareAndSwap(left, left-1) && left == 2 {
		c.wake()
	}
}

// endPipeline sends the replies of a pipeline, and reports whether the connection stays open. busy stays set unless the replies are
// written or queued, because an evictor's error would otherwise take their place.
func (c *conn) endPipeline() bool {
	closing, drop := c.session.Closing()
	if drop {
		c.finishSending() // Deliver the replies of earlier pipelines.
		return false
	}
	if closing { // The session also closes if its last reply exceeded the memory limit and was replaced by an error.
		_, err := c.writeOrQueueReplies()
		if err == nil {
			c.busy.Store(false)
			c.freeIfEvicted()
			c.hangUp()
		}
		return false
	}
	if err := c.reportMemory(); err != nil { // The connection was evicted. Its commands were executed, so it still gets their replies.
		c.closeWithError(err)
		return false
	}
	unsent, err := c.flushNoWait()
	if err != nil {
		return false
	}
	c.busy.Store(false)
	return !unsent || c.awaitQueueSpace() == nil
}

// close closes and unregisters a connection that the calling goroutine serves.
func (c *conn) close() {
	_ = c.nc.Close()
	c.stopSenders()
	c.unregister()
	c.reader.releaseIdleBuffer()
	c.session.FreeBuffers()
}

// unregister unregisters a closed connection.
func (c *conn) unregister() {
	s := c.server
	s.Sessions.Remove(c.session)
	c.leaveBarrier()
	c.barrier.setMayHaveSubscribe(false) // A PUBLISH may already be waiting for the last read.
	s.releaseConnMemory(c)
	c.stopReadingAhead() // A panic may have skipped the end of a wait.
	c.chargeReadAhead(-c.ahead.held.Load())
	s.mu.Lock()
	delete(s.conns, c)
	if c.routed {
		s.routed--
		s.routedSlots.remove(c)
	}
	if c.writeStream {
		s.writeStreams--
	}
	if c.stream == nil && 0 < c.pipelines && c.pipelines <= s.Limits.ParkDelay {
		s.shortLived.recordShortLived()
	}
	if c.provisional.Load() {
		s.provisional.Remove(c.provisionalEntry)
		c.countRejected()
	}
	if c.anonymousEntry != nil {
		s.anonymous.Remove(c.anonymousEntry) // This does nothing if it was already removed.
	}
	s.mu.Unlock()
	s.wg.Done()
}

// requestClose closes the connection. It may be called from any goroutine.
func (c *conn) requestClose() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	if c.successor != nil { // It may have lent the socket to a proxyLoop, for a link of its own.
		c.successor.requestClose()
		return
	}
	if link := c.link.Load(); link != nil {
		link.Close() // This comes first, because closing the socket waits until no proxyLoop uses it.
	}
	if c.fd > 0 {
		c.shutdownInLoop()
		return
	}
	if _ = c.raw.Close(); c.fd == streamFD {
		c.loop.postEvent(c)
	}
}

// wake interrupts the connection's wait for input, so that it checks for shutdown, push messages and requests to shrink
// its buffers. It may be called from any goroutine.
func (c *conn) wake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fd != 0 {
		c.loop.postWake(c)
		return
	}
	_ = c.raw.SetReadDeadline(time.Unix(1, 0))
	signal(c.wakeLender)
}

// signal wakes the receiver of a channel that has room for one element. It does nothing if ch is nil.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// wakeInLoop is like wake, but does nothing if the connection has a goroutine. That goroutine's wait has its own signal.
func (c *conn) wakeInLoop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fd != 0 {
		c.loop.postWake(c)
	}
}

const (
	// readStep limits the size of one read. A client that sends large values always has more data, and reading
	// megabytes at once would take a millisecond.
	readStep = 128 << 10
	// A connection's goroutine calls Yield after reading yieldBytes, or after yieldLargeBytes within a large command.
	// Otherwise an event loop could have to wait for a processor until many connections had each read a large chunk.
	yieldBytes      = 256 << 10
	yieldLargeBytes = 32 << 10
)

// Read is the source of the connection's Reader. Every read counts as activity, so that a slowly arriving command
// doesn't hit the idle timeout.
func (c *conn) Read(b []byte) (int, error) {
	if c.fd != 0 {
		return c.readInLoop(b)
	}
	b = b[:min(len(b), readStep)]
	var n int
	var err error
	switch {
	case len(c.ahead.chunks) > 0:
		n = c.takeReadAhead(b)
	case c.stream != nil:
		n, err = c.readStream(b)
	case c.in.raw != nil && c.tls == nil:
		n, err = c.in.Read(b)
	default:
		n, err = c.nc.Read(b)
	}
	if n > 0 {
		c.readSince += n
		c.session.Touch(time.Now())
	}
	if c.readSince >= yieldBytes || c.readSince >= yieldLargeBytes && c.reader.isOversized() {
		c.readSince = 0
		c.server.Yield()
	}
	return n, err
}
