package pubsub

import (
	"sync"
	"testing"
)

// A hub is busy while any lock that a delivery needs is held.
func TestBusy(t *testing.T) {
	var h Hub
	for i, mu := range []sync.Locker{&h.retained.mu, &h.order, &h.mu} {
		mu.Lock()
		held := h.Busy()
		mu.Unlock()
		if released := h.Busy(); !held || released {
			t.Errorf("lock %d: busy is %v while it is held, and %v afterwards", i, held, released)
		}
	}
}
