package replication

import (
	"io"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// Acks counts only the group's replicas. A waiter is woken by an acknowledgement, and when the node stops being the primary.
func TestAcks(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		replicas := func(ids ...string) {
			c.change(func() {
				c.group.Replicas = slices.Clone(ids)
			}, a, b)
		}
		replicas("b")
		a.put(100, 110)
		index := a.member.Store().Applied().Index
		for {
			acks := a.member.Acks(index)
			if !acks.Primary {
				t.Fatal("the primary is none")
			}
			if acks.Written == 1 {
				break
			}
			select {
			case <-acks.Changed:
			case <-t.Context().Done():
				t.Fatal("no acknowledgement was heard of")
			}
		}
		if b.member.Acks(index).Primary {
			t.Error("the replica is a primary")
		}
		replicas()
		if n := a.member.Acks(index).Written; n != 0 {
			t.Errorf("%d that are no replicas count", n)
		}
		changed := a.member.Acks(index).Changed
		c.change(func() {
			c.group = &atollpb.Group{
				Id: testGroup, Primary: b.id, PrimaryIncarnation: b.id, Epoch: c.revision, HistoryId: "h2",
				Epochs: []*atollpb.EpochStart{{Epoch: c.revision, StartIndex: 1}},
			}
		}, a)
		eventually(t, "the end of the role", func() bool { return !a.member.Acks(index).Primary })
		<-changed
	})
}

// A replica that has reconnected has two streams until the primary drops the old one. It still counts as one copy.
func TestAcksCountNodes(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		c.change(func() { c.group.Replicas = []string{"b"} }, a, b)
		index := a.member.Store().Applied().Index
		eventually(t, "the replica's acknowledgement", func() bool { return a.member.Acks(index).Written == 1 })
		stale := &followerState{nodeID: "b"}
		stale.ack.WrittenIndex, stale.ack.SyncedIndex = index, index
		a.member.source.addFollower(stale)
		defer a.member.source.removeFollower(stale)
		if acks := a.member.Acks(index); acks.Written != 1 || acks.Synced != 1 {
			t.Errorf("one replica counts as %d that have written and %d that have fsynced", acks.Written, acks.Synced)
		}
	})
}

// ackStream is a fake stream that delivers the given acknowledgements, and then ends.
type ackStream struct {
	followStream
	acks []*atollpb.SinkAck
}

func (s *ackStream) Recv() (*atollpb.SinkMessage, error) {
	if len(s.acks) == 0 {
		return nil, io.EOF
	}
	a := s.acks[0]
	s.acks = s.acks[1:]
	return &atollpb.SinkMessage{Kind: &atollpb.SinkMessage_Ack{Ack: a}}, nil
}

// Entries of a full sync don't count as acknowledged until the sync is installed. The replica would drop them if it became the primary.
func TestAcksOfAFullSync(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b")
		a := nodes[0]
		c.down(nodes[1])
		c.change(func() { c.group.Replicas, c.group.ModifiedRevision = []string{"b"}, c.revision })
		c.publishView()
		index, err := a.write("k", "v", store.Async)
		must(t, err)
		k := &followerState{nodeID: "b"}
		a.member.source.addFollower(k)
		defer a.member.source.removeFollower(k)
		for want, epoch := range []uint64{0, c.record().Epoch} { // an acknowledgement names the epoch once the full sync is installed
			k.receiveAcks(a.member, &ackStream{acks: []*atollpb.SinkAck{{WrittenIndex: index, SyncedIndex: index, Epoch: epoch}}})
			if acks := a.member.Acks(index); acks.Written != want || acks.Synced != want {
				t.Errorf("with epoch %d: %d have written and %d have fsynced, want %d", epoch, acks.Written, acks.Synced, want)
			}
		}
	})
}

// A client that waits for more replicas than can answer isn't woken by the acknowledgements of later writes.
func TestAcksOfOtherEntriesWakeNobody(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		c.change(func() { c.group.Replicas = []string{"b"} }, a, b)
		writeAndSync := func(key int) uint64 {
			a.put(key, key+1)
			index := a.member.Store().Applied().Index
			eventually(t, "the replica's fsync", func() bool { return a.member.Acks(index).Synced == 1 })
			return index
		}
		index := writeAndSync(100)
		changed := a.member.Acks(index).Changed
		writeAndSync(101)
		if isClosed(changed) {
			t.Error("the acknowledgement of a later entry has woken the waiter")
		}
		b.stop()
		eventually(t, "the wake-up after the disconnect", func() bool { return isClosed(changed) })
	})
}

func TestAckSignalsWakeOnlyTheirRange(t *testing.T) {
	var signals ackSignals
	var changed [8]<-chan struct{}
	for _, index := range []uint64{5, 1, 7, 3, 2, 6, 0, 4} {
		changed[index] = signals.next(index)
	}
	signals.wakeRange(2, 5)
	for index := range changed {
		if want := index > 2 && index <= 5; isClosed(changed[index]) != want {
			t.Errorf("entry %d: woken is not %t", index, want)
		}
	}
	signals.wakeAll()
	if !isClosed(changed[0]) || len(signals.byIndex) > 0 {
		t.Errorf("%d signals remain", len(signals.byIndex))
	}
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
