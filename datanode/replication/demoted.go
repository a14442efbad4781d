package replication

import (
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc"
)

// demotedWaiter is the CommitWaiter of a former primary that continues to serve its store as a replica. The store may
// have applied entries that the group never committed and that the new primary lacks. Replies that depend on such
// entries wait until the new primary confirms them, and fail if a full sync replaces the store.
type demotedWaiter struct {
	store *store.Store
	scale rpc.TimeoutScale
}

// Kept implements store.CommitWaiter. It reports whether the entry is committed, or the durability level needs no
// replicas.
func (d demotedWaiter) Kept(index uint64, level store.Durability) bool {
	return level&^store.Seen < store.Replicated || index <= d.store.Log().Committed()
}

// Takes implements store.CommitWaiter. A former primary accepts no writes.
func (demotedWaiter) Takes() (now, soon bool) { return false, false }

// Appending implements store.CommitWaiter, and does nothing.
func (demotedWaiter) Appending(uint64) {}

// Keep implements store.CommitWaiter. It polls Kept, and returns store.ErrMaybe after a timeout, or when the store is
// closing or changing its role.
func (d demotedWaiter) Keep(index uint64, level store.Durability) error {
	for over := time.Now().Add(d.scale.Of(commitWaitMax)); !d.Kept(index, level); time.Sleep(leaderTick) {
		// A role change waits for this transaction, and the entry may not be committed before that change.
		if time.Now().After(over) || d.store.Awaited() {
			return store.ErrMaybe
		}
	}
	return nil
}
