// Package changelist tells any number of readers which items have changed since each of them last asked. The items are in a linked
// list, ordered by their last change, so a reader stops at the first item that it has seen. Readers needn't register, and one that
// stops asking costs nothing.
package changelist

import (
	"sync"
	"sync/atomic"
)

// Cursor is a reader's position in one List. The zero value precedes all changes.
type Cursor uint64

// Entry is an item's place in a List. Item must be set before the first use, and the Entry must not be copied afterwards.
type Entry[T any] struct {
	Item T

	read         atomic.Uint64 // The number of the first read after the item's last change, or 0 if it isn't listed.
	newer, older *Entry[T]
}

// List holds the items that have ever changed. The zero value is ready, and safe for concurrent use.
type List[T any] struct {
	mu     sync.Mutex
	reads  atomic.Uint64 // The number of calls of Since. It changes under mu.
	newest *Entry[T]
}

// Mark records that an item has changed. Call it after the change is visible. Only an item's first Mark after a read takes a lock.
func (l *List[T]) Mark(e *Entry[T]) {
	if e.read.Load() > l.reads.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unlink(e)
	e.older = l.newest
	if e.older != nil {
		e.older.newer = e
	}
	l.newest = e
	e.read.Store(l.reads.Load() + 1)
}

// Remove forgets an item, including the changes that a reader hasn't seen.
func (l *List[T]) Remove(e *Entry[T]) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unlink(e)
	e.read.Store(0)
}

func (l *List[T]) unlink(e *Entry[T]) {
	if l.newest == e {
		l.newest = e.older
	}
	if e.newer != nil {
		e.newer.older = e.older
	}
	if e.older != nil {
		e.older.newer = e.newer
	}
	e.newer, e.older = nil, nil
}

// Since returns the items that have changed after the cursor, and advances the cursor.
func (l *List[T]) Since(cursor *Cursor) (items []T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for e := l.newest; e != nil && e.read.Load() > uint64(*cursor); e = e.older {
		items = append(items, e.Item)
	}
	*cursor = Cursor(l.reads.Add(1))
	return items
}
