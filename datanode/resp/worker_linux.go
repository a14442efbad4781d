package resp

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/atolldb/atoll/datanode/command"
)

// worker is a goroutine that takes turns at a loop, and what it reuses.
type worker struct {
	loop       *loop
	joint      *command.Joint
	scratch    command.JointScratch
	events     [loopEvents]syscall.EpollEvent
	claimed    []*conn
	tenants    []*loopTenant // of these; the loop's mutex guards it
	replies    []reply
	io         ioBatch
	conns      []*conn // whose commands are executed
	commands   int     // of these
	alarm      *time.Timer
	alarmShort bool // the alarm comes after stallAfter
	stalls     func()

	mu      sync.Mutex
	open    bool    // others may help with the batch
	of      *worker // whose batch it executes
	helpers sync.WaitGroup
}

func newWorker(l *loop) *worker {
	w := &worker{loop: l, joint: l.server.Executor.NewJoint()}
	w.alarm = time.AfterFunc(time.Hour, w.replace)
	w.alarm.Stop()
	w.stalls = w.shortenAlarm
	return w
}

// shortenAlarm has another worker come soon, since a run is about to wait.
func (w *worker) shortenAlarm() {
	if !w.alarmShort {
		w.alarmShort = true
		w.alarm.Reset(stallAfter)
	}
}

// replace starts a worker in the place of one that is stuck.
func (w *worker) replace() {
	w.mu.Lock()
	of := w.of // a helper that is stuck needs help with the batch that it helps with
	w.mu.Unlock()
	l := w.loop
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed { // then nobody is stuck: it was late
		return
	}
	if l.standIn == w {
		l.standIn = nil
	}
	if l.release(w); len(l.requeued) > 0 {
		l.wakePoller() // whom w would have served next
	}
	l.workers.Add(1)
	go l.worker().run(of)
}

// worker returns one that nobody needs. The lock is held.
func (l *loop) worker() *worker {
	n := len(l.spares)
	if n == 0 {
		return newWorker(l)
	}
	w := l.spares[n-1]
	l.spares = slices.Delete(l.spares, n-1, n)
	return w
}

// spare keeps a worker that nobody needs now. The lock is held.
func (l *loop) spare(w *worker) {
	if len(l.spares) < sparesMax {
		l.spares = append(l.spares, w)
	}
}

// run takes turns until another worker polls. stuck is a worker that may need help.
func (w *worker) run(stuck *worker) {
	l := w.loop
	defer l.workers.Done()
	defer w.end()
	if stuck != nil {
		w.mu.Lock()
		w.of = stuck
		w.mu.Unlock()
		w.armAlarm()
		w.help(stuck)
		w.alarm.Stop()
	}
	for iterations := 1; l.poll(w); iterations++ {
		w.iterate()
		if iterations%yieldEvery == 0 {
			runtime.Gosched()
		}
	}
}

// end keeps the worker for the next time that one is needed: under load that is every other turn.
func (w *worker) end() {
	w.alarm.Stop()
	w.mu.Lock()
	w.of = nil
	w.mu.Unlock()
	w.loop.mu.Lock()
	defer w.loop.mu.Unlock()
	w.loop.spare(w)
}

// armAlarm sets the alarm for a batch.
func (w *worker) armAlarm() {
	w.alarmShort = false
	w.alarm.Reset(lateAfter)
}

// help executes what a stuck worker has not begun.
func (w *worker) help(stuck *worker) {
	stuck.mu.Lock()
	if !stuck.open {
		stuck.mu.Unlock()
		return
	}
	stuck.helpers.Add(1)
	stuck.mu.Unlock()
	defer stuck.helpers.Done()
	w.serve(stuck)
}

// iterate serves the claimed connections.
func (w *worker) iterate() {
	now := time.Now()
	w.loop.lastIteration.Store(int64(now.Sub(w.loop.server.started)))
	ready := w.joint.Begin()
	w.commands = 0
	read := 0 // connections
	for i, c := range w.claimed {
		if i == read && w.commands < iterationCommands {
			read += w.read(w.claimed[i:])
		}
		switch {
		case c.state.Load() == stateUnparked: // it has panicked
		case w.commands < iterationCommands:
			w.collect(c, ready, now)
		default:
			if i < read {
				c.postpone()
			}
			w.loop.requeue(c)
		}
	}
	if ready {
		if len(w.conns) > 0 {
			w.execute()
		}
		w.joint.End()
	}
	clear(w.conns)
	w.conns = w.conns[:0]
	clear(w.claimed)
	w.claimed = w.claimed[:0]
}

// execute executes the batch, with the help of others if it takes long.
func (w *worker) execute() {
	w.joint.Order()
	w.mu.Lock()
	w.open, w.of = true, w
	w.mu.Unlock()
	w.armAlarm()
	w.serve(w)
	w.alarm.Stop()
	w.mu.Lock()
	w.open = false
	w.mu.Unlock()
	w.helpers.Wait()
}

