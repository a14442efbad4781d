package replication

import (
	"context"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

const reasonRegionFenced = "has stopped replicating for the promotion of its region: if atoll region promote was interrupted, repeat it"

// Reconcile returns once the member has acted on a call of Views.Freeze. While the view is frozen, the log doesn't change.
func (m *Member) Reconcile(ctx context.Context) error {
	if !m.running.Load() { // Run looks at the view before it takes any role.
		return nil
	}
	// The first signal starts a round of Run's loop. The second is received when that round has ended.
	for range 2 {
		select {
		case m.reconcile <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// pauseForPromotion stops following and leading. The node still serves reads, as it does when it is cut off.
func (m *Member) pauseForPromotion() error {
	m.wasFenced = true
	led := m.leader.Load()
	m.stopFollowing()
	m.stepDown()
	r, ok := group.RecordOf(m.placement().Group)
	rolledBack := ok && m.blockIfRolledBack(r)
	state := atollpb.NodeState_NODE_STATE_LOADING
	if m.current.Load() != nil && !rolledBack {
		m.blocked.CompareAndSwap(&m.starting, nil)
		state = atollpb.NodeState_NODE_STATE_SERVING
	}
	m.setState(state, reasonRegionFenced)
	if led == nil {
		return nil
	}
	return m.votes.fence(led.epoch) // If the promotion is given up, the group holds an election.
}
