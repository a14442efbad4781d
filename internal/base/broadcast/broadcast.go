// Package broadcast wakes any number of goroutines that wait for a change. Unlike sync.Cond, it can be used in a select.
package broadcast

import (
	"sync"
	"sync/atomic"
)

// Signal announces changes of some state. To miss no change, a waiter calls Next before it reads the state, or under
// the same lock. The zero value is ready to use, and all methods are safe for concurrent use.
type Signal struct {
	mu      sync.Mutex
	waiting atomic.Bool // Whether ch is set.
	ch      chan struct{}
}

// Next returns a channel that the next call of Wake closes.
func (s *Signal) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
		s.waiting.Store(true)
	}
	return s.ch
}

// Wake wakes all waiters. Without waiters it costs one atomic load.
func (s *Signal) Wake() {
	if !s.waiting.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
		s.waiting.Store(false)
	}
}
