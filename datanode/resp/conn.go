package resp

import (
	"container/list"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/tidwall/redcon"
)

// parkAfter is how many batches a connection has a goroutine for after it has needed one.
const parkAfter = 64

// conn is one connection. Its goroutine reads a pipeline, executes it, and answers with one write; while it is parked,
// a loop does.
type conn struct {
	server  *Server
	mu      sync.Mutex // guards raw, fd and ended against those who don't serve the connection
	raw     net.Conn   // closing it never blocks, as closing a TLS connection may
	fd      int        // while it is parked; else 0
	ended   bool
	nc      net.Conn      // raw, or TLS over it
	tls     *tlsTransport // of a TLS connection
	session *command.Session
	reader  *Reader
	trusted bool // a local peer, which the open default namespace is for
	// anonymousEntry is its place in the server's list of them.
	anonymousEntry *list.Element

	// What the account of the memory was told; the connection's own.
	reported          int
	reportedAnonymous bool
	// Guarded by the account.
	held        int
	unsent      int    // bytes of replies that wait for the peer
	unsentIn    uint64 // the namespace that these count for
	anonymous   bool
	evicted     atomic.Bool // set under the account's lock
	lingering   int         // what it held when it was cut, if it was executing
	lingeringIn uint64      // the namespace that this counts for
	wokenAt     time.Time   // the idle time for which shed has woken it

	loop            *loop
	tenant          *loopTenant
	cost            int          // of what it has sent last, see iterationCost; of who serves it
	state           atomic.Int32 // who serves it
	hup             atomic.Bool  // the peer has ended its side, or more
	shrinkRequested atomic.Bool  // by shed
	parkDelay       int          // batches until it may be parked

	in     socketReader
	out    sender
	pushes bool // one of out's routines sends what others do

	hasRead   bool // in this turn of the loop
	readSince int  // bytes since its goroutine has let others go first

	barrier barrierMember

	busy    atomic.Bool  // executing, or its replies aren't on their way yet
	writing atomic.Int64 // Unix milliseconds since when a write has waited; 0: none
	awaits  atomic.Int64 // since when its goroutine has waited for the peer to take replies; 0: it doesn't
	crowded atomic.Int64 // since when the peer has taken nothing while there is no room for more replies; 0: there is
}

// The states of a connection.
const (
	stateUnparked = iota // it has a goroutine, or has ended
	stateIdle            // it is parked
	stateClaimed         // a worker of its loop serves it
	stateAgain           // that, and more has happened since
)

