package resp

import (
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/internal/host/machine"
)

// worker is a goroutine that runs iterations of a loop, together with the buffers that it reuses.
type worker struct {
	loop        *loop
	batcher     *command.Batcher
	scratch     command.BatchScratch
	events      [loopEvents]machine.Event
	claimed     []*conn
	tenants     []*loopTenant // The namespaces of the connections that this worker serves. Guarded by the loop's mutex.
	oneTenant   bool          // The loop serves a single namespace.
	replies     []reply
	publishers  []*conn // The elements of conns that must pass the subscribe barrier.
	pushed      []reply // The connections that have no commands in this iteration, but push messages.
	pushedBytes []int   // The size of the messages of each element of pushed.
	io          ioBatch
	conns       []*conn // The connections whose commands were added to batcher, in that order.
	commands    int     // Number of commands that were added to batcher.
	alarm       *time.Timer
	alarmShort  bool // The alarm was shortened to stallAfter.
	stalls      func()

	mu      sync.Mutex
	open    bool    // Other workers may help to execute batcher. mu guards this field and the next.
	of      *worker // The worker whose batches this one is executing, which may be itself.
	helpers sync.WaitGroup
}

func newWorker(l *loop) *worker {
	w := &worker{loop: l, batcher: l.server.Executor.NewBatcher()}
	w.alarm = time.AfterFunc(time.Hour, w.startReplacement)
	w.alarm.Stop()
	w.stalls = w.shortenStallTimer
	return w
}

// shortenStallTimer is called when a batch is about to block. It shortens the stall timer to stallAfter, so that another
// worker takes over the event loop sooner.
func (w *worker) shortenStallTimer() {
	if !w.alarmShort {
		w.alarmShort = true
		w.alarm.Reset(stallAfter)
	}
}

// startReplacement starts another worker for the event loop. The stall timer (w.alarm) calls it when w's iteration takes too
// long.
func (w *worker) startReplacement() {
	w.mu.Lock()
	of := w.of // If w was executing another stalled worker's batches, the new worker continues with the same batches.
	w.mu.Unlock()
	l := w.loop
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed { // The alarm fired late, after the loop was closed.
		return
	}
	if l.standIn == w {
		l.standIn = nil
	}
	if l.releaseNamespaces(w); len(l.requeued) > 0 {
		l.wakePoller() // Let the polling worker serve the connections that w has requeued.
	}
	l.workers.Add(1)
	go l.takeWorker().run(of)
}

// takeWorker returns an idle worker, or a new one. l.mu must be held.
func (l *loop) takeWorker() *worker {
	n := len(l.spares)
	if n == 0 {
		return newWorker(l)
	}
	w := l.spares[n-1]
	l.spares = slices.Delete(l.spares, n-1, n)
	return w
}

// keepSpareWorker keeps an idle worker for reuse. l.mu must be held.
func (l *loop) keepSpareWorker(w *worker) {
	if len(l.spares) < sparesMax {
		l.spares = append(l.spares, w)
	}
}

// run runs iterations of the event loop until another worker is polling. If stuck isn't nil, run first executes the
// remaining batches of that stalled worker.
func (w *worker) run(stuck *worker) {
	l := w.loop
	defer l.workers.Done()
	defer w.recycle()
	if stuck != nil {
		w.mu.Lock()
		w.of = stuck
		w.mu.Unlock()
		w.armStallTimer()
		w.takeOverBatches(stuck)
		w.alarm.Stop()
	}
	for iterations := 1; l.poll(w); iterations++ {
		w.iterate()
		if iterations%yieldEvery == 0 {
			runtime.Gosched()
		}
	}
}

// recycle keeps the finished worker for reuse. An event loop replaces its worker whenever that worker stalls, which can be
// frequent under load.
func (w *worker) recycle() {
	w.alarm.Stop()
	w.mu.Lock()
	w.of = nil
	w.mu.Unlock()
	w.loop.mu.Lock()
	defer w.loop.mu.Unlock()
	w.loop.keepSpareWorker(w)
}

// armStallTimer starts the timer that detects a stalled iteration.
func (w *worker) armStallTimer() {
	w.alarmShort = false
	w.alarm.Reset(lateAfter)
}

