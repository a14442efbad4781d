package resp

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/tidwall/redcon"
)

const (
	// loopEvents is how many connections one turn of a loop serves.
	loopEvents = 128
	// iterationCommands end a turn's reading: with them it takes some milliseconds.
	iterationCommands = 4096
	// lateAfter is how long a turn may take before another goroutine goes on with its loop: longer than the kernel keeps a
	// thread waiting for a processor, since another one would have it wait longer.
	lateAfter = 20 * time.Millisecond
	// stallAfter is how long a turn may wait for others.
	stallAfter = 500 * time.Microsecond
	// yieldEvery is after how many turns without a wait a loop lets other goroutines run.
	yieldEvery = 8
	// After coldBatches in a row that have waited for the disk their connections get goroutines, which wait at the same time.
	coldBatches = 3
	// sparesMax workers are kept. Under load visitors and helpers come and go all the time, and a new worker has to grow all its buffers.
	sparesMax = 4

	edgeTriggered = syscall.EPOLLET & 0xffffffff
)

// loop serves parked connections: it waits for all of them at once, and executes what has arrived on them together.
// One worker at a time polls; what it then does may take long, and another one polls meanwhile.
type loop struct {
	server *Server
	ep     int // of epoll. Go's own poller doesn't know it: it would wake a thread for each event, also while the loop works
	wakeFD int // an eventfd among the polled, which wakes the one that polls

	// Replies have a batcher of their own, since syncers send them while a worker reads.
	reads, writes *aioBatcher

	lastIteration atomic.Int64 // when the last turn began, in nanoseconds after the server was born
	mu            sync.Mutex
	conns         []*conn // by file descriptor
	tenants       map[uint64]*loopTenant
	iteration     uint64  // number of the last one that ration has seen
	posted        []*conn // to be looked at without an event
	requeued      []*conn // claimed already, by a worker that is done with what it has read
	polling       bool
	blocked       bool // the one that polls does nothing but wait
	signaled      bool // and has been woken
	closed        bool
	cold          int       // runs in a row that have waited for the disk
	spares        []*worker // that have ended, with what they have to reuse
	standIn       *worker   // that Yield has started
	workers       sync.WaitGroup
	commitWaiters [command.Levels]commitWaiter // by what their replies wait for
}

// newLoops returns the loops of a server; none if they can't be had.
func newLoops(s *Server) []*loop {
	loops := make([]*loop, 0, s.Limits.Threads)
	for range s.Limits.Threads {
		l, err := newLoop(s)
		if err != nil {
			s.Log.Warn("connections are served without an event loop", "err", err)
			closeLoops(loops)
			return nil
		}
		loops = append(loops, l)
	}
	if err := openBatchers(loops); err != nil {
		s.Log.Info("transfers on sockets are made one by one, which costs up to a fifth of the speed", "err", err)
	}
	s.raised.Store(reserveProcessor(len(loops)))
	for _, l := range loops {
		l.workers.Add(1)
		go newWorker(l).run(nil)
	}
	return loops
}

// openBatchers gives loops their batchers, until there is none to be had.
func openBatchers(loops []*loop) (err error) {
	for _, l := range loops {
		if l.reads, err = openBatcher(l.server.Log); err != nil {
			return err
		}
		if l.writes, err = openBatcher(l.server.Log); err != nil {
			return err
		}
	}
	return nil
}

func newLoop(s *Server) (*loop, error) {
	ep, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create epoll: %w", err)
	}
	l := &loop{server: s, ep: ep, wakeFD: -1, tenants: make(map[uint64]*loopTenant)}
	if err := l.openWakeFD(); err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

// openWakeFD makes the bell.
func (l *loop) openWakeFD() error {
	r, _, errno := syscall.Syscall(syscall.SYS_EVENTFD2, 0, syscall.O_CLOEXEC|syscall.O_NONBLOCK, 0)
	if errno != 0 {
		return fmt.Errorf("create eventfd: %w", errno)
	}
	l.wakeFD = int(r)
	if err := l.add(l.wakeFD); err != nil {
		return fmt.Errorf("poll eventfd: %w", err)
	}
	return nil
}

