package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// Listeners is a callback for store.Options. It lets blocked clients and client-side caching learn of changes that no
// session makes: log entries that a replica applies, and a restore that replaces a namespace's data. The store calls
// done after the last change, while it still holds the locks. Both results are nil if no client tracks keys or is
// blocked.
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

// retryAll makes blocked clients retry their commands after a restore has replaced their namespace's data. To preserve
// the clients' order, it wakes each key's queue only up to the first command that writes. The batch of that command
// then serves the rest of the queue.
func (b *blockedClients) retryAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, q := range b.keys {
		q.retryFirst()
	}
}

// retryFirst makes the clients that are blocked on a key retry, up to and including the first client whose command
// writes. The batch of a write serves the rest of the queue, but the batch of a read does not. The caller holds
// blockedClients.mu.
func (q *waitQueue) retryFirst() {
	for el := q.Front(); el != nil; el = el.Next() {
		w := el.Value.(*waiter)
		if w.requestRetry(); w.cmd.Flags&family.FlagWrite != 0 {
			return
		}
	}
}
