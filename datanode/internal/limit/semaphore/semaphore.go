// Package semaphore provides a semaphore that takes almost no memory until it is used. Each namespace has several, and most never need them.
package semaphore

import "sync/atomic"

// Lazy is a semaphore whose channel is allocated on first use. The zero value is ready for use.
type Lazy struct{ channel atomic.Pointer[chan struct{}] }

// Slots returns the channel, to which a caller sends to acquire a slot. size gives the number of slots if this is the first use.
func (s *Lazy) Slots(size func() int) chan<- struct{} {
	if s.channel.Load() == nil {
		channel := make(chan struct{}, size())
		s.channel.CompareAndSwap(nil, &channel)
	}
	return *s.channel.Load()
}

// Slot is Slots for a semaphore with one slot.
func (s *Lazy) Slot() chan<- struct{} { return s.Slots(func() int { return 1 }) }

// Release frees a slot that the caller has acquired.
func (s *Lazy) Release() { <-*s.channel.Load() }
