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
	// barrierWaitMax bounds how long a PUBLISH waits for others' SUBSCRIBE, and barrierSpins how often it looks again at once.
	barrierWaitMax = time.Second
	barrierSpins   = 50
	// peekBytes of what has arrived on a connection are looked at: a SUBSCRIBE behind more than that has no order with a PUBLISH.
	peekBytes = 16 << 10
	// barrierIdleSweeps is after how many sweeps without a PUBLISH a namespace's arrivals aren't watched any more.
	barrierIdleSweeps = 60
	marksBlock        = 256
)

// subscribeBarrier tell which connections of a namespace may have a SUBSCRIBE that has arrived and isn't executed.
//
// Redis executes commands in the order in which they reach it, and its clients count on one case of that: they subscribe on one
// connection, don't wait for the confirmation, and publish on another. Here connections are served side by side, and a PUBLISH could be
// quicker than a SUBSCRIBE that had arrived before it was sent. So a PUBLISH asks where there is one, and waits for it.
//
// A SUBSCRIBE is in the socket first, and the kernel tells in one call which sockets have something; what that is, is peeked at. Then it
// is taken from there, and executed a little later. Whoever reads from a socket marks the connection before that, and takes the mark away
// once it has seen that there is no SUBSCRIBE, or has executed it. So who asks the kernel first, and looks at the marks then, misses none.
// An edge-triggered epoll would miss some: it doesn't tell of what was read meanwhile.
//
// Only namespaces that publish have arrivals, and only their own connections are in them, so no tenant waits for another.
type subscribeBarrier struct {
	namespace uint64
	ep        int // of epoll
	used      atomic.Bool
	unused    int           // sweeps; the sweeper's
	scans     atomic.Uint64 // that have begun

	mu     sync.Mutex // guards what follows
	closed bool
	clean  uint64  // the last look that has found no SUBSCRIBE at all
	conns  []*conn // by the key of their events
	free   []int32 // keys
	marks  []*[marksBlock]atomic.Bool
	events [loopEvents]syscall.EpollEvent
	peeked [peekBytes]byte
}

// barrierMember is a connection's part of that.
type barrierMember struct {
	// marked says that something was taken from the socket that may be a SUBSCRIBE, and isn't executed.
	marked    atomic.Bool
	mark      atomic.Pointer[atomic.Bool] // shows that to the arrivals that the connection is in; it may be behind
	rounds    atomic.Uint32               // batches with a SUBSCRIBE that were executed
	waitOrder atomic.Uint64               // not 0 while a PUBLISH waits for others; it grows with the time of its begin

	mu  sync.Mutex // guards what follows; taken before that of arrivals
	in  *subscribeBarrier
	key int32
}

// setMarked says that something is about to be taken from the socket, or, with false, that there is no SUBSCRIBE in what was.
func (a *barrierMember) setMarked(may bool) {
	a.marked.Store(may)
	if mark := a.mark.Load(); mark != nil {
		mark.Store(may)
	}
}

// executed says that what was taken is executed.
func (a *barrierMember) executed() {
	if a.marked.Load() {
		a.rounds.Add(1)
		a.setMarked(false)
	}
}

// publishBarrier returns how to wait until what other connections of the namespace have subscribed to holds, nil if it does.
func (c *conn) publishBarrier() (wait func(context.Context)) {
	namespace, _ := c.session.Owner()
	found, ok := c.server.barriers.Load(namespace)
	if !ok {
		return func(ctx context.Context) {
			if a, err := c.server.openBarrier(namespace); err == nil { // else no order is kept
				a.wait(ctx, c)
			}
		}
	}
	a := found.(*subscribeBarrier)
	a.used.Store(true)
	if len(a.scan(c)) == 0 {
		return nil
	}
	return func(ctx context.Context) { a.wait(ctx, c) }
}

