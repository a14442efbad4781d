package resp

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"
)

// loopTenant is the scheduling state of one namespace in one loop. The loop's mutex guards it.
type loopTenant struct {
	namespace  uint64
	conns      int
	iteration  uint64  // The last iteration that served any of its connections.
	cost       int     // Total cost of the connections served in that iteration.
	heavyAt    uint64  // The last iteration that served a heavy connection while the namespace had a rival.
	deferredAt uint64  // The last iteration that left a heavy connection to the next one.
	worker     *worker // The worker that is serving the namespace, or nil if there is none or it has stalled.
	waiting    []*conn // Ready connections that wait until that worker is done.

	admitted   atomic.Int32 // Its connections that the loop's admission counts. It needs no lock.
	reserved   atomic.Bool  // It has one of the admission's reserved slots.
	heavyUntil time.Time    // Until then, it gets no reserved slot. The admission's mutex guards it.
}

// If several namespaces share a loop, an iteration serves each namespace's connections only up to a cost of
// iterationCost, and leaves the others to the next iteration. This bounds how long one tenant can delay another.
//
// The unit of cost is one pipelined command, which takes about a microsecond. Each connection adds connCost for its
// read and write system calls. Push messages add one unit for every bytesPerCost bytes.
const (
	iterationCost = 512
	connCost      = 16
	bytesPerCost  = 1 << 10
)

// rivalry tracks whether several namespaces send heavy commands to a loop. While they do, an iteration serves one such connection
// of each, so that a namespace gains nothing from having more connections. Otherwise heavy commands still share their batches.
type rivalry struct {
	last   *loopTenant // The namespace whose heavy connection was served last,
	lastAt uint64      // and in which iteration.
	until  uint64      // The iteration in which the rivalry ends.
}

// rivalryIterations is for how many iterations a namespace counts as a rival after its last heavy command.
const rivalryIterations = 32

// observe records that a heavy connection of t is served, and reports whether t has a rival.
func (r *rivalry) observe(t *loopTenant, iteration uint64) (hasRival bool) {
	if r.last != nil && r.last != t {
		r.until = r.lastAt + rivalryIterations
	}
	r.last = t
	r.lastAt = iteration
	return iteration < r.until
}

// register adds a connection to the loop's tables.
func (l *loop) register(fd int, c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for fd >= len(l.conns) {
		l.conns = append(l.conns, make([]*conn, max(64, len(l.conns)))...)
	}
	if fd != streamFD {
		l.conns[fd] = c
	}
	id := c.session.Grant().NamespaceID // Commands that change the namespace, such as AUTH, are never executed in a loop.
	t := l.tenants[id]
	if t == nil {
		t = &loopTenant{namespace: id}
		l.tenants[id] = t
	}
	t.conns++
	c.tenant, c.cost = t, connCost
}

// unregister undoes register.
func (l *loop) unregister(fd int, c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := c.tenant
	if t.conns--; t.conns == 0 {
		delete(l.tenants, t.namespace)
	}
	if fd != streamFD {
		l.conns[fd] = nil
	}
}

// schedule decides which of w's ready connections this iteration serves, and requeues the others. A connection's cost
// isn't known before it is read, so the cost of its previous pipeline is used. l.mu must be held.
//
// Only one worker serves a namespace at a time, because two batches of hundreds of keys nearly always need a common key
// lock. A second worker would block on that lock and count as stalled, which would start a third worker. Such convoys
// cause high tail latency.
func (l *loop) schedule(w *worker) {
	l.iteration++
	w.oneTenant = len(l.tenants) == 1
	served := w.claimed[:0]
	for _, c := range w.claimed {
		t := c.tenant
		if t.worker != nil && t.worker != w {
			t.waiting = append(t.waiting, c)
			continue
		}
		if t.iteration != l.iteration {
			t.iteration, t.cost, t.worker = l.iteration, 0, w
			w.tenants = append(w.tenants, t)
		}
		if t.cost >= iterationCost && len(l.tenants) > 1 {
			l.requeued = append(l.requeued, c)
			continue
		}
		if c.heavy && t.heavyAt == l.iteration {
			t.deferredAt = l.iteration
			l.requeued = append(l.requeued, c)
			continue
		}
		if c.heavy && l.rivalry.observe(t, l.iteration) {
			t.heavyAt = l.iteration
		}
		t.cost += c.cost
		served = append(served, c)
	}
	if l.iteration < l.rivalry.until {
		// Namespaces without a backlog come first, so that their clients can send again in time for the next iteration.
		slices.SortStableFunc(served, func(a, b *conn) int { return cmp.Compare(a.tenant.deferredAt, b.tenant.deferredAt) })
	}
	clear(w.claimed[len(served):])
	w.claimed = served
}

// releaseNamespaces lets other workers serve the namespaces that w was serving, after w's iteration has ended or stalled. It
// reports whether any connections were waiting for w. l.mu must be held.
func (l *loop) releaseNamespaces(w *worker) (waited bool) {
	for _, t := range w.tenants {
		waited = waited || len(t.waiting) > 0
		l.requeued = append(l.requeued, t.waiting...)
		clear(t.waiting)
		t.worker, t.waiting = nil, t.waiting[:0]
	}
	clear(w.tenants)
	if w.tenants = w.tenants[:0]; waited {
		l.wakePoller()
	}
	return waited
}