func (l *loop) add(fd int) error {
	return syscall.EpollCtl(l.ep, syscall.EPOLL_CTL_ADD, fd, &syscall.EpollEvent{
		Events: syscall.EPOLLIN | syscall.EPOLLRDHUP | edgeTriggered, Fd: int32(fd),
	})
}

func (l *loop) close() {
	l.reads.close()
	l.writes.close()
	_ = syscall.Close(l.ep)
	if l.wakeFD >= 0 {
		_ = syscall.Close(l.wakeFD)
	}
}

// closeLoops ends loops whose connections have all ended.
func closeLoops(loops []*loop) {
	var shutting sync.WaitGroup // the kernel takes tens of milliseconds to close a batcher
	defer shutting.Wait()
	for _, l := range loops {
		l.mu.Lock()
		l.closed = true
		l.wakePoller()
		l.mu.Unlock()
		l.workers.Wait()
		shutting.Go(l.close)
	}
}

// wakePoller wakes the worker that polls, if it waits. The lock is held.
func (l *loop) wakePoller() {
	if l.blocked && !l.signaled {
		l.signaled = true
		one := [8]byte{1}
		_, _ = syscall.Write(l.wakeFD, one[:]) // a full counter wakes too
	}
}

// post has a connection looked at.
func (l *loop) post(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.posted = append(l.posted, c)
	l.wakePoller()
}

// requeue has a connection looked at that its worker has claimed.
func (l *loop) requeue(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requeued = append(l.requeued, c)
	l.wakePoller()
}

// park hands a connection that has answered what it has read over to a loop, and reports whether it could: then the
// caller has nothing more to do with it.
func (c *conn) park() bool {
	s := c.server
	if c.parkDelay > 0 || !c.out.idle() {
		c.parkDelay = max(0, c.parkDelay-1)
		return false
	}
	c.parkDelay = parkAfter
	sc, ok := c.raw.(syscall.Conn)
	if !ok || c.nc != c.raw || !(c.trusted || c.session.Authenticated()) {
		return false
	}
	s.startLoops.Do(func() { s.loops.Store(new(newLoops(s))) })
	loops := *s.loops.Load()
	if len(loops) == 0 {
		return false
	}
	raw, err := sc.SyscallConn()
	if err != nil || !c.stopPushes() {
		return false
	}
	fd := -1
	if err := raw.Control(func(own uintptr) { fd, err = dup(own) }); err != nil || fd < 0 {
		return false
	}
	c.session.Slim()
	if c.account() != nil {
		_ = syscall.Close(fd)
		return false
	}
	l := loops[int(s.parked.Add(1))%len(loops)]
	l.register(fd, c)
	c.mu.Lock()
	if c.ended || s.draining.Load() || l.add(fd) != nil {
		c.mu.Unlock()
		l.unregister(fd)
		_ = syscall.Close(fd)
		return false
	}
	_ = c.raw.Close() // takes it from Go's poller; the duplicate keeps it open
	c.fd, c.loop = fd, l
	c.mu.Unlock()
	c.state.Store(stateIdle)
	l.post(c) // what has arrived meanwhile, or is in the buffer, makes no event
	return true
}

func dup(fd uintptr) (int, error) {
	r, _, errno := syscall.Syscall(syscall.SYS_FCNTL, fd, syscall.F_DUPFD_CLOEXEC, 0)
	if errno != 0 {
		return -1, errno
	}
	return int(r), nil
}

// detach takes a claimed connection away from its loop, and gives the caller its descriptor. c.mu is held until the connection has another
// one, or is closed: whoever wants to know something of it meanwhile waits.
func (c *conn) detach() int {
	fd := c.fd
	c.state.Store(stateUnparked)
	c.loop.unregister(fd)
	_ = syscall.EpollCtl(c.loop.ep, syscall.EPOLL_CTL_DEL, fd, nil) // it is there
	c.fd = 0
	return fd
}

// unpark gives a claimed connection a goroutine, which executes cmds first, and goes on.
func (c *conn) unpark(cmds []redcon.Command) {
	if err := c.toGoPoller(); err != nil {
		c.server.Log.Warn("connection dropped: it can't be polled", "session", c.session.ID, "err", err)
		c.endSending()
		c.finish()
		return
	}
	go c.serve(cmds)
}

