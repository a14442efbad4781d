package replication

import (
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc"
)

// demotedWaiter is the CommitWaiter of a former primary that continues to serve its store as a replica, and of a node
// that is becoming the primary or has failed to. The store may have applied entries that the group never committed and that the
// next primary lacks. Replies that depend on such entries wait until that primary confirms them, and fail if a full sync replaces
// the store.
type demotedWaiter struct {
	store *store.Store
	scale rpc.TimeoutScale
}

// mayHaveAppliedUncommitted reports whether this node has led an epoch, or prepared to, and s has applied no entry of a later
// one. A replica applies an entry of a later epoch only once it is committed, and with it all earlier entries. A full sync
// can also install uncommitted entries, which Member.uncommitted covers.
func (m *Member) mayHaveAppliedUncommitted(s *store.Store) (uncommitted bool, err error) {
	_, vote, _, _ := m.votes.state()
	if vote.Source.Node == m.cfg.NodeID {
		return true, nil
	}
	led, err := m.readLeaderState()
	if err != nil {
		return false, err
	}
	return led.Epoch != 0 && s.Applied().Epoch <= led.Epoch, nil
}

// Kept implements store.CommitWaiter. It reports whether a reply that depends on the entry may be sent: either the
// entry is committed, or the durability level needs no replicas.
func (d demotedWaiter) Kept(index uint64, level store.Durability) bool {
	return level&^store.Seen < store.Replicated || index <= d.store.Log().CommitIndexGivenLast(index)
}

// Takes implements store.CommitWaiter. A former primary accepts no writes.
func (demotedWaiter) Takes() (now, soon bool) { return false, false }

// Appending implements store.CommitWaiter, and does nothing.
func (demotedWaiter) Appending(uint64) {}

// Keep implements store.CommitWaiter. It polls until a reply that depends on the entry may be sent. It returns
// store.ErrMaybe (outcome unknown) after a timeout, or when the store is closing or changing its role.
func (d demotedWaiter) Keep(index uint64, level store.Durability) error {
	deadline := time.Now().Add(d.scale.Scale(commitWaitMax))
	for !d.Kept(index, level) {
		// Give up if a role change is waiting for this transaction, because the entry may only be committed after that
		// change.
		if time.Now().After(deadline) || d.store.RoleChangeOrClosePending() {
			return store.ErrMaybe
		}
		time.Sleep(leaderTick)
	}
	return nil
}
