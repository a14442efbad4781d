package replication

import (
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc"
)

// demotedWaiter is the CommitWaiter of a store that a former primary goes on showing, as a replica. The store has entries that the group may not have kept, and whoever
// leads now lacks them: what they changed isn't shown before the new primary has confirmed them, and never if a full sync takes the store's place.
type demotedWaiter struct {
	store *store.Store
	scale rpc.TimeoutScale
}

// Kept is store.CommitWaiter.
func (d demotedWaiter) Kept(index uint64, level store.Durability) bool {
	return level&^store.Seen < store.Replicated || index <= d.store.Log().Committed()
}

// Takes is store.CommitWaiter.
func (demotedWaiter) Takes() (now, soon bool) { return false, false }

// Appending is store.CommitWaiter.
func (demotedWaiter) Appending(uint64) {}

// Keep is store.CommitWaiter.
func (d demotedWaiter) Keep(index uint64, level store.Durability) error {
	for over := time.Now().Add(d.scale.Of(commitWaitMax)); !d.Kept(index, level); time.Sleep(leaderTick) {
		if time.Now().After(over) || d.store.Awaited() { // by the next leader state perhaps, without which nothing is confirmed
			return store.ErrMaybe
		}
	}
	return nil
}
