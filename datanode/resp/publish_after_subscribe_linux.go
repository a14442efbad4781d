package resp

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// barrierWaitMax bounds how long a PUBLISH waits for SUBSCRIBEs. It rechecks barrierSpins times before it starts to
	// sleep between checks.
	barrierWaitMax = time.Second
	barrierSpins   = 50
	// peekBytes is how much of a socket's unread data is searched for a SUBSCRIBE. A PUBLISH doesn't wait for a
	// SUBSCRIBE beyond that offset.
	peekBytes = 16 << 10
	// barrierIdleSweeps is the number of periodic checks without a PUBLISH after which a namespace's barrier is
	// removed.
	barrierIdleSweeps = 60
	marksBlock        = 256
)

// subscribeBarrier makes a PUBLISH wait for the SUBSCRIBEs of its namespace that have reached the server but have not
// been executed yet.
//
// Redis executes commands in the order in which they arrive, and clients rely on one case of that: they subscribe on
// one connection, don't wait for the confirmation, and publish on another. Atoll serves connections concurrently, so
// the PUBLISH could overtake a SUBSCRIBE that arrived before the PUBLISH was sent.
//
// A pending SUBSCRIBE is in one of two places:
//
//   - In the socket. One epoll call lists the sockets with unread data, and MSG_PEEK shows that data.
//   - In the connection's read buffer. A reader marks the connection before it reads from the socket. It clears the
//     mark once it has seen that there is no SUBSCRIBE, or has executed it.
//
// A publisher checks the sockets first and the marks second, so it can't miss a SUBSCRIBE that moves from one to the
// other. The epoll instance is level-triggered, because an edge-triggered one could miss data.
//
// A scan that finds nothing clears every PUBLISH that was read before the scan began. An event loop therefore scans once for
// all the publishers that a namespace has in an iteration.
//
// Only namespaces that publish have a barrier. It contains only that namespace's connections, so no tenant waits for
// another.
type subscribeBarrier struct {
	namespace uint64
	ep        int // The epoll descriptor.
	used      atomic.Bool
	unused    int // Consecutive sweeps without a PUBLISH. Only the sweep goroutine uses it.

	mu      sync.Mutex // Guards the fields below.
	closed  bool
	clean   uint64  // Number of the last scan that found no SUBSCRIBE at all.
	conns   []*conn // Indexed by key, which is the user data of the connection's epoll events.
	free    []int32 // Unused keys.
	streams int     // The number of connections that have a stream in place of a socket.
	marks   []*[marksBlock]atomic.Bool
	events  [loopEvents]syscall.EpollEvent
	peeked  [peekBytes]byte
}

// barrierMember is a connection's state for the subscribeBarrier of its namespace.
type barrierMember struct {
	// marked is true while the connection has read data that may contain a SUBSCRIBE, and hasn't executed it yet.
	marked    atomic.Bool
	mark      atomic.Pointer[atomic.Bool] // The barrier's copy of marked, which is faster to scan. It may lag.
	rounds    atomic.Uint32               // Number of executed pipelines that may have contained a SUBSCRIBE.
	waitOrder atomic.Uint64               // Nonzero while this connection's PUBLISH waits. Later waits have higher numbers.

	mu  sync.Mutex // Guards the fields below. It is locked before subscribeBarrier.mu.
	in  *subscribeBarrier
	key int32
}

// setMayHaveSubscribe is called with true before a read from the socket, and with false once the data that was read is known to
// contain no pending SUBSCRIBE.
func (m *barrierMember) setMayHaveSubscribe(may bool) {
	m.marked.Store(may)
	if mark := m.mark.Load(); mark != nil {
		mark.Store(may)
	}
}

// markExecuted records that the commands that were read have been executed.
func (m *barrierMember) markExecuted() {
	if m.marked.Load() {
		m.rounds.Add(1)
		m.setMayHaveSubscribe(false)
	}
}

// publishBarrierWaitFunc is called before a PUBLISH. It returns a function that waits for the pending SUBSCRIBEs of the
// namespace's other connections, or nil if there are none.
func (c *conn) publishBarrierWaitFunc() (wait func(context.Context)) {
	return c.barrierWaitFuncSince(c.server.barrierScans.Load())
}

// barrierWaitFuncSince is publishBarrierWaitFunc for a PUBLISH that had been read when Server.barrierScans was since.
func (c *conn) barrierWaitFuncSince(since uint64) (wait func(context.Context)) {
	namespace, _ := c.session.NamespaceID()
	found, ok := c.server.barriers.Load(namespace)
	if !ok {
		return func(ctx context.Context) {
			if b, err := c.server.openBarrier(namespace); err == nil { // Without a barrier, the PUBLISH just doesn't wait.
				b.wait(ctx, c)
			}
		}
	}
	b := found.(*subscribeBarrier)
	b.used.Store(true)
	if len(b.findPendingSince(c, since)) == 0 {
		return nil
	}
	return func(ctx context.Context) { b.wait(ctx, c) }
}

