package resp

import (
	"runtime"
	"syscall"
	"time"
	"unsafe"
)

const (
	// activeFor is how long after a loop's last turn Yield expects another one.
	activeFor = 100 * time.Millisecond
	// noYieldMax bounds how long Yield keeps the processor from other threads.
	noYieldMax = time.Millisecond
)

// Yield lets others have the processor, clients first. Who works for long, on data of one namespace or on files, calls it every few
// hundred microseconds. Where all processors are busy, the kernel and Go keep a loop whose clients have sent something waiting for one
// of them, for some milliseconds each. Here its next turn comes at once.
func (s *Server) Yield() {
	if loops := s.loops.Load(); loops != nil {
		var last int64
		for _, l := range *loops {
			l.startStandIn()
			last = max(last, l.lastIteration.Load())
		}
		s.yieldThread(last)
	}
	runtime.Gosched() // to the workers that were just started
}

// yieldThread lets the kernel run another thread, if there has been a turn lately. A thread that waits for this processor may have taken a client's event, or hold
// a lock that the client's run needs, and the kernel would switch only at its next tick. Other programs may keep the processor for milliseconds, so after each
// time all long work goes on for half as long as this one has waited, up to noYieldMax.
func (s *Server) yieldThread(last int64) {
	began := time.Since(s.started)
	if began-time.Duration(last) > activeFor || began < time.Duration(s.noYieldUntil.Load()) {
		return
	}
	_, _, _ = syscall.Syscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) // always succeeds
	now := time.Since(s.started)
	s.noYieldUntil.Store(int64(now + min((now-began)/2, noYieldMax)))
}

// startStandIn has a worker take turns if something has come to the loop, and nobody is at it: the one that polls may have been woken, and be
// without a processor, as may be one that has just ended its turn. There is one visitor at a time.
func (l *loop) startStandIn() {
	if !l.mu.TryLock() {
		return // somebody is at it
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

// pollerActive reports whether the worker that polls does more than wait, or nobody is needed. The lock is held.
func (l *loop) pollerActive() bool { return l.closed || l.polling && !l.blocked }

// tryPoll claims what has come for w, as poll does, but waits for nothing. The lock is held.
func (l *loop) tryPoll(w *worker) bool {
	// A raw call keeps Go's processor: others want the lock.
	n, _, _ := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(l.ep), uintptr(unsafe.Pointer(&w.events[0])), loopEvents, 0, 0, 0)
	l.claim(w, max(int(n), 0)) // -1 is an interruption by a signal
	l.signaled = false         // the bell's event may have been among them
	l.schedule(w)
	return len(w.claimed) > 0
}

// runStandIn takes turns until nothing is left, or somebody else is at it.
func (w *worker) runStandIn() {
	l := w.loop
	defer l.workers.Done()
	defer w.end()
	for more := true; more; {
		w.iterate()
		more = l.continueStandIn(w)
	}
}

// continueStandIn claims the next turn of a visitor, or ends its visit.
func (l *loop) continueStandIn(w *worker) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	polled := l.release(w) // then the worker that polls has a processor again
	if l.standIn != w {
		return false // it was stuck, and others have taken over
	}
	if !polled && !l.pollerActive() && l.tryPoll(w) {
		return true
	}
	l.standIn = nil
	return false
}
