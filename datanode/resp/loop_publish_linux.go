package resp

import (
	"bytes"
	"cmp"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/tidwall/redcon"
)

// loopPeeksMax is the number of connections with unread input that a loop's scan for a SUBSCRIBE may search.
const loopPeeksMax = 16

// publishers are the connections whose pipelines in an iteration consist of PUBLISH commands. They are set aside until all
// connections have been read, so that one scan of a namespace's subscribeBarrier serves them all, and execute after the
// iteration's batches. Their messages wake the subscribers, which the next iteration writes to.
type publishers struct {
	list []reply // The field rest holds the commands.

	mu      sync.Mutex
	started int // Number of publishers that a worker has begun to execute.
}

func (p *publishers) clear() {
	clear(p.list)
	p.list, p.started = p.list[:0], 0
}

// next returns the next publishers to execute. They belong to one namespace, so that no reply waits for another tenant's hub.
func (p *publishers) next() []reply {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := firstNamespace(p.list[p.started:])
	p.started += len(list)
	return list
}

// firstNamespace returns the leading publishers that belong to one namespace.
func firstNamespace(list []reply) []reply {
	n := 0
	for n < len(list) && list[n].conn.tenant == list[0].conn.tenant {
		n++
	}
	return list[:n]
}

// onlyPublishes reports whether all commands are PUBLISH or SPUBLISH.
func onlyPublishes(cmds []redcon.Command) bool {
	for i := range cmds {
		if args := cmds[i].Args; len(args) != 3 || !bytes.EqualFold(args[0], []byte("publish")) && !bytes.EqualFold(args[0], []byte("spublish")) {
			return false
		}
	}
	return true
}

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

func (w *worker) addPublisher(c *conn, cmds []redcon.Command) {
	c.markNoSubscribe()
	w.commands += len(cmds)
	w.publishers.list = append(w.publishers.list, reply{conn: c, rest: cmds})
}

// passBarriers takes the publishers that may have to wait for a SUBSCRIBE out of the iteration. They stay claimed while one
// goroutine per namespace waits for them, and are then requeued.
func (w *worker) passBarriers() {
	l, all := w.loop, w.publishers.list
	slices.SortStableFunc(all, func(a, b reply) int { return cmp.Compare(a.conn.tenant.namespace, b.conn.tenant.namespace) })
	passed := all[:0]
	for rest := all; len(rest) > 0; {
		group := firstNamespace(rest)
		rest = rest[len(group):]
		waits := slices.ContainsFunc(group, func(r reply) bool { return !r.conn.passedBarrier }) && !isBarrierClear(group)
		var waiting []*conn
		for _, r := range group {
			if c := r.conn; waits && !c.passedBarrier {
				c.pending, c.passedBarrier = r.rest, true
				waiting = append(waiting, c)
			} else {
				c.passedBarrier = false
				passed = append(passed, r)
			}
		}
		if waiting != nil {
			l.waitAtBarrier(waiting)
		}
	}
	clear(all[len(passed):])
	w.publishers.list = passed
}

// isBarrierClear reports whether a short scan shows that a namespace's publishers have no SUBSCRIBE to wait for.
func isBarrierClear(group []reply) bool {
	c := group[0].conn
	defer c.server.recoverBarrierPanic()
	b := c.namespaceBarrier()
	if b == nil || !b.mu.TryLock() {
		return false
	}
	defer b.mu.Unlock()
	list, complete := b.scan(0, loopPeeksMax)
	return complete && !slices.ContainsFunc(list, func(p pendingSubscribe) bool { return p.conn != c || len(group) > 1 })
}

// waitAtBarrier starts a goroutine that requeues a namespace's publishers after their wait.
func (l *loop) waitAtBarrier(publishers []*conn) {
	l.workers.Go(func() {
		defer l.server.recoverBarrierPanic()
		l.server.waitForSubscribes(l.server.commands, publishers, l.requeue)
	})
}

// recoverBarrierPanic is deferred around a scan. A scan belongs to no single connection, so none is closed.
func (s *Server) recoverBarrierPanic() {
	if r := recover(); r != nil {
		s.Log.Error("subscribe barrier panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
	}
}

// executePublishers executes the publishers that no worker has started yet, and sends their replies. The parameter "of" is the
// worker that collected them.
func (w *worker) executePublishers(of *worker) {
	for list := of.publishers.next(); len(list) > 0; list = of.publishers.next() {
		for i := range list {
			r := &list[i]
			n, cost := of.batcher.Publish(r.conn.session, r.rest, w.stalls)
			r.rest, r.conn.cost = r.rest[n:], connCost+cost
		}
		w.loop.writeReplies(list, &w.io, time.Now())
	}
}
