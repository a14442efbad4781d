package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// Listeners is for store.Options. It returns the listeners for changes that no session makes, such as a replica's entries and the swap at the
// end of a restore, and what to call after the last change, under its locks. Both are nil if nobody tracks keys or is blocked.
func (e *Executor) Listeners() (of func(namespace uint64) store.Listener, done func()) {
	tracking, tracked := e.trackingListeners()
	if e.blocked.Load() == 0 {
		return tracking, tracked
	}
	var swapped []uint64
	of = func(namespace uint64) store.Listener {
		return func(key []byte, what store.Change) {
			if tracking != nil {
				tracking(namespace)(key, what)
			}
			if what == store.Everything && !slices.Contains(swapped, namespace) {
				swapped = append(swapped, namespace)
			}
		}
	}
	return of, func() {
		if tracked != nil {
			tracked()
		}
		for _, namespace := range swapped {
			e.namespaceState(namespace).blocked.retryAll()
		}
	}
}

// retryAll makes blocked clients try their commands again, after their namespace's data was swapped outside of any command. To keep their order,
// it wakes those of each key up to the first that writes, whose run serves the rest.
func (b *blockedClients) retryAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, q := range b.keys {
		q.retryFirst()
	}
}

// retryFirst makes the waiters of a key try again, up to the first that writes: its run serves those behind it, which a reader's run doesn't.
// The lock is held.
func (q *waitQueue) retryFirst() {
	for el := q.Front(); el != nil; el = el.Next() {
		w := el.Value.(*waiter)
		if w.requestRetry(); w.cmd.Flags&family.FlagWrite != 0 {
			return
		}
	}
}
