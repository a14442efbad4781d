package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// StoreListeners is a callback for store.Options. It lets blocked clients and client-side caching learn of changes that no
// session makes: log entries that a replica applies, and a restore that replaces a namespace's data. The store calls
// done after the last change, while it still holds the locks. Both results are nil if no client tracks keys or is
// blocked.
func (e *Executor) StoreListeners() (of func(shard uint64) store.Listener, done func()) {
	tracking, tracked := e.sessions.tracked.Listeners()
	if e.blocked.Load() == 0 {
		return tracking, tracked
	}
	var swapped []uint64
	of = func(shard uint64) store.Listener {
		return func(key []byte, what store.Change) {
			if tracking != nil {
				tracking(shard)(key, what)
			}
			if what == store.Everything && !slices.Contains(swapped, shard) {
				swapped = append(swapped, shard)
			}
		}
	}
	return of, func() {
		if tracked != nil {
			tracked()
		}
		for _, shard := range swapped {
			e.namespaceState(tenantOf(e.view(), shard)).shardState(placement.ShardID(shard)).blocked.RetryAll()
		}
	}
}
