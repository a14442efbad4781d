package replication

import (
	"testing"

	"github.com/atolldb/atoll/datanode/internal/replica/readbarrier"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/group"
)

// A barrier holds from before its replica is counted until the entry is applied, also across a restart.
func TestReadBarrierLifetime(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b", "c")
		primary, replica, slow := nodes[0], nodes[1], nodes[2]
		must(t, c.changeRecord(func(r group.Record) (group.Record, error) {
			r.MinInSync, r.Revision = 3, c.revision
			return r, nil
		}))
		c.down(slow)
		c.change(func() { c.group.Replicas, c.group.ModifiedRevision = []string{"b", "c"}, c.revision })
		c.publishView()
		index, err := primary.write("k", "v", store.Async)
		must(t, err)
		writes := readbarrier.Writes{Namespace: 1, Index: index}
		eventually(t, "the entry's arrival", func() bool { return primary.member.Acks(index).Written == 1 })
		if primary.member.VisibleAcks(writes, false).Written != 0 {
			t.Error("a replica is counted without a barrier")
		}
		eventually(t, "the confirmation", func() bool { return primary.member.VisibleAcks(writes, true).Written == 1 })
		for range 2 {
			barriers := replica.member.ReadBarriers()
			if barriers.Of(1).Index != index || barriers.Of(2).Index != 0 || replica.member.Store().Applied().Index >= index {
				t.Fatalf("entry %d: the barriers are %v and %v, at %v", index, barriers.Of(1), barriers.Of(2), replica.member.Store().Applied())
			}
			c.down(replica)
			c.up(replica)
			eventually(t, "the restart", replica.ready)
		}
		c.up(slow)
		eventually(t, "the barrier's end", func() bool { return replica.member.ReadBarriers().Of(1).Index == 0 })
	})
}

// A replica of an earlier release confirms no barriers, and counts once it has written the entry.
func TestReplicaWithoutBarriers(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, _ := newLegacyPair(t)
		c.change(func() { c.group.Replicas = []string{"old"} }, a)
		writes := readbarrier.Writes{Namespace: 1, Index: a.member.Store().Applied().Index}
		k := &followerState{nodeID: "old"}
		a.member.source.addFollower(k)
		defer a.member.source.removeFollower(k)
		k.receiveAcks(a.member, &ackStream{acks: []*atollpb.SinkAck{{WrittenIndex: writes.Index}}})
		if n := a.member.VisibleAcks(writes, true).Written; n != 1 || len(k.takeUnsentBarriers()) > 0 {
			t.Errorf("%d replicas are counted, or a barrier is sent", n)
		}
	})
}