// openBarrier returns the barrier of a namespace, and creates it if necessary.
func (s *Server) openBarrier(namespace uint64) (*subscribeBarrier, error) {
	ep, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create epoll: %w", err)
	}
	b := &subscribeBarrier{namespace: namespace, ep: ep}
	if found, there := s.barriers.LoadOrStore(namespace, b); there {
		_ = syscall.Close(ep)
		return found.(*subscribeBarrier), nil
	}
	for _, c := range s.listConns() { // Connections that enter the namespace later call joinBarrier themselves.
		if b.isInNamespace(c) {
			b.add(c)
		}
	}
	return b, nil
}

// isInNamespace reports whether a connection is in the barrier's namespace, or will enter it with its first command.
func (b *subscribeBarrier) isInNamespace(c *conn) bool {
	namespace, _ := c.session.NamespaceID()
	return c.link.Load() == nil && (namespace == b.namespace || namespace == 0 && c.trusted && c.server.tokenlessNamespace() == b.namespace)
}

// tokenlessNamespace returns the id of the namespace that local clients may use without a token, or 0 if there is none.
func (s *Server) tokenlessNamespace() uint64 {
	if v := s.Views.Current(); v != nil {
		if g, ok := v.AnonymousGrant(); ok {
			return g.NamespaceID
		}
	}
	return 0
}

// joinBarrier is called when a connection enters a namespace. It moves the connection from its previous barrier, if
// any, to that namespace's barrier, if any.
func (c *conn) joinBarrier(namespace uint64) {
	if b, ok := c.server.barriers.Load(namespace); ok {
		b.(*subscribeBarrier).add(c)
	} else {
		c.leaveBarrier()
	}
}

// add adds a connection to the barrier if it belongs to the namespace.
func (b *subscribeBarrier) add(c *conn) {
	c.barrier.mu.Lock()
	defer c.barrier.mu.Unlock()
	if c.barrier.in == b || !b.isInNamespace(c) {
		return
	}
	c.leaveBarrierLocked()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return
	}
	if len(b.free) == 0 {
		b.free = append(b.free, int32(len(b.conns)))
		b.conns = append(b.conns, nil)
		if len(b.conns) > len(b.marks)*marksBlock {
			b.marks = append(b.marks, new([marksBlock]atomic.Bool))
		}
	}
	key := b.free[len(b.free)-1]
	added := c.stream != nil
	c.withFD(func(fd int) {
		// An epoll registration belongs to the socket, so it survives the change of descriptor when the connection
		// moves to an event loop.
		added = syscall.EpollCtl(b.ep, syscall.EPOLL_CTL_ADD, fd, &syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: key}) == nil
	})
	if !added {
		return
	}
	if c.stream != nil {
		b.streams++
	}
	b.free = b.free[:len(b.free)-1]
	b.conns[key] = c
	c.barrier.in, c.barrier.key = b, key
	mark := b.mayHaveSubscribeFlag(key)
	c.barrier.mark.Store(mark)
	mark.Store(true) // The connection may have read a SUBSCRIBE before it was added.
}

func (b *subscribeBarrier) mayHaveSubscribeFlag(key int32) *atomic.Bool {
	return &b.marks[key/marksBlock][key%marksBlock]
}

// leaveBarrier removes a connection from its barrier when it closes or changes its namespace.
func (c *conn) leaveBarrier() {
	c.barrier.mu.Lock()
	defer c.barrier.mu.Unlock()
	c.leaveBarrierLocked()
}

// leaveBarrierLocked is leaveBarrier for a caller that holds c.barrier.mu.
func (c *conn) leaveBarrierLocked() {
	b := c.barrier.in
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	c.barrier.in = nil
	if b.closed {
		return
	}
	c.barrier.mark.Store(nil)
	key := c.barrier.key
	b.conns[key] = nil
	b.mayHaveSubscribeFlag(key).Store(false)
	b.free = append(b.free, key)
	if c.stream != nil {
		b.streams--
	}
	// Unregister the socket, or adding it again would fail. If its descriptor has changed since it was added, the old
	// registration stays. That is harmless, because a scan checks the connection behind each event.
	c.withFD(func(fd int) {
		_ = syscall.EpollCtl(b.ep, syscall.EPOLL_CTL_DEL, fd, nil)
	})
}

// pendingSubscribe is a connection that has received a SUBSCRIBE and hasn't executed it yet.
type pendingSubscribe struct {
	conn   *conn
	rounds uint32 // The connection's barrierMember.rounds when the SUBSCRIBE was found.
}

