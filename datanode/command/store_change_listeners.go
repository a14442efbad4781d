package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/store"
)

// StoreListeners is a callback for store.Options. It lets blocked clients and client-side caching learn of changes that no
// session makes: log entries that a replica applies, and a restore that replaces a namespace's data. The store calls
// done after the last change, while it still holds the locks. Both results are nil if no client tracks keys or is
// blocked.
func (e *Executor) StoreListeners() (of func(namespace uint64) store.Listener, done func()) {
	tracking, tracked := e.sessions.tracked.Listeners()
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
			e.namespaceState(namespace).blocked.RetryAll()
		}
	}
}
