// Package duequeue schedules background work by time, so that a pass costs nothing for the items that aren't due.
package duequeue

import (
	"container/heap"
	"math"
	"sync"
	"sync/atomic"
)

// Never is the time of an item that isn't scheduled.
const Never = math.MaxInt64

// Entry is an item's place in one Queue. Item must be set before the first use, and the Entry must not be copied afterwards.
type Entry[T any] struct {
	Item T

	beforeNever atomic.Int64 // Never minus the due time, so that the zero value isn't scheduled.
	position    int          // In Queue.entries, while the entry is scheduled.
}

func (e *Entry[T]) due() int64 { return Never - e.beforeNever.Load() }

// Queue orders items by the time at which they are due. The zero value is ready, and safe for concurrent use.
type Queue[T any] struct {
	mu      sync.Mutex
	entries minHeap[T]
}

// Schedule makes an item due no later than at. It takes no lock if that is already so. Call it after the work has become visible.
func (q *Queue[T]) Schedule(e *Entry[T], at int64) {
	at = max(at, 0)
	if e.due() <= at {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	before := e.due()
	e.beforeNever.Store(Never - min(at, before))
	if before == Never {
		heap.Push(&q.entries, e)
	} else {
		heap.Fix(&q.entries, e.position)
	}
}

// Cancel removes an item if it is scheduled.
func (q *Queue[T]) Cancel(e *Entry[T]) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e.due() != Never {
		heap.Remove(&q.entries, e.position)
	}
}

// TakeDue removes and returns the items that are due at now, earliest first.
func (q *Queue[T]) TakeDue(now int64) (items []T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.entries) > 0 && q.entries[0].due() <= now {
		items = append(items, heap.Pop(&q.entries).(*Entry[T]).Item)
	}
	return items
}

// minHeap implements heap.Interface.
type minHeap[T any] []*Entry[T]

func (h *minHeap[T]) Len() int           { return len(*h) }
func (h *minHeap[T]) Less(i, j int) bool { return (*h)[i].due() < (*h)[j].due() }

func (h *minHeap[T]) Swap(i, j int) {
	entries := *h
	entries[i], entries[j] = entries[j], entries[i]
	entries[i].position = i
	entries[j].position = j
}

func (h *minHeap[T]) Push(entry any) {
	e := entry.(*Entry[T])
	e.position = len(*h)
	*h = append(*h, e)
}

func (h *minHeap[T]) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	e.beforeNever.Store(0)
	return e
}