// takeOverBatches executes the batches that a stalled worker has not started.
func (w *worker) takeOverBatches(stuck *worker) {
	stuck.mu.Lock()
	if !stuck.open {
		stuck.mu.Unlock()
		return
	}
	stuck.helpers.Add(1)
	stuck.mu.Unlock()
	defer stuck.helpers.Done()
	w.executeUnstartedBatches(stuck)
}

// iterate is one iteration of the event loop. It reads from the worker's ready connections, executes their commands,
// and sends the replies.
func (w *worker) iterate() {
	ready := w.batcher.Begin() // Another worker would wait for the store too, so the stall timer starts afterwards.
	now := time.Now()
	w.loop.lastIteration.Store(int64(now.Sub(w.loop.server.started)))
	w.armStallTimer()
	w.commands = 0
	read := 0 // Number of connections that have been read.
	for i, c := range w.claimed {
		if i == read && w.commands < iterationCommands {
			read += w.read(w.claimed[i:])
		}
		switch {
		case c.state.Load() == stateUnparked: // The connection was closed after a panic.
		case w.commands < iterationCommands:
			w.collectCommands(c, ready, now)
		default:
			if i < read {
				c.deferToNextIteration()
			}
			w.loop.requeue(c)
		}
	}
	w.passBarriers()
	if len(w.pushed) > 0 {
		w.writePushes(now)
	}
	if len(w.conns) > 0 {
		w.execute()
	} else {
		w.alarm.Stop()
	}
	if ready {
		w.batcher.End()
	}
	clear(w.conns)
	w.conns = w.conns[:0]
	clear(w.claimed)
	w.claimed = w.claimed[:0]
}

// writePushes sends the push messages of the connections that have no commands, and charges their namespaces equal parts of the time
// for each, up to longestPushWrite. If the iteration has claimed only such connections, all of its time counts. began is its start.
func (w *worker) writePushes(began time.Time) {
	since := began
	if len(w.pushed) < len(w.claimed) {
		since = time.Now()
	}
	w.pushedBytes = w.pushedBytes[:0]
	for _, r := range w.pushed {
		w.pushedBytes = append(w.pushedBytes, r.conn.session.Out.Len())
	}
	w.loop.writeReplies(w.pushed, &w.io, began)
	each := time.Since(since) / time.Duration(len(w.pushed))
	for i, r := range w.pushed {
		r.conn.charge(min(each, longestPushWrite(w.pushedBytes[i])))
	}
	clear(w.pushed)
	w.pushed = w.pushed[:0]
}

// execute executes the iteration's batches. If that stalls, other workers help, and execute waits for them.
func (w *worker) execute() {
	w.batcher.OneTenant = w.oneTenant
	w.batcher.SortBatches()
	w.mu.Lock()
	w.open, w.of = true, w
	w.mu.Unlock()
	w.armStallTimer() // It may have fired while the worker was reading.
	w.executeUnstartedBatches(w)
	w.alarm.Stop()
	w.mu.Lock()
	w.open = false
	w.mu.Unlock()
	w.helpers.Wait()
}

// executeUnstartedBatches executes the batches that no worker has started yet, and sends their replies. The parameter "of" is the worker
// that collected the batches, which may be w itself.
func (w *worker) executeUnstartedBatches(of *worker) {
	of.batcher.Execute(&w.scratch, w.stalls, func(r command.BatchResult) {
		now := time.Now()
		w.replies = w.replies[:0]
		var atBarrier []*conn
		for k, i := range r.Numbers {
			c := of.conns[i]
			c.heavy = r.Heavy[k]
			w.loop.admission.leave(c.tenant)
			if c.session.AwaitsSubscribeBarrier() {
				c.pending = r.Rests[k]
				atBarrier = append(atBarrier, c)
				continue
			}
			w.replies = append(w.replies, reply{conn: c, rest: r.Rests[k], n: r.Replies[k], cold: r.Cold})
		}
		if atBarrier != nil {
			w.loop.waitAtBarriers(atBarrier)
		}
		if r.Unsettled != nil {
			w.loop.sendAfterCommit(w.replies, r.Unsettled)
		} else {
			w.loop.writeReplies(w.replies, &w.io, now)
		}
		clear(w.replies)
	})
}
