package store

import (
	"sync"
	"sync/atomic"
)

// signal wakes one background goroutine. Notifications that arrive while it is busy are merged into one.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// broadcaster wakes any number of waiters. The zero value is ready to use.
type broadcaster struct {
	mu      sync.Mutex
	waiting atomic.Bool
	ch      chan struct{}
}

// subscribe returns a channel that the next broadcast closes.
func (b *broadcaster) subscribe() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	b.waiting.Store(true)
	return b.ch
}

// broadcast wakes all subscribers. Without subscribers it costs one atomic load.
func (b *broadcaster) broadcast() {
	if !b.waiting.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting.Store(false)
	close(b.ch)
	b.ch = nil
}
