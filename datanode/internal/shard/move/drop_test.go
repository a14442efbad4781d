package move

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// absentReplica is the commit waiter of a primary that has its lease, and whose in-sync replica is down.
type absentReplica struct {
	lateLease
	lastDurable atomic.Uint64
}

func (r *absentReplica) Kept(index uint64, _ store.Durability) bool { return index == 0 }
func (r *absentReplica) Appending(index uint64)                     { r.lastDurable.Store(index) }

func TestDropIsReportedOnceCommitted(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		source, replica := c.nodes[1], new(absentReplica)
		source.store.SetCommitWaiter(replica)
		must(t, source.store.Log().LeadWithReplicas())
		c.open(0)
		c.await("the drop", func() bool { return source.store.CopyState(acme).Phase == placement.Dropped })
		dropped := source.store.Applied().Index
		if replica.lastDurable.Load() != dropped {
			t.Error("the replicas are not asked to fsync the drop")
		}
		source.store.Log().Commit(dropped - 1)
		source.restart()
		time.Sleep(10 * recheckEvery)
		if placement.StaleIn(c.record(), 1) == nil {
			t.Fatal("the drop was reported, although no replica has it")
		}
		must(t, source.store.PurgeNamespace(acme+1, 0)) // Later entries don't delay the report.
		source.store.Log().Commit(dropped)
		c.await("the report", func() bool { return len(c.record().Stale) == 0 })
	})
}
