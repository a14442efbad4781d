package resp

import (
	"cmp"
	"fmt"
	"iter"
	"runtime/debug"
	"slices"
)

// loopPeeksMax is the number of connections with unread input that a loop's scan for a SUBSCRIBE may search.
const loopPeeksMax = 64

// markNoSubscribe tells the subscribe barrier that the pipeline that a loop has just read contains no SUBSCRIBE.
//
// A PUBLISH waits for at most two pipelines of a connection: the one already read, and the one still in the socket. This pipeline
// counts toward that bound only if its read has drained the socket.
func (c *conn) markNoSubscribe() {
	switch {
	case c.mayHaveUndecrypted(): // A scan can't see that input, so the mark stays.
	case c.reader.mayHaveMore():
		c.barrier.setMayHaveSubscribe(false)
	default:
		c.barrier.markPipelineChecked()
	}
}

// byNamespace sorts the connections, and yields those of each namespace.
func byNamespace(conns []*conn) iter.Seq[[]*conn] {
	slices.SortFunc(conns, func(a, b *conn) int { return cmp.Compare(a.tenant.namespace, b.tenant.namespace) })
	return func(yield func([]*conn) bool) {
		for rest := conns; len(rest) > 0; {
			n := 1
			for n < len(rest) && rest[n].tenant == rest[0].tenant {
				n++
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// passBarriers lets the iteration's publishers proceed if they have no SUBSCRIBE to wait for. It runs after all connections have been
// read, so that one scan of a namespace's subscribeBarrier serves all of its publishers. The Batcher returns the others unanswered.
func (w *worker) passBarriers() {
	if len(w.publishers) == 0 {
		return
	}
	for publishers := range byNamespace(w.publishers) {
		if !isBarrierClear(publishers) {
			continue
		}
		for _, c := range publishers {
			c.session.PassSubscribeBarrier()
		}
	}
	clear(w.publishers)
	w.publishers = w.publishers[:0]
}

// isBarrierClear reports whether a short scan shows that a namespace's publishers have no SUBSCRIBE to wait for.
func isBarrierClear(publishers []*conn) bool {
	c := publishers[0]
	defer c.server.recoverBarrierPanic()
	b := c.namespaceBarrier()
	if b == nil || !b.mu.TryLock() {
		return false
	}
	defer b.mu.Unlock()
	list, complete := b.scan(0, loopPeeksMax)
	return complete && !slices.ContainsFunc(list, func(p pendingSubscribe) bool { return p.conn != c || len(publishers) > 1 })
}

// waitAtBarriers starts one goroutine per namespace, which requeues the publishers after their wait. They stay claimed until then.
func (l *loop) waitAtBarriers(waiting []*conn) {
	for publishers := range byNamespace(waiting) {
		l.workers.Go(func() {
			defer l.server.recoverBarrierPanic()
			l.server.waitForSubscribes(l.server.commands, publishers, func(c *conn) {
				c.session.PassSubscribeBarrier()
				l.requeue(c)
			})
		})
	}
}

// recoverBarrierPanic is deferred around a scan. A scan belongs to no single connection, so none is closed.
func (s *Server) recoverBarrierPanic() {
	if r := recover(); r != nil {
		s.Log.Error("subscribe barrier panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
	}
}
