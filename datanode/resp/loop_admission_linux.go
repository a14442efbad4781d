package resp

import (
	"sync"
	"sync/atomic"
)

// admittedMax is the number of namespaces with commands in progress from which a loop queues further writers.
const admittedMax = loopEvents

// admission bounds the namespaces whose commands a loop has in progress.
//
// A batch that waits for the store occupies a worker, and another worker goes on with the next namespace. If thousands of
// namespaces write faster than the store commits, each would get a worker with its stack and buffers, which no budget covers.
// So beyond admittedMax, a connection that writes is suspended in a queue, where it holds only its input. So is a connection
// whose command has outgrown its read buffer.
//
// Namespaces are counted, and not connections, so that one tenant whose batches are stuck can't keep the others waiting.
type admission struct {
	namespaces atomic.Int32 // Those whose loopTenant.admitted isn't 0.
	queued     atomic.Int32 // The length of queue.

	mu    sync.Mutex
	queue []queuedConn
}

type queuedConn struct {
	conn   *conn
	resume func()
}

// isFull reports whether a connection that isn't admitted has to wait before it writes.
func (a *admission) isFull() bool {
	return a.queued.Load() > 0 || a.namespaces.Load() >= admittedMax
}

// enter counts a connection of t as in progress, until leave is called.
func (a *admission) enter(t *loopTenant) {
	if t.admitted.Add(1) == 1 {
		a.namespaces.Add(1)
	}
}

func (a *admission) leave(t *loopTenant) {
	if t.admitted.Add(-1) > 0 {
		return
	}
	a.namespaces.Add(-1)
	if a.queued.Load() > 0 {
		a.resumeQueued()
	}
}

// enqueue calls resume when it is the connection's turn. The connection is then admitted for its next iteration.
func (a *admission) enqueue(c *conn, resume func()) {
	a.mu.Lock()
	a.queue = append(a.queue, queuedConn{c, resume})
	a.queued.Add(1)
	a.mu.Unlock()
	a.resumeQueued() // The last namespace may have left in the meantime.
}

func (a *admission) resumeQueued() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for len(a.queue) > 0 && a.namespaces.Load() < admittedMax {
		next := a.queue[0]
		a.queue[0] = queuedConn{}
		a.queue = a.queue[1:]
		a.queued.Add(-1)
		a.admit(next.conn)
		next.resume()
	}
}

// admit lets a connection pass the queue in its next iteration. worker.collectCommands then calls leave.
func (a *admission) admit(c *conn) {
	c.admitted = true
	a.enter(c.tenant)
}

// requeueForInput lets a connection read the rest of a command in a later iteration.
func (l *loop) requeueForInput(c *conn, admitted bool) {
	switch {
	case !admitted && !c.reader.filled:
		l.requeue(c)
	case !admitted && l.admission.isFull():
		l.admission.enqueue(c, c.suspend(nil))
	default:
		l.admission.admit(c)
		l.requeue(c)
	}
}