// serve executes what nobody else does of another's batch, or its own, and answers.
func (w *worker) serve(of *worker) {
	of.joint.Execute(&w.scratch, w.stalls, func(r command.JointRun) {
		now := time.Now()
		cold := w.loop.recordCold(r.Cold)
		w.replies = w.replies[:0]
		for k, i := range r.Numbers {
			w.replies = append(w.replies, reply{of.conns[i], r.Rests[k], r.Replies[k], cold})
		}
		if r.Unsettled != nil {
			w.loop.commitWaiters[r.Unsettled.Level()].send(w.loop, w.replies, r.Unsettled)
		} else {
			w.loop.answer(w.replies, &w.io, now)
		}
		clear(w.replies)
	})
}

// read reads from the first connections together, and returns from how many. Where it gets nothing, take reads once more, and finds out why.
func (w *worker) read(conns []*conn) (n int) {
	s := &w.io
	for ; n < min(len(conns), batchMax) && !s.full(); n++ {
		if room := conns[n].prepareRead(); room != nil {
			s.add(reply{conn: conns[n]}, room)
		}
	}
	w.loop.reads.transfer(syscall.SYS_READ, s.list[:s.n])
	for i, t := range s.list[:s.n] {
		c := s.of[i].conn
		c.reader.advance(max(t.n, 0))
		if c.hasRead = t.n > 0; !harmless(t.err) {
			c.reader.err = t.err
		}
	}
	s.clear()
	return n
}

// prepareRead begins a connection's turn, and returns what to read into; nil where take has to decide.
func (c *conn) prepareRead() []byte {
	defer c.recoverPanic()
	c.hasRead = false
	if !c.reader.needsInput() || c.server.draining.Load() {
		return nil
	}
	room, err := c.reader.readBuffer()
	if err != nil || len(room) > rawSyscallBytes {
		return nil
	}
	c.barrier.setMarked(true)
	return room
}

// postpone leaves what room and read have begun to the connection's next turn. Meanwhile a PUBLISH waits for the connection only if a SUBSCRIBE may have come.
func (c *conn) postpone() {
	if c.hasRead {
		c.reader.postpone()
	}
	if c.barrier.marked.Load() && !mentionsSubscribe(c.reader.unparsed()) {
		c.barrier.setMarked(false)
	}
}

// collect puts what has arrived on a connection into the batch, if its commands can be there.
func (w *worker) collect(c *conn, ready bool, now time.Time) {
	defer c.recoverPanic()
	if c.server.draining.Load() {
		c.unpark(nil)
		return
	}
	cmds, err := c.reader.Next(c.trusted || c.session.Authenticated())
	switch {
	case errors.Is(err, errReadLimit): // a part of a command
		c.session.Touch(now)
		if c.reader.large() {
			c.unpark(nil)
			return
		}
		w.loop.requeue(c)
		return
	case errors.Is(err, errAgain):
		if c.shrinkRequested.CompareAndSwap(true, false) {
			_ = c.shrink() // of less
		}
		if p := c.session.Pushes(); p != nil {
			p.Leave() // others may have made them
			if c.session.TakePushes() {
				w.loop.answer([]reply{{conn: c}}, &w.io, now)
				return
			}
			p.Release()
		}
		w.loop.unclaim(c)
		return
	case errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET):
		c.drop()
		return
	case err != nil:
		c.unpark(nil) // its reader says it again
		return
	}
	c.session.Touch(now)
	c.busy.Store(true)
	switch {
	case c.evicted.Load():
		c.busy.Store(false)
		c.trySendError(errMemory)
		c.drop() // the account has seen it idle, and forgotten what it holds
	case ready && w.joint.Add(c.session, cmds):
		c.cost = connCost + len(cmds)
		w.commands += len(cmds)
		w.conns = append(w.conns, c)
		c.barrier.setMarked(false)
	default:
		c.unpark(cmds)
	}
}

// recoverPanic ends a connection whose turn panics.
func (c *conn) recoverPanic() {
	if r := recover(); r != nil {
		c.server.Log.Error("connection panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
		if c.state.Load() != stateUnparked {
			c.drop()
		}
	}
}

// unclaim lets go of a connection that has been served, unless there is more to do.
func (l *loop) unclaim(c *conn) {
	if !c.reader.more() {
		if !c.hup.Swap(false) && c.state.CompareAndSwap(stateClaimed, stateIdle) {
			return
		}
		// Its next turn reads until the socket has nothing, so it sees whatever stateAgain tells of. A turn that only goes on with
		// what is in the buffer doesn't: then stateAgain has to stay, since the event of what arrived comes once.
		c.state.Store(stateClaimed)
	}
	l.requeue(c)
}
