package resp

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"
)

const (
	// admittedMax is the number of namespaces with commands in progress from which a loop queues further writers.
	admittedMax = loopEvents
	// reservedMax more namespaces may pass the queue with a small request, unless they have queued a large one within heavyMemory.
	reservedMax = admittedMax / 4
	heavyMemory = 10 * time.Second
	// The bounds of a small request.
	smallCommandsMax = 8
	smallBytesMax    = 2 << 10
)

// admission bounds the namespaces whose commands a loop has in progress.
//
// A batch that waits for the store occupies a worker, and another worker goes on with the next namespace. If thousands of
// namespaces write faster than the store commits, each would get a worker with its stack and buffers, which no budget covers.
// So beyond admittedMax, a connection that writes is suspended in a queue, where it holds only its input. So is a connection
// whose command has outgrown its read buffer.
//
// Namespaces are counted, and not connections, so that one tenant whose batches are stuck can't keep the others waiting.
// Heavy writers keep their slots while the store paces them, so further slots are reserved for light writers.
type admission struct {
	namespaces atomic.Int32 // Those whose loopTenant.admitted isn't 0.
	reserved   atomic.Int32 // Those of them that have a reserved slot.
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
	return a.queued.Load() > 0 || !a.hasRegularSlot()
}

func (a *admission) hasRegularSlot() bool { return a.namespaces.Load()-a.reserved.Load() < admittedMax }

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
	if t.reserved.Load() && t.reserved.Swap(false) {
		a.reserved.Add(-1)
	}
	a.namespaces.Add(-1)
	if a.queued.Load() > 0 {
		a.resumeQueued()
	}
}

// enqueue calls resume when it is the connection's turn. The connection is then admitted for its next iteration.
func (a *admission) enqueue(c *conn, resume func()) {
	if a.tryReservedSlot(c) {
		resume()
		return
	}
	a.mu.Lock()
	a.queue = append(a.queue, queuedConn{c, resume})
	a.queued.Add(1)
	a.mu.Unlock()
	a.resumeQueued() // The last namespace may have left in the meantime.
}

// tryReservedSlot admits a suspended connection if its namespace is a light writer, and has or gets a reserved slot.
func (a *admission) tryReservedSlot(c *conn) (admitted bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := c.tenant
	now := time.Now()
	if !isSmallRequest(c.pending) {
		t.heavyUntil = now.Add(heavyMemory)
	}
	if now.Before(t.heavyUntil) {
		return false
	}
	if !t.reserved.Load() && a.reserved.Load() >= reservedMax {
		return false
	}
	a.admit(c)
	if !t.reserved.Swap(true) {
		a.reserved.Add(1)
	}
	return true
}

// isSmallRequest reports whether cmds may use a reserved slot. cmds is empty if a command has outgrown the read buffer.
func isSmallRequest(cmds []redcon.Command) bool {
	if len(cmds) == 0 || len(cmds) > smallCommandsMax {
		return false
	}
	bytes := 0
	for i := range cmds {
		bytes += len(cmds[i].Raw)
	}
	return bytes <= smallBytesMax
}

func (a *admission) resumeQueued() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for len(a.queue) > 0 && a.hasRegularSlot() {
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
		c.releasePublishers()
		l.admission.enqueue(c, c.suspend(nil))
	default:
		l.admission.admit(c)
		l.requeue(c)
	}
}
