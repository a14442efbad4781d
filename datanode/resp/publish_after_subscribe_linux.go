package resp

import (
	"context"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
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
	// emptyBarriersMax is how many barriers without connections are kept that long. Any others are removed after one such check,
	// because each holds a descriptor. Keeping some spares a publisher that reconnects the listing of all the node's connections.
	emptyBarriersMax = 512
	marksBlock       = 64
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
// A scan that finds nothing lets every PUBLISH proceed that was read before the scan began. The publishers that a namespace has
// in an iteration of an event loop therefore share one scan and, if necessary, one wait.
//
// Only namespaces that publish have a barrier. It contains only that namespace's connections, so no tenant waits for
// another.
type subscribeBarrier struct {
	namespace uint64
	poller    machine.Poller
	buffers   *sync.Pool // The server's pool of *scanBuffers.
	used      atomic.Bool
	unused    int // Consecutive sweeps without a PUBLISH. Only the sweep goroutine uses it.

	mu      sync.Mutex // Guards the fields below.
	closed  bool
	conns   []*conn // Indexed by key, which is the user data of the connection's epoll events.
	free    []int32 // Unused keys.
	streams int     // The number of connections that have a stream in place of a socket.
	marks   []*[marksBlock]atomic.Bool
}

// scanBuffers is the scratch space of one search for SUBSCRIBEs. It is pooled, because every namespace that publishes has a barrier.
type scanBuffers struct {
	events [loopEvents]machine.Event
	peeked [peekBytes]byte
}

// takeScanBuffers returns buffers that the caller must put back into the pool.
func (b *subscribeBarrier) takeScanBuffers() *scanBuffers {
	if buffers, ok := b.buffers.Get().(*scanBuffers); ok {
		return buffers
	}
	return new(scanBuffers)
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

// markPipelineChecked records that the commands that were read have been executed, or contain no SUBSCRIBE.
func (m *barrierMember) markPipelineChecked() {
	if m.marked.Load() {
		m.rounds.Add(1)
		m.setMayHaveSubscribe(false)
	}
}

// publishBarrierWaitFunc is called before a PUBLISH. It returns a function that waits for the pending SUBSCRIBEs of the
// namespace's other connections, or nil if there are none.
func (c *conn) publishBarrierWaitFunc() (wait func(context.Context)) {
	if b := c.namespaceBarrier(); b != nil && len(b.findPending(c)) == 0 {
		return nil
	}
	return func(ctx context.Context) { c.server.waitForSubscribes(ctx, []*conn{c}, func(*conn) {}) }
}

// namespaceBarrier returns the barrier of a publisher's namespace, or nil if there is none yet.
func (c *conn) namespaceBarrier() *subscribeBarrier {
	namespace, _ := c.session.NamespaceID()
	found, ok := c.server.barriers.Load(namespace)
	if !ok {
		return nil
	}
	b := found.(*subscribeBarrier)
	b.used.Store(true)
	return b
}

// openBarrier returns the barrier of a namespace, and creates it if necessary.
func (s *Server) openBarrier(namespace uint64) (*subscribeBarrier, error) {
	poller, err := s.sockets.NewPoller(machine.LevelTriggered)
	if err != nil {
		return nil, err
	}
	b := &subscribeBarrier{namespace: namespace, poller: poller, buffers: &s.scanBuffers}
	b.used.Store(true) // A sweep must not remove it before its connections are added.
	if found, there := s.barriers.LoadOrStore(namespace, b); there {
		poller.Close()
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
	for {
		found, ok := c.server.barriers.Load(namespace)
		if !ok {
			c.leaveBarrier()
		} else {
			found.(*subscribeBarrier).add(c)
		}
		// If the barrier was replaced meanwhile, the steps above may have taken the connection out of the new one.
		if current, _ := c.server.barriers.Load(namespace); current == found {
			return
		}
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
		added = b.poller.Add(fd, key) == nil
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
		_ = b.poller.Remove(fd)
	})
}

// pendingSubscribe is a connection that has received a SUBSCRIBE and hasn't executed it yet.
type pendingSubscribe struct {
	conn   *conn
	rounds uint32 // The connection's barrierMember.rounds when the SUBSCRIBE was found.
}

// waitForSubscribes blocks until the connections of the publishers' namespace have executed the SUBSCRIBEs that they have received
// so far, or until barrierWaitMax has passed. It calls proceed once for each publisher, even if it panics.
func (s *Server) waitForSubscribes(ctx context.Context, publishers []*conn, proceed func(*conn)) {
	order, end := s.barrierWaits.Add(1), time.Now().Add(barrierWaitMax)
	for _, c := range publishers {
		c.barrier.waitOrder.Store(order)
	}
	isWaiting := func(c *conn) bool { return c.barrier.waitOrder.Load() == order }
	release := func(c *conn) {
		if c.barrier.waitOrder.CompareAndSwap(order, 0) {
			proceed(c)
		}
	}
	defer func() {
		for _, c := range publishers {
			release(c)
		}
	}()
	b := publishers[0].namespaceBarrier()
	if b == nil {
		namespace, _ := publishers[0].session.NamespaceID()
		var err error
		if b, err = s.openBarrier(namespace); err != nil {
			return // Without a barrier, the PUBLISH just doesn't wait.
		}
	}
	// A publisher may have a SUBSCRIBE behind its own PUBLISH. It then proceeds first, and the remaining publishers wait for it.
	var own, others []pendingSubscribe
	for _, p := range b.scanAll(order) {
		if isWaiting(p.conn) {
			own = append(own, p)
		} else {
			others = append(others, p)
		}
	}
	b.wait(ctx, others, order, end)
	for _, p := range own {
		release(p.conn)
	}
	if slices.ContainsFunc(publishers, isWaiting) {
		b.wait(ctx, own, order, end)
	}
}

// wait blocks until the listed SUBSCRIBEs have been executed, or until end. For a connection that keeps subscribing, it covers at most
// two pipelines: the pipeline already read, and the pipeline still in the socket. order is the publisher's waitOrder.
func (b *subscribeBarrier) wait(ctx context.Context, list []pendingSubscribe, order uint64, end time.Time) {
	isDone := func(p pendingSubscribe) bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		if p.conn.barrier.rounds.Load()-p.rounds >= 2 || p.conn.exemptFromBarrier(order) {
			return true
		}
		buffers := b.takeScanBuffers()
		defer b.buffers.Put(buffers)
		return !buffers.mayHaveUnreadSubscribe(p.conn) && !p.conn.barrier.marked.Load()
	}
	for spins := 0; len(list) > 0 && ctx.Err() == nil; spins++ {
		if spins < barrierSpins {
			runtime.Gosched()
		} else if time.Sleep(50 * time.Microsecond); time.Now().After(end) {
			return
		}
		list = slices.DeleteFunc(list, isDone)
	}
}

// findPending returns the connections that may have a pending SUBSCRIBE. It leaves out the publisher's own connection (by).
func (b *subscribeBarrier) findPending(by *conn) []pendingSubscribe {
	return slices.DeleteFunc(b.scanAll(by.barrier.waitOrder.Load()), func(p pendingSubscribe) bool { return p.conn == by })
}

// scanAll is scan without a limit, for a caller that doesn't hold b.mu.
func (b *subscribeBarrier) scanAll(order uint64) []pendingSubscribe {
	b.mu.Lock()
	defer b.mu.Unlock()
	list, _ := b.scan(order, math.MaxInt)
	return list
}

// scan returns the connections that may have a pending SUBSCRIBE, for a publisher with the given waitOrder. It gives up if more
// than peeksMax connections have unread input. b.mu must be held.
func (b *subscribeBarrier) scan(order uint64, peeksMax int) (list []pendingSubscribe, complete bool) {
	if b.closed {
		return nil, true
	}
	buffers := b.takeScanBuffers()
	defer b.buffers.Put(buffers)
	add := func(c *conn) {
		if !c.exemptFromBarrier(order) && b.isInNamespace(c) {
			list = append(list, pendingSubscribe{c, c.barrier.rounds.Load()})
		}
	}
	// If more sockets are ready than fit into events, successive epoll calls return them round-robin.
	for left := len(b.conns); left > 0; left -= len(buffers.events) {
		n := b.poller.TryWait(buffers.events[:])
		peeksMax -= n
		if peeksMax < 0 {
			return nil, false
		}
		for _, e := range buffers.events[:n] {
			if c := b.conns[e.Key()]; c != nil && buffers.mayHaveUnreadSubscribe(c) {
				add(c)
			}
		}
		if n < len(buffers.events) {
			break
		}
	}
	for i := 0; b.streams > 0 && i < len(b.conns); i++ {
		if c := b.conns[i]; c != nil && c.stream != nil && c.hasUnreadInput() {
			if peeksMax--; peeksMax < 0 {
				return nil, false
			}
			if buffers.mayHaveUnreadSubscribe(c) {
				add(c)
			}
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
	return list, true
}

// exemptFromBarrier reports whether a publisher whose waitOrder is own should skip waiting for c. It should if c is blocked in a
// command, has been stalled by a slow client for more than aheadWait, or is itself a waiting publisher. Of two waiting
// publishers, only the later waits for the earlier, which prevents a deadlock.
func (c *conn) exemptFromBarrier(own uint64) bool {
	other, since := c.barrier.waitOrder.Load(), c.out.blockedSince.Load()
	return c.session.Waiting() || since != 0 && time.Now().UnixMilli()-since > aheadWait.Milliseconds() || other != 0 && (own == 0 || own < other)
}

// mayHaveUnreadSubscribe reports whether a connection's socket or stream may contain a SUBSCRIBE.
func (b *scanBuffers) mayHaveUnreadSubscribe(c *conn) (yes bool) {
	if c.stream != nil {
		return c.stream.BufferBytes() > 0 && mentionsSubscribe(b.peeked[:c.stream.Peek(b.peeked[:])])
	}
	c.withFD(func(fd int) {
		n, err := c.server.sockets.Peek(fd, b.peeked[:])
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
	emptyBarriers := 0
	s.barriers.Range(func(namespace, found any) bool {
		b := found.(*subscribeBarrier)
		b.unused++
		if b.used.Swap(false) {
			b.unused = 0
		}
		if b.unused == 0 && !all {
			return true
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		empty := len(b.free) == len(b.conns)
		if empty {
			emptyBarriers++
		}
		surplus := empty && emptyBarriers > emptyBarriersMax
		if all || surplus || b.unused > barrierIdleSweeps {
			s.barriers.Delete(namespace)
			b.close()
		}
		return true
	})
}

// close frees the barrier. b.mu must be held.
func (b *subscribeBarrier) close() {
	b.closed = true
	b.poller.Close()
	for _, c := range b.conns {
		if c != nil {
			c.barrier.mark.Store(nil)
		}
	}
	b.conns, b.marks = nil, nil
}
