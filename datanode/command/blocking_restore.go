package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// Listeners is a callback for store.Options. It returns the listeners for changes that no session makes, such as the
// entries that a replica applies and the swap at the end of a restore. The store calls done after the last change,
// while it still holds the locks. Both results are nil if no client tracks keys or is blocked.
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

// retryAll makes blocked clients retry their commands after their namespace's data was replaced outside of any command.
// To preserve their order, it wakes each key's waiters only up to the first writing command, whose batch serves the
// rest.
func (b *blockedClients) retryAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, q := range b.keys {
		q.retryFirst()
	}
}

// retryFirst makes a key's waiters retry, up to and including the first whose command writes. That command's batch
// serves the waiters behind it, which a read-only batch would not do. The caller holds blockedClients.mu.
func (q *waitQueue) retryFirst() {
	for el := q.Front(); el != nil; el = el.Next() {
		w := el.Value.(*waiter)
		if w.requestRetry(); w.cmd.Flags&family.FlagWrite != 0 {
			return
		}
	}
}