// openBarrier makes the arrivals of a namespace.
func (s *Server) openBarrier(namespace uint64) (*subscribeBarrier, error) {
	ep, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create epoll: %w", err)
	}
	a := &subscribeBarrier{namespace: namespace, ep: ep}
	if found, there := s.barriers.LoadOrStore(namespace, a); there {
		_ = syscall.Close(ep)
		return found.(*subscribeBarrier), nil
	}
	for _, c := range s.list() { // who enters the namespace from now on joins by itself
		if a.has(c) {
			a.add(c)
		}
	}
	return a, nil
}

// has reports whether a connection is one of the namespace, or will be with its first command.
func (a *subscribeBarrier) has(c *conn) bool {
	namespace, _ := c.session.Owner()
	return namespace == a.namespace || namespace == 0 && c.trusted && c.server.openNamespace() == a.namespace
}

// openNamespace is that of peers without a token, 0 if there is none.
func (s *Server) openNamespace() uint64 {
	if v := s.Views.Current(); v != nil {
		if g, ok := v.OpenGrant(); ok {
			return g.NamespaceID
		}
	}
	return 0
}

// joinBarrier makes a connection that has entered a namespace known to its arrivals, if there are any, and to no others.
func (c *conn) joinBarrier(namespace uint64) {
	if a, ok := c.server.barriers.Load(namespace); ok {
		a.(*subscribeBarrier).add(c)
	} else {
		c.leaveBarrier()
	}
}

// add takes in a connection that is one of the namespace.
func (a *subscribeBarrier) add(c *conn) {
	c.barrier.mu.Lock()
	defer c.barrier.mu.Unlock()
	if c.barrier.in == a || !a.has(c) {
		return
	}
	c.leaveBarrierLocked()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return
	}
	if len(a.free) == 0 {
		a.free = append(a.free, int32(len(a.conns)))
		a.conns = append(a.conns, nil)
		if len(a.conns) > len(a.marks)*marksBlock {
			a.marks = append(a.marks, new([marksBlock]atomic.Bool))
		}
	}
	key := a.free[len(a.free)-1]
	c.control(func(fd int) {
		e := syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: key}
		if syscall.EpollCtl(a.ep, syscall.EPOLL_CTL_ADD, fd, &e) != nil { // it ends with the socket, whatever number that has by then
			return
		}
		a.free = a.free[:len(a.free)-1]
		a.conns[key] = c
		c.barrier.in, c.barrier.key = a, key
		mark := a.markOf(key)
		c.barrier.mark.Store(mark)
		mark.Store(true) // something may have been taken before
	})
}

func (a *subscribeBarrier) markOf(key int32) *atomic.Bool {
	return &a.marks[key/marksBlock][key%marksBlock]
}

// leaveBarrier has nobody ask for a connection that has ended, or goes to another namespace.
func (c *conn) leaveBarrier() {
	c.barrier.mu.Lock()
	defer c.barrier.mu.Unlock()
	c.leaveBarrierLocked()
}

// leaveBarrierLocked is part with the arrival's lock held.
func (c *conn) leaveBarrierLocked() {
	a := c.barrier.in
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	c.barrier.in = nil
	if a.closed {
		return
	}
	c.barrier.mark.Store(nil)
	key := c.barrier.key
	a.conns[key] = nil
	a.markOf(key).Store(false)
	a.free = append(a.free, key)
	c.control(func(fd int) { // else it couldn't come back; under a number that it had before it stays, and tells of nobody
		_ = syscall.EpollCtl(a.ep, syscall.EPOLL_CTL_DEL, fd, nil)
	})
}

// pendingSubscribe is a connection on which a SUBSCRIBE has arrived that isn't executed.
type pendingSubscribe struct {
	conn   *conn
	rounds uint32 // when it was found
}

