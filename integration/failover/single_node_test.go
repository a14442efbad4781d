package failover

import (
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestGroupOfOneKeepsItsEpoch pauses the only data node until the metadata leader reports the group as stuck. No
// failover begins, and the node then continues in the same epoch.
func TestGroupOfOneKeepsItsEpoch(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 1)
		node, token := g.Nodes[g.AwaitInSync()], g.Meta.CreateNamespace("tenant")
		epoch := func(what string, stuck bool) (epoch uint64) {
			g.Await(what, func(s adminapi.GroupStatus) bool {
				epoch = s.Epoch
				if s.LastFailover != nil {
					t.Fatalf("a failover has begun, although no other node may lead: %+v", *s.LastFailover)
				}
				return (s.Stuck != "") == stuck
			})
			return epoch
		}
		before := epoch("seeing the primary", false)
		node.Signal(syscall.SIGSTOP)
		epoch("noticing the silence", true)
		node.Signal(syscall.SIGCONT)
		node.AwaitReply(token, "SET k v", "OK")
		if after := epoch("seeing the primary again", false); after != before {
			t.Errorf("the epoch is %d, and was %d before the pause", after, before)
		}
	})
}
