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
	m := g.GetRecord()
	if m == nil {
		return Record{}, false
	}
	r = Record{
		Revision: m.Revision, History: g.HistoryId, Epoch: g.Epoch, Epochs: StartsOf(g.Epochs), Primary: MemberOf(m.Primary),
		Before:    Term{m.Before.GetEpoch(), MemberOf(m.Before.GetPrimary()), m.Before.GetEnded(), m.Before.GetOpened()},
		MinInSync: int(m.MinInsync), MinSet: m.MinInsyncSet,
		FailoverAfter: time.Duration(m.FailoverAfterMs) * time.Millisecond, Failover: Failover(m.Failover),
		UnverifiedEpoch: m.UnverifiedEpoch, RebootEpoch: m.RebootEpoch, Witness: m.Witness,
		Lowering: Lowering{To: time.Duration(m.LoweringToMs) * time.Millisecond, Revision: m.LoweringRevision},
	}
	for _, in := range m.InSync {
		r.InSync = append(r.InSync, MemberOf(in))
	}
	for _, n := range m.Nodes {
		r.Nodes = append(r.Nodes, Node{MemberOf(n.Member), n.Draining, n.Follows, n.Standby})
	}
	return r, true
}

// WriteProto writes r into the protobuf message g, which no other goroutine may be using. It also fills in the legacy fields
// of g, which releases without automatic failover read.
func (r Record) WriteProto(g *atollpb.Group) {
	m := &atollpb.GroupRecord{
		Revision: r.Revision, Primary: r.Primary.Proto(), MinInsync: uint32(r.MinInSync), MinInsyncSet: r.MinSet,
		FailoverAfterMs: r.FailoverAfter.Milliseconds(), Failover: atollpb.Failover(r.Failover),
		UnverifiedEpoch: r.UnverifiedEpoch, RebootEpoch: r.RebootEpoch, Witness: r.Witness,
		LoweringToMs: r.Lowering.To.Milliseconds(), LoweringRevision: r.Lowering.Revision,
	}
	if r.Before.Epoch != 0 {
		m.Before = &atollpb.GroupTerm{Epoch: r.Before.Epoch, Primary: r.Before.Primary.Proto(), Ended: r.Before.Ended, Opened: r.Before.Opened}
	}
	g.Record, g.HistoryId, g.Epoch, g.Epochs = m, r.History, r.Epoch, StartMessages(r.Epochs)
	g.Primary, g.PrimaryIncarnation, g.Replicas, g.InSync = r.Primary.Node, r.Primary.Incarnation, nil, nil
	for _, in := range r.InSync {
		m.InSync = append(m.InSync, in.Proto())
		g.InSync = append(g.InSync, in.Node)
	}
	for _, n := range r.Nodes {
		m.Nodes = append(m.Nodes, &atollpb.GroupNode{Member: n.Proto(), Draining: n.Draining, Follows: n.Follows, Standby: n.Standby})
		if n.Node != r.Primary.Node {
			g.Replicas = append(g.Replicas, n.Node)
		}
	}
}
