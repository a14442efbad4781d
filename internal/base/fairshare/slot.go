package fairshare

import (
	"container/list"
	"context"
	"time"
)

// Slot is one unit of a Pool, or a request that waits for one. Any goroutine may call its methods.
type Slot[H comparable] struct {
	pool     *Pool[H]
	holder   *holder[H]
	ready    chan struct{} // Closed when a waiting request gets its slot. It is nil if the request got one at once.
	deadline time.Time     // The end of Limits.WaitMax, or zero.

	// The pool's mutex guards the other fields.
	place    *list.Element // In holder.waiting, until the slot is granted.
	number   uint64        // Slots that were granted later have higher numbers.
	end      func()
	ended    bool
	released bool
	progress progress
}

// progress is what a slot's work has done in the pool's current window.
type progress struct {
	wholeWindow  bool // The slot was already held when the window opened.
	bytes        int
	stalled      time.Duration // Without the current stall.
	stalledSince time.Time     // Zero unless the work is stalled.
}

// Granted reports whether the request has got its slot.
func (s *Slot[H]) Granted() bool {
	if s.ready == nil {
		return true
	}
	select {
	case <-s.ready:
		return true
	default:
		return false
	}
}

// Ready returns a channel that is closed when a request that has to wait gets its slot. It is nil if the request never had to wait.
func (s *Slot[H]) Ready() <-chan struct{} { return s.ready }

// Wait blocks until the request has got its slot. The error is ErrFull or that of ctx. The request keeps its place in the queue
// after an error, so the caller may wait again.
func (s *Slot[H]) Wait(ctx context.Context) error {
	if s.Granted() {
		return nil
	}
	var expired <-chan time.Time
	if !s.deadline.IsZero() {
		expired = time.After(time.Until(s.deadline))
	}
	select {
	case <-s.ready:
		return nil
	case <-expired:
		return ErrFull
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Release frees the slot, or leaves the queue. Further calls do nothing.
func (s *Slot[H]) Release() {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	if !s.released {
		s.released = true
		s.pool.release(s)
	}
}

// AllowEnd lets the pool end the slot's work by calling end, after which the work must soon release the slot. end replaces any earlier
// function, and is called at once if the work has already been ended. The pool calls end at most once, and never after Release or
// ForbidEnd has returned. It holds its mutex during the call, so end must neither block nor use the pool.
func (s *Slot[H]) AllowEnd(end func()) {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	s.end = end
	if end != nil && s.ended && !s.released {
		end()
	}
}

// ForbidEnd undoes AllowEnd, for a step that must not be interrupted.
func (s *Slot[H]) ForbidEnd() { s.AllowEnd(nil) }

// Ended reports whether the pool has ended the slot's work.
func (s *Slot[H]) Ended() bool {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	return s.ended
}

// BeginStall records that the work waits for its client, or for its holder's own limits, until EndStall is called.
func (s *Slot[H]) BeginStall() {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	s.progress.stalledSince = time.Now()
}

// EndStall follows BeginStall.
func (s *Slot[H]) EndStall() {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	s.progress.stalled += time.Since(s.progress.stalledSince)
	s.progress.stalledSince = time.Time{}
}

// AddBytes records that the work has transferred n more bytes.
func (s *Slot[H]) AddBytes(n int) {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	s.progress.bytes += n
}