// claim takes a parked connection for the caller. Where a worker has it already, that is told to look again.
func (c *conn) claim() bool {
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

// begin serves a new connection.
func (c *conn) begin() {
	if err := c.handshake(); err != nil {
		c.server.Log.Debug("no TLS handshake", "remote_addr", c.session.Peer.Remote, "err", err)
		_ = c.nc.Close()
		c.finish()
		return
	}
	c.serve(nil)
}

// serve sends what is still to be sent, and executes cmds, if there are any, and what the peer sends, until one of them
// ends it or it is parked.
func (c *conn) serve(cmds []redcon.Command) {
	parked := false
	defer func() {
		if r := recover(); r != nil {
			c.server.Log.Error("connection panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
		}
		if !parked {
			_ = c.nc.Close()
			c.endSending()
			c.finish()
		}
	}()
	if !c.endPipeline() { // one that has to close may have sent all of its replies
		return
	}
	c.startPushes()
	for len(cmds) > 0 || !c.server.draining.Load() { // what was read is answered, also at the end
		if len(cmds) == 0 {
			var ok bool
			if cmds, ok = c.next(); !ok {
				return
			}
		}
		c.barrier.setMarked(subscribes(cmds))
		c.busy.Store(true)
		if c.evicted.Load() {
			c.busy.Store(false)
			c.trySendError(errMemory)
			return // the account has seen it idle, and forgotten what it holds
		}
		err := c.server.Executor.Execute(c.server.commands, c.session, cmds, c.flush)
		c.barrier.executed()
		cmds = nil
		if err != nil || !c.endPipeline() {
			return
		}
		if c.startPushes() {
			continue
		}
		if c.reader.large() {
			c.parkDelay = parkAfter // who sends much keeps its goroutine: a loop has others to serve
		}
		if parked = c.park(); parked {
			return
		}
		c.startPushes()
	}
	c.hangUp()
}

// next returns the commands that come next. ok is false when the connection has to end.
func (c *conn) next() (cmds []redcon.Command, ok bool) {
	for {
		cmds, err := c.reader.Next(c.trusted || c.session.Authenticated())
		if err == nil {
			return cmds, true
		}
		if c.resumeAfterWake(err) {
			if c.server.draining.Load() {
				c.hangUp()
				return nil, false
			}
			if p := c.session.Pushes(); p != nil { // which others may have made
				p.Release()
				c.startPushes()
			}
			continue
		}
		c.refuse(err)
		if c.server.draining.Load() {
			c.hangUp()
		}
		return nil, false
	}
}

// endPipeline sends the replies of a batch, and reports whether the connection goes on.
func (c *conn) endPipeline() bool {
	closing, drop := c.session.Closing()
	if drop {
		c.finishSending() // of the commands before
		return false
	}
	if closing { // also one that was cut for its last reply, and has an error instead
		_, err := c.send()
		c.busy.Store(false)
		if err == nil {
			c.abandon()
			c.hangUp()
		}
		return false
	}
	if err := c.account(); err != nil { // its commands were executed, so it gets their replies before it ends
		c.busy.Store(false)
		c.refuse(err)
		return false
	}
	unsent, err := c.flushNoWait()
	c.busy.Store(false)
	return err == nil && (!unsent || c.awaitRoom() == nil)
}

// finish forgets a connection that has ended.
func (c *conn) finish() {
	s := c.server
	s.Sessions.Remove(c.session)
	c.leaveBarrier()
	s.release(c)
	s.mu.Lock()
	delete(s.conns, c)
	if c.anonymousEntry != nil {
		s.anonymous.Remove(c.anonymousEntry) // if it is still there
	}
	s.mu.Unlock()
	s.wg.Done()
}

// end closes the connection, from any goroutine.
func (c *conn) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	if c.fd > 0 {
		c.shutdownParked()
		return
	}
	_ = c.raw.Close()
}

// wake has the connection stop waiting for commands and look why, from any goroutine.
func (c *conn) wake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fd > 0 {
		c.loop.post(c)
		return
	}
	_ = c.raw.SetReadDeadline(time.Unix(1, 0))
}

const (
	// readStep bytes are read at once: a peer that sends large values always has more, and one read of megabytes takes a millisecond.
	readStep = 128 << 10
	// Yield is called after yieldBytes, and after yieldLargeBytes of a large command. Many connections may each have a part of one to read before they wait for
	// each other, and a loop would wait for all these reads.
	yieldBytes      = 256 << 10
	yieldLargeBytes = 32 << 10
)

// Read reads from the peer for the reader. A command that takes its time to arrive is no idle connection.
func (c *conn) Read(b []byte) (int, error) {
	if c.fd > 0 {
		return c.readParked(b)
	}
	b = b[:min(len(b), readStep)]
	var n int
	var err error
	if c.in.raw != nil && c.tls == nil {
		n, err = c.in.Read(b)
	} else {
		n, err = c.nc.Read(b)
	}
	if n > 0 {
		c.readSince += n
		c.session.Touch(time.Now())
	}
	if c.readSince >= yieldBytes || c.readSince >= yieldLargeBytes && c.reader.large() {
		c.readSince = 0
		c.server.Yield()
	}
	return n, err
}

// refuse answers malformed input; for everything else the connection just ends.
func (c *conn) refuse(err error) {
	c.server.Executor.BeginClose(c.session)
	var p ProtocolError
	switch {
	case errors.As(err, &p):
		if !c.session.Silenced() {
			c.session.Out.Error(p.Error())
		}
		c.reader.discard()
		if c.flush() == nil {
			c.hangUpMidCommand(0)
		}
	case errors.Is(err, errEvicted):
		if !c.session.Silenced() {
			c.session.Out.Error(errMemory)
		}
		rest := c.reader.discard()
		if _, err := c.send(); err == nil {
			c.abandon()
			c.hangUpMidCommand(rest)
		}
	case errors.Is(err, io.EOF): // of what it sends: it may read on, as one does that is fed by a pipe
		c.finishSending()
	case errors.Is(err, ErrCrossProtocol):
		if suppressed, ok := c.server.crossProtocolLog.allow(time.Now()); ok {
			c.server.Log.Warn("connection closed: a possible cross-protocol attack", "remote_addr", c.session.Peer.Remote, "suppressed", suppressed)
		}
	}
}

