// Package slotcache bounds the memory of values that their owners can load again, such as parsed index definitions.
//
// Each owner has a Slot, which it reads without a lock. The Cache empties slots by the CLOCK algorithm: a slot that was read since
// its last turn gets a second chance.
package slotcache

import (
	"container/list"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/internal/cache/loan"
)

// Slot holds one value. The zero value is empty.
type Slot[T any] struct{ entry atomic.Pointer[entry[T]] }

type entry[T any] struct {
	value   T
	bytes   int
	used    atomic.Bool
	slot    *Slot[T]
	element *list.Element
}

// Get returns the slot's value, unless it is empty.
func (s *Slot[T]) Get() (value T, ok bool) {
	e := s.entry.Load()
	if e == nil {
		return value, false
	}
	if !e.used.Load() { // Most calls only read the shared cache line.
		e.used.Store(true)
	}
	return e.value, true
}

// Peek is like Get, but doesn't count as a use.
func (s *Slot[T]) Peek() (value T, ok bool) {
	if e := s.entry.Load(); e != nil {
		return e.value, true
	}
	return value, false
}

// Cache is safe for concurrent use.
type Cache[T any] struct {
	mu           sync.Mutex
	order        list.List // Of *entry[T]. The front is evicted next.
	bytes, limit int
	loan         loan.Loan
}

// New returns a cache that holds at most limit bytes, or a single larger value. It borrows its memory with reserve.
func New[T any](limit int, reserve func(bytes int) (release func())) *Cache[T] {
	return &Cache[T]{limit: limit, loan: loan.Loan{Reserve: reserve}}
}

// Put stores a value of the given size in a slot, and may empty other slots.
func (c *Cache[T]) Put(s *Slot[T], value T, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(s)
	for chances := c.order.Len(); c.order.Len() > 0 && c.bytes+bytes > c.limit; chances-- {
		c.advance(chances > 0)
	}
	e := &entry[T]{value: value, bytes: bytes, slot: s}
	e.element = c.order.PushBack(e)
	s.entry.Store(e)
	c.resize(bytes)
}

// advance evicts the first entry, or moves it to the back if it was used and may be spared.
func (c *Cache[T]) advance(maySpare bool) {
	e := c.order.Front().Value.(*entry[T])
	if e.used.Swap(false) && maySpare {
		c.order.MoveToBack(e.element)
	} else {
		c.remove(e.slot)
	}
}

// Remove empties a slot.
func (c *Cache[T]) Remove(s *Slot[T]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(s)
}

func (c *Cache[T]) remove(s *Slot[T]) {
	if e := s.entry.Swap(nil); e != nil {
		c.order.Remove(e.element)
		c.resize(-e.bytes)
	}
}

func (c *Cache[T]) resize(growth int) {
	c.bytes += growth
	c.loan.Resize(min(c.bytes, c.limit))
}

// EvictIdle empties the slots that nobody has read since their last turn.
func (c *Cache[T]) EvictIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for range c.order.Len() {
		c.advance(true)
	}
}

// Close returns the borrowed memory. The cache borrows nothing afterwards.
func (c *Cache[T]) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = 0
	c.resize(0)
}
