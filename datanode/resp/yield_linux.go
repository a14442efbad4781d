package resp

import (
	"runtime"
	"syscall"
	"time"
)

// activeFor is how long after a loop's last iteration Yield assumes that clients are still active.
const activeFor = 100 * time.Millisecond

// Yield gives up the processor, preferably to waiting clients. Long-running work, such as a large command or file I/O,
// should call it every few hundred microseconds.
//
// When all processors are busy, both the kernel and the Go scheduler can keep a loop with ready connections waiting for
// milliseconds. Yield therefore checks each loop, and starts a worker for it on the current processor.
func (s *Server) Yield() {
	if loops := s.loops.Load(); loops != nil {
		var last int64
		for _, l := range *loops {
			l.startExtraWorker()
			last = max(last, l.lastIteration.Load())
		}
		if time.Since(s.started)-time.Duration(last) <= activeFor {
			s.yieldThread()
		}
	}
	runtime.Gosched() // Run the workers that were just started.
}

// schedYield lets the kernel run another thread. A thread that waits for this CPU may have received a client's event, or
// hold a lock that a command needs. Without a yield, the kernel would switch only at its next tick.
func schedYield() {
	_, _, _ = syscall.Syscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) // This always succeeds.
}

// startExtraWorker starts an extra worker, called a stand-in, if the loop has ready connections and no worker is collecting
// them. This happens when the regular worker is runnable but still waits for a processor. A loop has at most one
// stand-in at a time.
func (l *loop) startExtraWorker() {
	if !l.mu.TryLock() {
		return // A worker is active.
	}
	defer l.mu.Unlock()
	if l.standIn != nil || l.pollerActive() {
		return
	}
	w := l.takeWorker()
	if !l.tryPoll(w) {
		l.keepSpareWorker(w)
		return
	}
	l.standIn = w
	l.workers.Add(1)
	go w.runExtraWorker()
}

// pollerActive reports whether the loop needs no extra worker, because the polling worker is running or the loop is
// closed. l.mu must be held.
func (l *loop) pollerActive() bool { return l.closed || l.polling && !l.blocked }

// tryPoll is like poll, but doesn't block. It reports whether it has assigned any connections to w. l.mu must be held.
func (l *loop) tryPoll(w *worker) bool {
	l.claimConns(w, l.poller.TryWait(w.events[:]))
	l.signaled = false // This call may have consumed the wake event, so allow another signal.
	l.schedule(w)
	return len(w.claimed) > 0
}

// runExtraWorker is the body of the extra worker that Yield starts. It runs iterations until no connection is ready, or
// another worker takes over.
func (w *worker) runExtraWorker() {
	l := w.loop
	defer l.workers.Done()
	defer w.recycle()
	for more := true; more; {
		w.iterate()
		more = l.continueExtraWorker(w)
	}
}

// continueExtraWorker assigns ready connections to w, the extra worker that Yield has started. It returns false if w should
// exit.
func (l *loop) continueExtraWorker(w *worker) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Connections that waited for w were queued by the regular polling worker, which must therefore be running again.
	polled := l.releaseNamespaces(w)
	if l.standIn != w {
		return false // w had stalled, and was replaced.
	}
	if !polled && !l.pollerActive() && l.tryPoll(w) {
		return true
	}
	l.standIn = nil
	return false
}
