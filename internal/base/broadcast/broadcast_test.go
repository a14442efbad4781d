package broadcast

import (
	"sync"
	"testing"
)

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Wake closes the channels of all earlier calls of Next, and of no later call.
func TestWake(t *testing.T) {
	var s Signal
	s.Wake()
	first, second := s.Next(), s.Next()
	if isClosed(first) {
		t.Error("a waiter was woken by an earlier call")
	}
	s.Wake()
	if !isClosed(first) || !isClosed(second) || isClosed(s.Next()) {
		t.Errorf("closed: the first %v, the second %v, a later one %v", isClosed(first), isClosed(second), isClosed(s.Next()))
	}
}

// Concurrent calls of Wake close a channel once, and each returns only when the channel is closed.
func TestConcurrentWake(t *testing.T) {
	var s Signal
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 50_000 {
				next := s.Next()
				if s.Wake(); !isClosed(next) {
					t.Error("Wake has returned before the channel was closed")
					return
				}
			}
		})
	}
	all.Wait()
}
