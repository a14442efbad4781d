package replication

import (
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// In namespaces whose writes must survive a failover, a demoted primary doesn't expose its uncommitted entries. The next
// primary may lack them.
func TestDemotedPrimaryShowsOnlyCommitted(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		a := c.add("a")
		a.start()
		c.first(a)
		eventually(t, "a leads", a.writable)
		a.put(0, 1)
		s := a.member.Store()
		kept := s.Applied().Index
		if err := s.Log().LeadWithReplicas(); err != nil {
			t.Fatal(err)
		}
		a.put(1, 2)
		s.SetCommitWaiter(demotedWaiter{store: s})
		last := s.Applied().Index
		if err := s.Log().Sync(); err != nil {
			t.Fatal(err)
		}
		for _, d := range []store.Durability{store.Replicated, store.Durable} {
			if !s.IsDurable(kept, d|store.Seen) || s.IsDurable(last, d|store.Seen) || s.HasWriteQuorum(d) {
				t.Errorf("durability %d: entry %d is kept, and %d isn't", d, kept, last)
			}
		}
		if !s.IsDurable(last, store.Async|store.Seen) {
			t.Error("async entries are promised to nobody, and not shown")
		}
		s.Log().Commit(last)
		if err := s.WaitDurable(last, store.Replicated|store.Seen); err != nil {
			t.Errorf("the new primary has confirmed the entry: %v", err)
		}
	})
}

// A primary that is replaced while it is running has applied an entry that no other node has. It rolls that entry back and
// follows the new primary without a full sync.
func TestDemotedPrimaryNeedsNoFullSync(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b", "x")
		a, others := nodes[0], nodes[1:]
		if _, err := a.write("k", "kept", store.Replicated); err != nil {
			t.Fatal(err)
		}
		c.fence(others...)
		if _, err := a.write("k", "lost", store.Async); err != nil {
			t.Fatal(err)
		}
		next := c.choose(a)
		eventually(t, "the next primary", next.writable)
		eventually(t, "the former one to follow", func() bool { return a.ready() && a.equal(next) })
		if got, err := a.read("k", store.Async); got != "kept" || err != nil {
			t.Errorf("the former primary reads %q: %v", got, err)
		}
		if n := a.member.fullSyncs.ended.Load(); n != 0 {
			t.Errorf("it has taken %d full syncs", n)
		}
	})
}