// toGoPoller gives a claimed connection back to Go's poller.
func (c *conn) toGoPoller() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := os.NewFile(uintptr(c.detach()), "connection")
	nc, err := net.FileConn(f)
	_ = f.Close()
	if err != nil {
		return err
	}
	c.raw, c.nc = nc, nc
	c.in.init(nc, &c.barrier)
	c.out.writer.init(nc)
	if c.ended {
		_ = nc.Close()
	}
	return nil
}

// drop ends a claimed connection.
func (c *conn) drop() {
	c.mu.Lock()
	_ = syscall.Close(c.detach())
	c.mu.Unlock()
	c.endSending()
	c.finish()
}

// shutdownParked has the loop see that a parked connection has ended. c.mu is held, else the descriptor may be another's.
func (c *conn) shutdownParked() { _ = syscall.Shutdown(c.fd, syscall.SHUT_RDWR) }

// errAgain says that a parked connection has nothing more to read.
var errAgain = errors.New("nothing to read")

// errReadLimit says that a parked connection has read what it may in one turn.
var errReadLimit = errors.New("its turn is over")

func (c *conn) readParked(b []byte) (int, error) {
	if c.hasRead {
		c.barrier.setMarked(false)
		return 0, errReadLimit
	}
	c.hasRead = true
	c.barrier.setMarked(true)
	for {
		n, err := transfer(syscall.SYS_READ, c.fd, b)
		switch {
		case n > 0:
			return n, nil
		case err == nil:
			return 0, io.EOF
		case errors.Is(err, syscall.EAGAIN):
			c.barrier.setMarked(false)
			return 0, errAgain
		case !errors.Is(err, syscall.EINTR):
			return 0, err
		}
	}
}

// poll waits for connections, which it claims for w. It reports false when w isn't needed.
func (l *loop) poll(w *worker) bool {
	l.mu.Lock()
	l.release(w)
	if l.polling || l.closed {
		l.mu.Unlock()
		return false
	}
	l.polling = true
	for !l.closed {
		wait := len(l.posted) == 0 && len(l.requeued) == 0
		l.blocked, l.signaled = wait, false
		l.mu.Unlock()
		n := l.wait(w.events[:], wait)
		l.mu.Lock()
		l.blocked = false
		l.claim(w, n)
		if l.schedule(w); len(w.claimed) > 0 {
			break
		}
	}
	l.polling = false
	l.mu.Unlock()
	return len(w.claimed) > 0
}

// wait returns the number of events, which may be 0 if it need not wait for one.
func (l *loop) wait(events []syscall.EpollEvent, wait bool) int {
	timeout := 0
	if wait {
		timeout = -1
	}
	n, _ := syscall.EpollWait(l.ep, events, timeout) // interrupted by a signal, it is called again
	return max(n, 0)
}

// claim takes the connections of n events, and those that were posted, for w. The lock is held.
func (l *loop) claim(w *worker, n int) {
	w.claimed = append(w.claimed[:0], l.requeued...)
	clear(l.requeued)
	l.requeued = l.requeued[:0]
	for _, c := range l.posted {
		if c.claim() {
			w.claimed = append(w.claimed, c)
		}
	}
	clear(l.posted)
	l.posted = l.posted[:0]
	for i := range n {
		e := &w.events[i]
		if int(e.Fd) == l.wakeFD {
			var b [8]byte
			_, _ = syscall.Read(l.wakeFD, b[:])
			continue
		}
		c := l.conns[e.Fd]
		if c == nil {
			continue // it has left
		}
		if e.Events&(syscall.EPOLLRDHUP|syscall.EPOLLHUP|syscall.EPOLLERR) != 0 {
			c.hup.Store(true)
		}
		if c.claim() {
			w.claimed = append(w.claimed, c)
		}
	}
}

// recordCold notes whether a run has waited for the disk, and reports whether they all do lately.
func (l *loop) recordCold(cold bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !cold {
		l.cold = 0
		return false
	}
	l.cold++
	return l.cold >= coldBatches
}
