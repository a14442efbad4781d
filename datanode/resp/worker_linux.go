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
	loop    *loop
	joint   *command.Joint
	scratch command.JointScratch
	events  [loopEvents]syscall.EpollEvent
	claimed []*conn
	tenants []*loopTenant // of these; the loop's mutex guards it
	replies []reply
	sockets sockets
	batch   []*conn // whose commands are executed
	taken   int     // of these
	alarm   *time.Timer
	hurried bool // the alarm comes after stallAfter
	stalls  func()

	mu      sync.Mutex
	open    bool    // others may help with the batch
	of      *worker // whose batch it executes
	helpers sync.WaitGroup
}

func newWorker(l *loop) *worker {
	w := &worker{loop: l, joint: l.server.Executor.NewJoint()}
	w.alarm = time.AfterFunc(time.Hour, w.relieve)
	w.alarm.Stop()
	w.stalls = w.hurry
	return w
}

// hurry has another worker come soon, since a run is about to wait.
func (w *worker) hurry() {
	if !w.hurried {
		w.hurried = true
		w.alarm.Reset(stallAfter)
	}
}

// relieve starts a worker in the place of one that is stuck.
func (w *worker) relieve() {
	w.mu.Lock()
	of := w.of // a helper that is stuck needs help with the batch that it helps with
	w.mu.Unlock()
	l := w.loop
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed { // then nobody is stuck: it was late
		return
	}
	if l.visitor == w {
		l.visitor = nil
	}
	if l.release(w); len(l.again) > 0 {
		l.ring() // whom w would have served next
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
		w.watch()
		w.help(stuck)
		w.alarm.Stop()
	}
	for turns := 1; l.poll(w); turns++ {
		w.turn()
		if turns%yieldEvery == 0 {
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

// watch sets the alarm for a batch.
func (w *worker) watch() {
	w.hurried = false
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

// turn serves the claimed connections.
func (w *worker) turn() {
	now := time.Now()
	w.loop.turned.Store(int64(now.Sub(w.loop.server.born)))
	ready := w.joint.Begin()
	w.taken = 0
	read := 0 // connections
	for i, c := range w.claimed {
		if i == read && w.taken < turnCommands {
			read += w.read(w.claimed[i:])
		}
		switch {
		case c.state.Load() == stateAway: // it has panicked
		case w.taken < turnCommands:
			w.take(c, ready, now)
		default:
			if i < read {
				c.putOff()
			}
			w.loop.repeat(c)
		}
	}
	if ready {
		if len(w.batch) > 0 {
			w.execute()
		}
		w.joint.End()
	}
	clear(w.batch)
	w.batch = w.batch[:0]
	clear(w.claimed)
	w.claimed = w.claimed[:0]
}

// execute executes the batch, with the help of others if it takes long.
func (w *worker) execute() {
	w.joint.Order()
	w.mu.Lock()
	w.open, w.of = true, w
	w.mu.Unlock()
	w.watch()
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
		cold := w.loop.note(r.Cold)
		w.replies = w.replies[:0]
		for k, i := range r.Numbers {
			w.replies = append(w.replies, reply{of.batch[i], r.Rests[k], r.Replies[k], cold})
		}
		if r.Unsettled != nil {
			w.loop.syncers[r.Unsettled.Level()].send(w.loop, w.replies, r.Unsettled)
		} else {
			w.loop.answer(w.replies, &w.sockets, now)
		}
		clear(w.replies)
	})
}

// read reads from the first connections together, and returns from how many. Where it gets nothing, take reads once more, and finds out why.
func (w *worker) read(conns []*conn) (n int) {
	s := &w.sockets
	for ; n < min(len(conns), batchMax) && !s.full(); n++ {
		if room := conns[n].room(); room != nil {
			s.add(reply{conn: conns[n]}, room)
		}
	}
	w.loop.reads.transfer(syscall.SYS_READ, s.list[:s.n])
	for i, t := range s.list[:s.n] {
		c := s.of[i].conn
		c.reader.got(max(t.n, 0))
		if c.hasRead = t.n > 0; !harmless(t.err) {
			c.reader.err = t.err
		}
	}
	s.clear()
	return n
}

// room begins a connection's turn, and returns what to read into; nil where take has to decide.
func (c *conn) room() []byte {
	defer c.guard()
	c.hasRead = false
	if !c.reader.hungry() || c.server.draining.Load() {
		return nil
	}
	room, err := c.reader.room()
	if err != nil || len(room) > briefBytes {
		return nil
	}
	c.arrival.take(true)
	return room
}

// putOff leaves what room and read have begun to the connection's next turn. Meanwhile a PUBLISH waits for the connection only if a SUBSCRIBE may have come.
func (c *conn) putOff() {
	if c.hasRead {
		c.reader.putOff()
	}
	if c.arrival.taken.Load() && !mentionsSubscribe(c.reader.unparsed()) {
		c.arrival.take(false)
	}
}

// take puts what has arrived on a connection into the batch, if its commands can be there.
func (w *worker) take(c *conn, ready bool, now time.Time) {
	defer c.guard()
	if c.server.draining.Load() {
		c.unpark(nil)
		return
	}
	cmds, err := c.reader.Next(c.trusted || c.session.Authenticated())
	switch {
	case errors.Is(err, errTurn): // a part of a command
		c.session.Touch(now)
		if c.reader.large() {
			c.unpark(nil)
			return
		}
		w.loop.repeat(c)
		return
	case errors.Is(err, errAgain):
		if c.woken.CompareAndSwap(true, false) {
			_ = c.letGo() // of less
		}
		if p := c.session.Pushes(); p != nil {
			p.Leave() // others may have made them
			if c.session.TakePushes() {
				w.loop.answer([]reply{{conn: c}}, &w.sockets, now)
				return
			}
			p.Release()
		}
		w.loop.rest(c)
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
	case c.cut.Load():
		c.busy.Store(false)
		c.tell(errMemory)
		c.drop() // the account has seen it idle, and forgotten what it holds
	case ready && w.joint.Add(c.session, cmds):
		c.cost = connCost + len(cmds)
		w.taken += len(cmds)
		w.batch = append(w.batch, c)
		c.arrival.take(false)
	default:
		c.unpark(cmds)
	}
}

// guard ends a connection whose turn panics.
func (c *conn) guard() {
	if r := recover(); r != nil {
		c.server.Log.Error("connection panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
		if c.state.Load() != stateAway {
			c.drop()
		}
	}
}

// rest lets go of a connection that has been served, unless there is more to do.
func (l *loop) rest(c *conn) {
	if !c.reader.more() {
		if !c.hup.Swap(false) && c.state.CompareAndSwap(stateClaimed, stateIdle) {
			return
		}
		// Its next turn reads until the socket has nothing, so it sees whatever stateAgain tells of. A turn that only goes on with
		// what is in the buffer doesn't: then stateAgain has to stay, since the event of what arrived comes once.
		c.state.Store(stateClaimed)
	}
	l.repeat(c)
}
