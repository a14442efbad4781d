package resp

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/internal/host/machine"
)

const (
	hasLoops = true
	// loopEvents is the number of epoll events that one iteration of a loop handles.
	loopEvents = 128
	// An iteration stops reading once it has iterationCommands commands, which take a few milliseconds to execute.
	iterationCommands = 4096
	// lateAfter is how long an iteration may read, or execute, before another worker goroutine takes over the event loop. The
	// value exceeds the usual wait of a runnable thread for a CPU, because an extra worker would only prolong such a
	// wait.
	lateAfter = 20 * time.Millisecond
	// stallAfter is the shorter timeout that is used instead of lateAfter once a batch announces that it is about to
	// block.
	stallAfter = 500 * time.Microsecond
	// yieldEvery is the number of iterations after which a worker lets other goroutines run.
	yieldEvery = 8
	// sparesMax is the number of idle workers that are kept for reuse. Under load, extra workers start and end all the
	// time, and a new one would have to grow all its buffers again.
	sparesMax = 4
)

// loop is an epoll event loop. The connections that it serves are called parked.
//
// The simple design, a goroutine per connection, pays for a wakeup, an extra read and a commit with every command of a
// client that doesn't pipeline. A loop instead waits for many connections at once. Each iteration reads all ready
// connections, executes their commands in cross-connection batches (command.Batcher), and writes the replies.
// Iterations run on goroutines called workers.
//
// A loop must never block for long, because all its connections would wait. The rules are:
//
//   - Only one worker polls at a time, and it claims each ready connection (conn.claimForWorker). Only the worker that holds the
//     claim touches the connection.
//   - Work that is known to block is moved to a goroutine (conn.moveToGoroutine): requests that have used up their
//     budget of work, large requests, and replies that the socket doesn't accept at once.
//   - A connection whose command is blocked on keys is released, and its waiter wakes it (loop.releaseBlocked).
//   - A connection whose commands need rows from the disk stays claimed while the store preloads them, and is then
//     requeued. The same holds while it awaits the replies of other shards.
//   - Replies that must wait for an fsync or for replicas go to a commitWaiter or the ackQueue.
//   - If an iteration stalls anyway, a timer starts another worker. The new worker executes the batches that the
//     stalled worker has not started, and then polls. The loop's admission bounds how many namespaces can stall in a batch.
//
// Epoll is edge-triggered, so an event is reported only once. A connection may become idle only after its socket and
// its buffer have been drained (loop.releaseConn).
type loop struct {
	server *Server
	poller machine.Poller // The key of a socket is its descriptor.

	admission admission

	// Reads and writes have separate batchers, because another goroutine may send committed replies while a worker
	// reads.
	reads, writes *aioBatcher

	lastIteration atomic.Int64 // Start of the last iteration, in nanoseconds since Server.started.
	suspended     atomic.Int64 // Number of connections that wait for a preload, for other shards, or for admission.
	mu            sync.Mutex
	conns         []*conn // Indexed by file descriptor.
	tenants       map[uint64]*loopTenant
	iteration     uint64 // Number of the last iteration that schedule has planned.
	rivalry       rivalry
	posted        []*conn // Connections to serve although they have no event.
	woken         []*conn // Like posted, but their sockets needn't be read.
	requeued      []*conn // Connections that need another iteration. They stay claimed.
	polling       bool
	blocked       bool // The polling worker is blocked in epoll_wait.
	signaled      bool // The poller has been woken for that wait.
	closed        bool
	spares        []*worker // Idle workers, kept for their buffers.
	standIn       *worker   // The extra worker that Server.Yield has started, or nil.
	workers       sync.WaitGroup
	commitWaiters [command.Levels]commitWaiter // Indexed by durability level.
	acks          ackQueue
}

// newLoops starts the server's event loops. It returns nil if they can't be created.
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
	if s.Machine.IsReal() {
		if err := openBatchers(loops); err != nil {
			s.Log.Info("socket I/O is not batched, which costs up to a fifth of the throughput", "err", err)
		}
		s.raised.Store(reserveProcessor(len(loops)))
	}
	for _, l := range loops {
		l.workers.Add(1)
		go newWorker(l).run(nil)
	}
	return loops
}

