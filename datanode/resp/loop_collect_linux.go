package resp

import (
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/tidwall/redcon"
)

// read reads from a prefix of conns in one I/O batch, and returns the length of that prefix. If a connection yields no
// data, collect reads from it again to find out why.
func (w *worker) read(conns []*conn) (n int) {
	s := &w.io
	for ; n < min(len(conns), batchMax) && !s.full(); n++ {
		if room := conns[n].prepareRead(); room != nil {
			s.add(reply{conn: conns[n]}, room)
		}
	}
	w.loop.reads.transfer(w.loop.server.Machine, syscall.SYS_READ, s.list[:s.n])
	for i, t := range s.list[:s.n] {
		c := s.of[i].conn
		if c.tls != nil {
			c.receivedCiphertext(t.n)
		} else {
			c.reader.advance(max(t.n, 0))
			c.hasRead = t.n > 0
		}
		if !harmless(t.err) {
			c.reader.err = t.err
		}
	}
	s.clear()
	return n
}

// prepareRead resets the connection's state for a new iteration, and returns the buffer for a batched read. It returns
// nil if the connection should skip the batched read and be handled by worker.collectCommands alone.
func (c *conn) prepareRead() []byte {
	defer c.recoverPanic()
	if !c.skipRead {
		c.reader.acquireBuffer()
	}
	c.hasRead = false
	if c.skipRead || c.stream != nil || c.pending != nil || !c.reader.needsInput() || c.server.draining.Load() {
		return nil
	}
	if c.tls != nil {
		c.barrier.setMayHaveSubscribe(true)
		return c.tls.inputBuffer()
	}
	room, err := c.reader.readBuffer()
	if err != nil || len(room) > rawSyscallBytes {
		return nil
	}
	c.barrier.setMayHaveSubscribe(true)
	return room
}

// deferToNextIteration defers a connection to the next iteration, because this iteration is full.
func (c *conn) deferToNextIteration() {
	if c.hasRead {
		c.reader.markUnparsed()
	}
	c.releasePublishers()
}

// releasePublishers makes PUBLISH commands stop waiting for the connection, unless its input may contain a SUBSCRIBE.
func (c *conn) releasePublishers() {
	if c.barrier.marked.Load() && c.tls == nil && !mentionsSubscribe(c.reader.unparsed()) {
		c.barrier.setMayHaveSubscribe(false)
	}
}

// collectCommands parses a connection's input and adds the commands to the iteration's batches. If they can't be batched, it
// moves the connection to a goroutine. ready is false while the node can't serve commands.
func (w *worker) collectCommands(c *conn, ready bool, now time.Time) {
	defer c.recoverPanic()
	admitted := c.admitted
	if admitted {
		c.admitted = false
		defer w.loop.admission.leave(c.tenant)
	}
	cmds, skipRead := c.pending, c.skipRead
	if c.blocked && !skipRead {
		c.state.Store(stateAgain) // The socket can't be read before the pending commands are answered, so keep its event.
	}
	c.pending, c.skipRead, c.blocked = nil, false, false
	if c.server.draining.Load() || c.session.MustRelocate() || c.hasPushBacklog() {
		c.moveToGoroutine(cmds)
		return
	}
	var err error
	switch {
	case cmds != nil:
	case skipRead:
		err = errAgain
	default:
		cmds, err = c.reader.Next(c.trusted || c.session.Authenticated())
		c.subscribes = subscribes(cmds)
		c.loopPipelines++
		if err == nil {
			c.pipelines++
		}
	}
	switch {
	case c.tls.hasUnsent(): // crypto/tls has answered a key update, or reports an error.
		c.moveToGoroutine(cmds)
		return
	case errors.Is(err, errReadLimit): // Only part of a command has arrived.
		c.session.Touch(now)
		if c.reader.isOversized() {
			c.moveToGoroutine(nil)
			return
		}
		w.loop.requeueForInput(c, admitted)
		return
	case errors.Is(err, errAgain):
		if !skipRead {
			c.shrinkIfScarce()
			c.reader.releaseIdleBuffer()
		}
		w.collectPushes(c)
		return
	case errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET):
		c.closeInLoop()
		return
	case err != nil:
		c.moveToGoroutine(nil) // The goroutine gets the same error from the Reader, and handles it.
		return
	}
	c.session.Touch(now)
	w.addToBatches(c, cmds, ready, admitted)
}

// hasPushBacklog reports whether so many push messages are queued that a goroutine should send them. A loop would copy
// them for each receiver, whereas the goroutine writes them from the queue.
func (c *conn) hasPushBacklog() bool {
	p := c.session.PushQueue()
	return p != nil && p.Bytes() > rawSyscallBytes
}

// collectPushes serves a connection without input. Its push messages are written together with other connections'.
func (w *worker) collectPushes(c *conn) {
	if c.shrinkRequested.CompareAndSwap(true, false) {
		_ = c.shrink() // Usage can only shrink, so this evicts nothing.
	}
	if p := c.session.PushQueue(); p != nil {
		p.HandToEventLoop() // Another session may have created the push queue. Make new messages wake this event loop.
		if c.session.DrainPushesToReply() {
			if c.closeIfPushLost() {
				return
			}
			c.cost = connCost + c.session.Out.Len()/bytesPerCost
			w.commands += c.cost
			w.pushed = append(w.pushed, reply{conn: c, onlyPushes: true})
			return
		}
		p.ResumeDelivery()
	}
	w.loop.releaseConn(c)
}