// wait blocks the publishing connection (by) until the other connections have executed the SUBSCRIBEs that they have
// received so far, or until barrierWaitMax has passed. For a connection that keeps subscribing, wait covers at most two
// pipelines: the pipeline already read, and the pipeline still in the socket.
func (b *subscribeBarrier) wait(ctx context.Context, by *conn) {
	by.barrier.waitOrder.Store(by.server.barrierWaits.Add(1))
	defer by.barrier.waitOrder.Store(0)
	list, end := b.findPending(by), time.Now().Add(barrierWaitMax)
	for spins := 0; len(list) > 0 && ctx.Err() == nil; spins++ {
		if spins < barrierSpins {
			runtime.Gosched()
		} else if time.Sleep(50 * time.Microsecond); time.Now().After(end) {
			return
		}
		b.mu.Lock()
		list = slices.DeleteFunc(list, func(p pendingSubscribe) bool {
			return p.conn.barrier.rounds.Load()-p.rounds >= 2 || p.conn.exemptFromBarrier(by) || !b.mayHaveUnreadSubscribe(p.conn) && !p.conn.barrier.marked.Load()
		})
		b.mu.Unlock()
	}
}

// findPending returns the connections that may have a pending SUBSCRIBE. It leaves out the publisher's own connection (by).
func (b *subscribeBarrier) findPending(by *conn) []pendingSubscribe {
	return b.findPendingSince(by, by.server.barrierScans.Load())
}

// findPendingSince is findPending for a PUBLISH that had been read when Server.barrierScans was since.
func (b *subscribeBarrier) findPendingSince(by *conn, since uint64) (list []pendingSubscribe) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || b.clean > since {
		return nil
	}
	number, found := by.server.barrierScans.Add(1), false
	defer func() {
		if !found {
			b.clean = number
		}
	}()
	add := func(c *conn) {
		found = true
		if c != by && !c.exemptFromBarrier(by) && b.isInNamespace(c) {
			list = append(list, pendingSubscribe{c, c.barrier.rounds.Load()})
		}
	}
	// If more sockets are ready than fit into events, successive epoll calls return them round-robin.
	for left := len(b.conns); left > 0; left -= len(b.events) {
		// The call doesn't block, so a raw system call can skip the Go scheduler.
		n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(b.ep), uintptr(unsafe.Pointer(&b.events[0])), uintptr(len(b.events)), 0, 0, 0)
		for i := 0; errno == 0 && i < int(n); i++ {
			if c := b.conns[b.events[i].Fd]; c != nil && b.mayHaveUnreadSubscribe(c) {
				add(c)
			}
		}
		if errno != 0 || int(n) < len(b.events) {
			break
		}
	}
	for i := 0; b.streams > 0 && i < len(b.conns); i++ {
		if c := b.conns[i]; c != nil && c.stream != nil && b.mayHaveUnreadSubscribe(c) {
			add(c)
		}
	}
	for i, block := range b.marks {
		for k := range block {
			if !block[k].Load() {
				continue
			}
			if c := b.conns[i*marksBlock+k]; c != nil && c.barrier.marked.Load() {
				add(c)
			}
		}
	}
	return list
}

// exemptFromBarrier reports whether the publishing connection (by) should skip waiting for c. It should if c is blocked in a
// command, has been stalled by a slow client for more than aheadWait, or is itself a waiting publisher. Of two waiting
// publishers, only the later waits for the earlier, which prevents a deadlock.
func (c *conn) exemptFromBarrier(by *conn) bool {
	own, other, since := by.barrier.waitOrder.Load(), c.barrier.waitOrder.Load(), c.out.blockedSince.Load()
	return c.session.Waiting() || since != 0 && time.Now().UnixMilli()-since > aheadWait.Milliseconds() || other != 0 && (own == 0 || own < other)
}

// mayHaveUnreadSubscribe reports whether a connection's socket or stream may contain a SUBSCRIBE. b.mu must be held.
func (b *subscribeBarrier) mayHaveUnreadSubscribe(c *conn) (yes bool) {
	if c.stream != nil {
		return c.stream.BufferBytes() > 0 && mentionsSubscribe(b.peeked[:c.stream.Peek(b.peeked[:])])
	}
	c.withFD(func(fd int) {
		n, _, err := unix.Recvfrom(fd, b.peeked[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		switch {
		case err != nil || n <= 0:
		case c.tls != nil: // TLS data is opaque, so assume that any short message may be a SUBSCRIBE.
			yes = n < startBytes
		default:
			yes = mentionsSubscribe(b.peeked[:n])
		}
	})
	return yes
}

// sweepBarriers removes the barriers of namespaces that have stopped publishing, or all barriers if all is set.
func (s *Server) sweepBarriers(all bool) {
	s.barriers.Range(func(namespace, found any) bool {
		b := found.(*subscribeBarrier)
		if b.unused++; b.used.Swap(false) {
			b.unused = 0
		}
		if all || b.unused > barrierIdleSweeps {
			s.barriers.Delete(namespace)
			b.close()
		}
		return true
	})
}

func (b *subscribeBarrier) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	_ = syscall.Close(b.ep)
	for _, c := range b.conns {
		if c != nil {
			c.barrier.mark.Store(nil)
		}
	}
	b.conns, b.marks = nil, nil
}