// openBatchers gives each loop its batchers for socket I/O. It stops at the first error, and the remaining loops use
// one system call per transfer.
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
	poller, err := s.sockets.NewPoller(machine.EdgeTriggered)
	if err != nil {
		return nil, err
	}
	return &loop{server: s, poller: poller, tenants: make(map[uint64]*loopTenant)}, nil
}

func (l *loop) close() {
	l.reads.close()
	l.writes.close()
	l.poller.Close()
}

// closeLoops stops the loops. All their connections must be closed.
func closeLoops(loops []*loop) {
	var shutting sync.WaitGroup // Close the loops concurrently, because io_destroy takes tens of milliseconds.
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

// wakePoller wakes the polling worker if it is blocked. l.mu must be held.
func (l *loop) wakePoller() {
	if l.blocked && !l.signaled {
		l.signaled = true
		l.poller.Wake()
	}
}

// postEvent queues a connection for the next iteration, as if epoll had reported an event for it.
func (l *loop) postEvent(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.posted = append(l.posted, c)
	l.wakePoller()
}

// postWake queues a connection for the next iteration, for another reason than its input (conn.wake).
func (l *loop) postWake(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.woken = append(l.woken, c)
	l.wakePoller()
}

// requeue queues a connection that the caller is serving for the next iteration. The caller must not touch it
// afterwards.
func (l *loop) requeue(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requeued = append(l.requeued, c)
	l.wakePoller()
}

// poll waits until connections are ready, and assigns them to w. It returns false if w should exit, because another
// worker is polling or the loop is closed.
func (l *loop) poll(w *worker) bool {
	l.mu.Lock()
	l.releaseNamespaces(w)
	if l.polling || l.closed {
		l.mu.Unlock()
		return false
	}
	l.polling = true
	for !l.closed {
		wait := len(l.posted) == 0 && len(l.woken) == 0 && len(l.requeued) == 0
		l.blocked, l.signaled = wait, false
		l.mu.Unlock()
		n := l.epollWait(w.events[:], wait)
		l.mu.Lock()
		l.blocked = false
		l.claimConns(w, n)
		if l.schedule(w); len(w.claimed) > 0 {
			break
		}
	}
	l.polling = false
	l.mu.Unlock()
	return len(w.claimed) > 0
}

// epollWait calls epoll_wait and returns the number of events. It blocks only if wait is true.
func (l *loop) epollWait(events []machine.Event, wait bool) int {
	if !wait {
		return l.poller.TryWait(events)
	}
	if l.suspended.Load() > 0 {
		if n := l.poller.TryWait(events); n > 0 {
			return n
		}
		// Run the loaders that this goroutine has woken. It keeps its P while it blocks in epoll_wait.
		runtime.Gosched()
	}
	return l.poller.Wait(events) // After EINTR the caller polls again.
}

// claimConns assigns connections to w for one iteration: the queued connections, and the connections that the first n events
// in w.events refer to. l.mu must be held.
func (l *loop) claimConns(w *worker, n int) {
	w.claimed = append(w.claimed[:0], l.requeued...)
	clear(l.requeued)
	l.requeued = l.requeued[:0]
	for _, c := range l.posted {
		if c.claimForWorker() {
			w.claimed = append(w.claimed, c)
		}
	}
	clear(l.posted)
	l.posted = l.posted[:0]
	for i := range n {
		e := &w.events[i]
		if e.Key() == machine.WakeKey {
			continue
		}
		c := l.conns[e.Key()]
		if c == nil {
			continue // The connection has left the loop.
		}
		if e.HungUp() {
			c.hup.Store(true)
		}
		if c.claimForWorker() {
			w.claimed = append(w.claimed, c)
		}
	}
	for _, c := range l.woken {
		if c.claimForWorker() {
			c.skipRead = true
			w.claimed = append(w.claimed, c)
		}
	}
	clear(l.woken)
	l.woken = l.woken[:0]
}