// hangUpWait is how long a connection that ends reads on, and hangUpBytes how much. The rest of a command that was refused while it came
// is read for discardMax, until the peer pauses for discardWait.
const (
	hangUpWait  = 100 * time.Millisecond
	hangUpBytes = 256 << 10
	discardWait = 5 * time.Second
	discardMax  = time.Minute
)

// hangUp ends the writing side once the peer has taken all replies, and reads away a little of what is still coming, so that the
// last one isn't lost to a reset.
func (c *conn) hangUp() {
	if c.finishSending() {
		c.endWriting(hangUpBytes, hangUpWait)
	}
}

// hangUpMidCommand is hangUp for a peer whose command was refused while it came. Most clients read no reply before they have sent everything, and would
// see a broken pipe instead of the error. Of an unauthenticated peer, it reads only the rest of the current argument, which has so many bytes.
func (c *conn) hangUpMidCommand(rest int) {
	switch {
	case !c.finishSending():
	case c.trusted || c.session.Authenticated():
		c.discardInput()
	case rest > 0:
		c.endWriting(int64(rest)+hangUpBytes, discardWait)
	default:
		c.endWriting(hangUpBytes, hangUpWait)
	}
}

// discardInput ends the writing side, and reads until the peer closes or pauses, or the server stops.
func (c *conn) discardInput() {
	half, ok := c.nc.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	for end := time.Now().Add(discardMax); time.Now().Before(end) && !c.server.draining.Load(); {
		idle := time.Now().Add(discardWait)
		_ = c.nc.SetReadDeadline(idle)
		n, err := io.CopyN(io.Discard, c.nc, readStep)
		woken := time.Now().Before(idle) // by wake, which sets a deadline
		if err != nil && (!errors.Is(err, os.ErrDeadlineExceeded) || n == 0 && !woken) {
			return
		}
		c.server.Yield()
	}
}

func (c *conn) endWriting(left int64, wait time.Duration) {
	half, ok := c.nc.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	for end := time.Now().Add(wait); left > 0 && time.Now().Before(end); {
		_ = c.nc.SetReadDeadline(end)
		n, err := io.CopyN(io.Discard, c.nc, left)
		if left -= n; !errors.Is(err, os.ErrDeadlineExceeded) { // of drain, which may come after ours
			return
		}
	}
}

// trySendError sends a connection that was cut an error as its last reply, from any goroutine, if nothing else is being executed or sent, and the
// socket takes it at once.
func (c *conn) trySendError(text string) {
	if c.busy.Load() || !c.out.writeMu.TryLock() {
		return
	}
	defer c.out.writeMu.Unlock()
	if !c.out.hasQueued() && c.tls == nil {
		c.control(func(fd int) { _, _ = syscall.Write(fd, []byte("-"+text+"\r\n")) })
	}
}

// stuck says why nothing will come of what is to be sent to the peer, empty when that may be taken yet, however slowly.
func (c *conn) stuck(now time.Time) string {
	d := c.server.Limits.WriteTimeout
	long := func(since int64) bool { return since != 0 && now.Sub(time.UnixMilli(since)) > d }
	switch {
	case long(c.writing.Load()) && c.vanished(d):
		return "its peer does not answer any more"
	case long(c.crowded.Load()) && (c.busy.Load() || c.unread()): // both wait for each other
		return "it sends more commands than there is room for replies, and reads none"
	}
	return ""
}

// overdue says why the connection must end at now, empty when it may go on.
func (c *conn) overdue(view *tenant.View, now time.Time) string {
	limits := &c.server.Limits
	if c.session.Waiting() && c.gone() {
		return "the peer is gone"
	}
	if view != nil && !c.session.Holds(view, now.UnixMilli()) {
		return "its token or namespace is gone"
	}
	// Also while it is busy: one that guesses tokens waits for its replies nearly all the time.
	since, anonymous := c.session.AnonymousSince()
	if anonymous && !c.trusted && !c.session.UsesSentinel() && view != nil && now.Sub(since) > limits.AuthTimeout {
		return "it did not authenticate"
	}
	if c.server.Executor.CutLate(c.session, now) {
		return "it does not read what it is sent"
	}
	if c.session.Subscribed() { // which it may be for as long as it likes
		return ""
	}
	if idle := time.Duration(c.server.Executor.Edge().IdleNanos.Load()); !c.busy.Load() && idle > 0 && now.Sub(c.session.LastActive()) > idle {
		return "idle"
	}
	return ""
}
