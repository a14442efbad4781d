package resp

import (
	"runtime"
	"syscall"
	"time"
	"unsafe"
)

const (
	// activeFor is how long after a loop's last iteration Yield assumes that clients are still active.
	activeFor = 100 * time.Millisecond
	// noYieldMax bounds the time for which yieldThread skips its yields.
	noYieldMax = time.Millisecond
)

// Yield gives up the processor, preferably to waiting clients. Long-running work, such as a large command or file I/O,
// should call it every few hundred microseconds.
//
// When all processors are busy, both the kernel and the Go scheduler can keep a loop with ready connections waiting for
// milliseconds. Yield therefore checks each loop, and starts a worker for it on the current processor.
func (s *Server) Yield() {
	if loops := s.loops.Load(); loops != nil {
		var last int64
		for _, l := range *loops {
			l.startStandIn()
			last = max(last, l.lastIteration.Load())
		}
		s.yieldThread(last)
	}
	runtime.Gosched() // Run the workers that were just started.
}

// yieldThread lets the kernel run another thread, if a loop was active recently. A thread that waits for this processor
// may have received a client's event or hold a lock that a command needs, and the kernel would otherwise switch only at
// its next tick.
//
// The processor may instead go to another program for milliseconds. So that long work still progresses, all yields are
// skipped afterwards for half of the time that this one took, up to noYieldMax.
func (s *Server) yieldThread(last int64) {
	began := time.Since(s.started)
	if began-time.Duration(last) > activeFor || began < time.Duration(s.noYieldUntil.Load()) {
		return
	}
	_, _, _ = syscall.Syscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) // This always succeeds.
	now := time.Since(s.started)
	s.noYieldUntil.Store(int64(now + min((now-began)/2, noYieldMax)))
}

// startStandIn starts an extra worker if the loop has ready connections and no worker is collecting them. The polling
// worker may have been woken but still be waiting for a processor, as may one that just finished an iteration. A loop
// has at most one stand-in at a time.
func (l *loop) startStandIn() {
	if !l.mu.TryLock() {
		return // A worker is active.
	}
	defer l.mu.Unlock()
	if l.standIn != nil || l.pollerActive() {
		return
	}
	w := l.worker()
	if !l.tryPoll(w) {
		l.spare(w)
		return
	}
	l.standIn = w
	l.workers.Add(1)
	go w.runStandIn()
}

// pollerActive reports whether a stand-in is unnecessary, because the polling worker is running or the loop is closed.
// l.mu must be held.
func (l *loop) pollerActive() bool { return l.closed || l.polling && !l.blocked }

// tryPoll is like poll, but doesn't block. It reports whether it has claimed any connections. l.mu must be held.
func (l *loop) tryPoll(w *worker) bool {
	// A raw system call keeps the Go processor, so l.mu isn't held while waiting to get one back.
	n, _, _ := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(l.ep), uintptr(unsafe.Pointer(&w.events[0])), loopEvents, 0, 0, 0)
	l.claim(w, max(int(n), 0)) // n is -1 after EINTR.
	l.signaled = false         // This call may have consumed the event of wakeFD, so allow another signal.
	l.schedule(w)
	return len(w.claimed) > 0
}

// runStandIn runs iterations until no connection is ready, or another worker takes over.
func (w *worker) runStandIn() {
	l := w.loop
	defer l.workers.Done()
	defer w.end()
	for more := true; more; {
		w.iterate()
		more = l.continueStandIn(w)
	}
}

// continueStandIn claims connections for the stand-in's next iteration. It returns false if the stand-in should exit.
func (l *loop) continueStandIn(w *worker) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	polled := l.release(w) // If connections were waiting, the polling worker has claimed them, so it is running again.
	if l.standIn != w {
		return false // w had stalled, and was replaced.
	}
	if !polled && !l.pollerActive() && l.tryPoll(w) {
		return true
	}
	l.standIn = nil
	return false
}
