package replication

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/group"
)

// A node must not report itself as serving while it answers LOADING.
func TestStatusWhileFullSyncIsUncommitted(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, nodes := newGroup(t, "a", "b")
		b := nodes[1].member
		eventually(t, "the replica", nodes[1].ready)
		var st Status
		eventually(t, "a look between two heartbeats", func() bool {
			mark := newUncommittedSync(1, 1)
			b.uncommitted.Store(mark) // As installStaged does if the sync's last entries are not yet committed.
			st = b.Status()
			return b.BlockedReason() == &mark.reason
		})
		if st.State != atollpb.NodeState_NODE_STATE_LOADING || st.Note != group.NoteUncommittedSync {
			t.Errorf("the state of a node that answers LOADING is %v, %q", st.State, st.Note)
		}
		eventually(t, "the replica to serve again", nodes[1].ready) // The next heartbeat unblocks it.
	})
}

// Writes that were acknowledged as replicated or durable survive each of several failovers.
func TestGroupLosesNothing(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b", "c")
		want := map[string]string{}
		leads := nodes[0]
		for round := range 3 {
			for d := store.Async; d <= store.Durable; d++ {
				key, value := fmt.Sprint("k", d), fmt.Sprint(round)
				if _, err := leads.write(key, value, d); err != nil {
					t.Fatalf("round %d, durability %d: %v", round, d, err)
				}
				if d >= store.Replicated {
					want[key] = value
				}
			}
			gone := leads
			c.down(gone)
			var others []*node
			for _, n := range nodes {
				if n != gone {
					others = append(others, n)
				}
			}
			leads = c.failover(gone, others...)
			for key, value := range want {
				if got, err := leads.read(key, store.Replicated); err != nil || got != value {
					t.Errorf("round %d: %s is %q at the new primary, %v, want %q", round, key, got, err, value)
				}
			}
			c.up(gone)
			eventually(t, "all to be in sync", func() bool { return c.inSync(nodes...) && gone.ready() && gone.equal(leads) })
		}
	})
}