// wait waits until the SUBSCRIBEs are executed that others have sent by now. What they send on holds nobody up: a connection executes
// what it has taken, and then what had arrived by then.
func (a *subscribeBarrier) wait(ctx context.Context, by *conn) {
	by.barrier.waitOrder.Store(by.server.barrierWaits.Add(1))
	defer by.barrier.waitOrder.Store(0)
	list, end := a.scan(by), time.Now().Add(barrierWaitMax)
	for spins := 0; len(list) > 0 && ctx.Err() == nil; spins++ {
		if spins < barrierSpins {
			runtime.Gosched()
		} else if time.Sleep(50 * time.Microsecond); time.Now().After(end) {
			return
		}
		a.mu.Lock()
		list = slices.DeleteFunc(list, func(p pendingSubscribe) bool {
			return p.conn.barrier.rounds.Load()-p.rounds >= 2 || p.conn.excused(by) || !a.unreadSubscribe(p.conn) && !p.conn.barrier.marked.Load()
		})
		a.mu.Unlock()
	}
}

// scan returns the other connections that may have a SUBSCRIBE which has arrived and isn't executed.
func (a *subscribeBarrier) scan(by *conn) (list []pendingSubscribe) {
	before := a.scans.Load()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || a.clean > before { // one look serves all who have come before it
		return nil
	}
	look, found := a.scans.Add(1), false
	defer func() {
		if !found {
			a.clean = look
		}
	}()
	add := func(c *conn) {
		found = true
		if c != by && !c.excused(by) && a.has(c) {
			list = append(list, pendingSubscribe{c, c.barrier.rounds.Load()})
		}
	}
	for left := len(a.conns); left > 0; left -= len(a.events) { // where there are more than it tells at once, the kernel goes round
		// A raw call keeps Go's processor: it doesn't wait.
		n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(a.ep), uintptr(unsafe.Pointer(&a.events[0])), uintptr(len(a.events)), 0, 0, 0)
		for i := 0; errno == 0 && i < int(n); i++ {
			if c := a.conns[a.events[i].Fd]; c != nil && a.unreadSubscribe(c) {
				add(c)
			}
		}
		if errno != 0 || int(n) < len(a.events) {
			break
		}
	}
	for i, block := range a.marks {
		for k := range block {
			if !block[k].Load() {
				continue
			}
			if c := a.conns[i*marksBlock+k]; c != nil && c.barrier.marked.Load() {
				add(c)
			}
		}
	}
	return list
}

// excused reports whether nobody waits for c on behalf of by: it waits itself, for others or, longer than for a peer that reads, for its
// peer, or for by.
func (c *conn) excused(by *conn) bool {
	own, other, since := by.barrier.waitOrder.Load(), c.barrier.waitOrder.Load(), c.awaits.Load()
	return c.session.Waiting() || since != 0 && time.Now().UnixMilli()-since > aheadWait.Milliseconds() || other != 0 && (own == 0 || own < other)
}

// unreadSubscribe reports whether there is a SUBSCRIBE in a connection's socket. The lock is held.
func (a *subscribeBarrier) unreadSubscribe(c *conn) (yes bool) {
	c.control(func(fd int) {
		n, _, err := unix.Recvfrom(fd, a.peeked[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		switch {
		case err != nil || n <= 0:
		case c.tls != nil: // nobody can tell, but for the size
			yes = n < startBytes
		default:
			yes = mentionsSubscribe(a.peeked[:n])
		}
	})
	return yes
}

// sweepBarriers forgets those of namespaces that don't publish any more, or all.
func (s *Server) sweepBarriers(all bool) {
	s.barriers.Range(func(namespace, found any) bool {
		a := found.(*subscribeBarrier)
		if a.unused++; a.used.Swap(false) {
			a.unused = 0
		}
		if all || a.unused > barrierIdleSweeps {
			s.barriers.Delete(namespace)
			a.close()
		}
		return true
	})
}

func (a *subscribeBarrier) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	_ = syscall.Close(a.ep)
	for _, c := range a.conns {
		if c != nil {
			c.barrier.mark.Store(nil)
		}
	}
	a.conns, a.marks = nil, nil
}
