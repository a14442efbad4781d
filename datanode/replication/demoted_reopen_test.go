package replication

import (
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// TestDemotedPrimaryNeedsNoFullSync: a primary that another one replaces while it lives has shown an entry that nobody else has, and goes on with the rows that it has.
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
