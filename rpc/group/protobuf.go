package group

import (
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// MemberOf converts a protobuf message to a Member. A nil message gives the zero Member.
func MemberOf(m *atollpb.Member) Member {
	return Member{Node: m.GetNode(), Incarnation: m.GetIncarnation(), Boot: m.GetBoot()}
}

// Proto converts the member to its protobuf message. The zero Member gives nil.
func (m Member) Proto() *atollpb.Member {
	if m == (Member{}) {
		return nil
	}
	return &atollpb.Member{Node: m.Node, Incarnation: m.Incarnation, Boot: m.Boot}
}

// StartsOf converts protobuf messages to the epochs of a log.
func StartsOf(list []*atollpb.EpochStart) []EpochStart {
	starts := make([]EpochStart, len(list))
	for i, e := range list {
		starts[i] = EpochStart{e.GetEpoch(), e.GetStartIndex()}
	}
	return starts
}

// StartMessages is the inverse of StartsOf.
func StartMessages(starts []EpochStart) []*atollpb.EpochStart {
	list := make([]*atollpb.EpochStart, len(starts))
	for i, e := range starts {
		list[i] = &atollpb.EpochStart{Epoch: e.Epoch, StartIndex: e.Index}
	}
	return list
}

// RecordOf extracts a group's failover configuration from its protobuf message. ok is false if the group has no such
// configuration yet, as in a cluster of format version 1.
func RecordOf(g *atollpb.Group) (r Record, ok bool) {
	stored := g.GetRecord()
	if stored == nil {
		return Record{}, false
	}
	r = Record{
		Revision: stored.Revision, History: g.HistoryId, Epoch: g.Epoch, Epochs: StartsOf(g.Epochs), Primary: MemberOf(stored.Primary),
		Before:    Term{stored.Before.GetEpoch(), MemberOf(stored.Before.GetPrimary()), stored.Before.GetEnded(), stored.Before.GetOpened()},
		MinInSync: int(stored.MinInsync), MinSet: stored.MinInsyncSet,
		FailoverAfter: time.Duration(stored.FailoverAfterMs) * time.Millisecond, Failover: Failover(stored.Failover),
		UnverifiedEpoch: stored.UnverifiedEpoch, RebootEpoch: stored.RebootEpoch, Witness: stored.Witness,
		Lowering: Lowering{To: time.Duration(stored.LoweringToMs) * time.Millisecond, Revision: stored.LoweringRevision},
	}
	for _, member := range stored.InSync {
		r.InSync = append(r.InSync, MemberOf(member))
	}
	for _, n := range stored.Nodes {
		r.Nodes = append(r.Nodes, Node{MemberOf(n.Member), n.Draining, n.Follows, n.Standby})
	}
	return r, true
}

// WriteProto writes r into the protobuf message g, which no other goroutine may be using. It also fills in the legacy fields
// of g, which releases without automatic failover read.
func (r Record) WriteProto(g *atollpb.Group) {
	stored := &atollpb.GroupRecord{
		Revision: r.Revision, Primary: r.Primary.Proto(), MinInsync: uint32(r.MinInSync), MinInsyncSet: r.MinSet,
		FailoverAfterMs: r.FailoverAfter.Milliseconds(), Failover: atollpb.Failover(r.Failover),
		UnverifiedEpoch: r.UnverifiedEpoch, RebootEpoch: r.RebootEpoch, Witness: r.Witness,
		LoweringToMs: r.Lowering.To.Milliseconds(), LoweringRevision: r.Lowering.Revision,
	}
	if r.Before.Epoch != 0 {
		stored.Before = &atollpb.GroupTerm{Epoch: r.Before.Epoch, Primary: r.Before.Primary.Proto(), Ended: r.Before.Ended, Opened: r.Before.Opened}
	}
	g.Record = stored
	g.HistoryId = r.History
	g.Epoch = r.Epoch
	g.Epochs = StartMessages(r.Epochs)
	g.Primary = r.Primary.Node
	g.PrimaryIncarnation = r.Primary.Incarnation
	g.Replicas = nil
	g.InSync = nil
	for _, member := range r.InSync {
		stored.InSync = append(stored.InSync, member.Proto())
		g.InSync = append(g.InSync, member.Node)
	}
	for _, n := range r.Nodes {
		stored.Nodes = append(stored.Nodes, &atollpb.GroupNode{Member: n.Proto(), Draining: n.Draining, Follows: n.Follows, Standby: n.Standby})
		if n.Node != r.Primary.Node {
			g.Replicas = append(g.Replicas, n.Node)
		}
	}
}
