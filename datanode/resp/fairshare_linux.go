package resp

// loopTenant is the connections of one namespace at one loop. Guarded by the loop's mutex.
type loopTenant struct {
	namespace uint64
	conns     int
	iteration uint64  // the last one that has served any
	cost      int     // of those that it served
	worker    *worker // whose turn has some of them now, and isn't stuck
	waiting   []*conn // claimed, and to be served after that turn
}

// Where several namespaces share a loop, one turn serves connections of each until they cost iterationCost, and the others
// wait for the next turn: a command waits for what others may send in one turn, not for all that they have sent. The
// unit is a command: one in a pipeline takes a microsecond or less, and a read and a write on a socket ten.
const (
	iterationCost = 512
	connCost      = 16
)

// register makes the connection one of the loop's.
func (l *loop) register(fd int, c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for fd >= len(l.conns) {
		l.conns = append(l.conns, make([]*conn, max(64, len(l.conns)))...)
	}
	l.conns[fd] = c
	id := c.session.Grant().NamespaceID // which no command changes that a loop executes
	t := l.tenants[id]
	if t == nil {
		t = &loopTenant{namespace: id}
		l.tenants[id] = t
	}
	t.conns++
	c.tenant, c.cost = t, connCost
}

// unregister undoes enlist.
func (l *loop) unregister(fd int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.conns[fd].tenant
	if t.conns--; t.conns == 0 {
		delete(l.tenants, t.namespace)
	}
	l.conns[fd] = nil
}

// schedule leaves w the claimed connections that its turn serves, and puts the others back. What a connection costs is known
// when it has been read; it is taken to send as much as the last time. The lock is held.
//
// A namespace is in one turn at a time. Two runs of hundreds of keys always share a lock, so a second turn would only wait, count as stuck, and call
// for a third one. Such a queue of workers, each of which needs a processor when the one before it is done, made the slowest replies of a busy node.
func (l *loop) schedule(w *worker) {
	l.iteration++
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
		t.cost += c.cost
		served = append(served, c)
	}
	clear(w.claimed[len(served):])
	w.claimed = served
}

// release lets other workers serve the namespaces of w's turn, which has ended or is stuck. It reports whether connections have waited for that. The
// lock is held.
func (l *loop) release(w *worker) (waited bool) {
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