// closeIfPushLost closes the connection if a push message didn't fit into its output buffer, and reports whether it did so.
func (c *conn) closeIfPushLost() bool {
	lost := c.session.Out.Overflowed()
	if lost {
		c.server.logPushOverflow(c)
		c.closeInLoop()
	}
	return lost
}

// addToBatches adds a connection's commands to the iteration's batches. If they have to wait for the disk, it requeues the connection
// once their rows are in memory. admitted says that the connection passes the loop's admission.
func (w *worker) addToBatches(c *conn, cmds []redcon.Command, ready, admitted bool) {
	c.busy.Store(true)
	if c.mem.evicted.Load() {
		// If replies are unsent, the client would take the error for one of them. In that case busy stays set, so that the
		// evictor doesn't send the error either.
		if c.session.Out.Len() == 0 {
			c.busy.Store(false)
			c.trySendError(errMemory)
		}
		// The connection was evicted to free memory. Its buffers may no longer be counted, so it must not execute
		// commands.
		c.closeInLoop()
		return
	}
	// Messages that have already arrived go before the replies.
	if c.session.IsSubscriberOrMonitor() && c.session.DrainPushesToReply() && c.closeIfPushLost() {
		return
	}
	verdict := command.Refused
	if ready && !c.subscribes { // The barrier relies on a pipeline with a SUBSCRIBE being executed as a whole.
		w.batcher.DeferWrites = !admitted && w.loop.admission.isFull()
		verdict = w.batcher.Offer(c.session, cmds)
	}
	if verdict == command.Refused {
		c.barrier.setMayHaveSubscribe(c.subscribes)
		c.moveToGoroutine(cmds)
		return
	}
	c.cost = connCost + len(cmds)
	c.markNoSubscribe()
	switch verdict {
	case command.Blocked:
		c.loop.releaseBlocked(c, cmds)
	case command.OnDisk:
		if admitted {
			w.loop.admission.admit(c)
		}
		w.batcher.Preload(c.suspend(cmds))
	case command.Deferred:
		w.loop.admission.enqueue(c, c.suspend(cmds))
	case command.Routed:
		w.commands += len(cmds)
		w.batcher.AwaitShards(c.session, c.suspend(cmds))
	default:
		w.commands += len(cmds)
		w.loop.admission.enter(c.tenant)
		w.conns = append(w.conns, c)
		if c.session.AwaitsSubscribeBarrier() {
			w.publishers = append(w.publishers, c)
		}
	}
}

// suspend sets a claimed connection aside while another goroutine works for it. After resume, its commands are offered again.
func (c *conn) suspend(cmds []redcon.Command) (resume func()) {
	c.pending = cmds
	c.loop.suspended.Add(1)
	return func() {
		c.loop.suspended.Add(-1)
		c.loop.requeue(c)
	}
}

// recoverPanic is deferred by event loop code that serves one connection, so that a panic closes only that connection.
func (c *conn) recoverPanic() {
	if r := recover(); r != nil {
		c.server.Log.Error("connection panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
		if c.state.Load() != stateUnparked {
			c.closeInLoop()
		}
	}
}

// releaseConn ends a worker's use of a connection. The connection becomes idle, or is requeued if it may have more input.
func (l *loop) releaseConn(c *conn) {
	if !c.reader.mayHaveMore() {
		if !c.hup.Swap(false) && c.state.CompareAndSwap(stateClaimed, stateIdle) {
			return
		}
		// stateAgain records that an event arrived while the connection was being served. Clearing it is safe here,
		// because the next iteration reads the socket until it is empty. If that iteration only parses buffered input,
		// stateAgain must stay, because epoll reports each event only once.
		c.state.Store(stateClaimed)
	}
	l.requeue(c)
}

// releaseBlocked is releaseConn for a connection whose first command is blocked on keys. The loop can't read behind that command,
// whose arguments may be in the read buffer. So a client that sends more, or leaves, is served by a goroutine (read_ahead.go).
func (l *loop) releaseBlocked(c *conn, cmds []redcon.Command) {
	if copied := command.CopyOfBlocked(c.session, cmds); copied != nil {
		cmds = copied
		c.reader.releaseIdleBuffer()
	}
	c.pending, c.blocked = cmds, true
	ended := c.tls != nil && c.tls.ended
	more := ended || c.hup.Load() || c.reader.mayHaveMore()
	if !more && c.state.CompareAndSwap(stateClaimed, stateIdle) {
		return
	}
	c.state.Store(stateClaimed) // Clear the event. The checks below find any input or hang-up that has caused it.
	if ended || c.peerClosed() {
		c.session.Close() // A client that has gone must not take an element.
	} else if !more && !c.hasUnreadInput() {
		c.skipRead = true // The event may have been the end of the wait.
		l.requeue(c)
		return
	}
	c.pending, c.blocked = nil, false
	c.moveToGoroutine(cmds)
}
