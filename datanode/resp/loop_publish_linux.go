package resp

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/tidwall/redcon"
)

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
	from := p.started
	for p.started < len(p.list) && p.list[p.started].conn.tenant == p.list[from].conn.tenant {
		p.started++
	}
	return p.list[from:p.started]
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
func (c *conn) markNoSubscribe() {
	if c.reader.mayHaveMore() {
		c.barrier.setMayHaveSubscribe(false)
	} else {
		c.barrier.markExecuted() // The read has drained the socket, so it counts as one of the pipelines that a PUBLISH waits for.
	}
}

func (w *worker) addPublisher(c *conn, cmds []redcon.Command) {
	c.markNoSubscribe()
	w.commands += len(cmds)
	w.publishers.list = append(w.publishers.list, reply{conn: c, rest: cmds})
}

// passBarriers takes the publishers that must wait for a SUBSCRIBE out of the iteration. They stay claimed while a goroutine
// waits for them, and are then requeued.
func (w *worker) passBarriers() {
	l := w.loop
	since := l.server.barrierScans.Load()
	w.publishers.list = slices.DeleteFunc(w.publishers.list, func(r reply) bool {
		c := r.conn
		if c.passedBarrier {
			c.passedBarrier = false
			return false
		}
		wait := c.barrierWaitFuncSince(since)
		if wait != nil {
			c.pending, c.passedBarrier = r.rest, true
			l.workers.Go(func() {
				wait(l.server.commands)
				l.requeue(c)
			})
		}
		return wait != nil
	})
}

// executePublishers executes the publishers that no worker has started yet, and sends their replies. The parameter "of" is the
// worker that collected them.
func (w *worker) executePublishers(of *worker) {
	for list := of.publishers.next(); len(list) > 0; list = of.publishers.next() {
		for i := range list {
			r := &list[i]
			n, cost := of.batcher.Publish(r.conn.session, r.rest)
			r.rest, r.conn.cost = r.rest[n:], connCost+cost
		}
		w.loop.writeReplies(list, &w.io, time.Now())
	}
}
