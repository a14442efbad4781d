package raftfsm

import (
	"slices"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	grouprules "github.com/atolldb/atoll/rpc/group"
)

// drawGroup draws a command about the group's failover configuration in a third of the cases, and returns nil otherwise. Most
// of the commands are valid in the current state.
func drawGroup(t *rapid.T, s *State) Command {
	if !feature.Failover.EnabledAt(s.Format()) || rapid.IntRange(0, 2).Draw(t, "group") > 0 {
		return nil
	}
	node, boot := rapid.SampledFrom([]string{"n1", "n2", "n3"}).Draw(t, "node"), rapid.SampledFrom([]string{"1", "1", "1", "2"}).Draw(t, "boot")
	group := s.Group(firstGroup)
	r, ok := grouprules.RecordOf(group)
	onOff := func() Switch { return Switch(rapid.IntRange(0, 3).Draw(t, "switch")) }
	kind := rapid.IntRange(0, 9).Draw(t, "kind")
	switch {
	case !ok || kind < 3:
		return &RegisterNode{
			NodeID: node, Incarnation: rapid.SampledFrom([]string{"i1", "i1", "i1", "i2"}).Draw(t, "incarnation"), RESPAddr: "x:1", ClusterAddr: "x:2",
			NewHistoryID: "h", FormatVersion: rpc.FormatNewest, Boot: boot,
		}
	case kind == 3:
		return &ConfigureGroup{
			GroupID: firstGroup, MinInSync: rapid.Uint64Range(0, 4).Draw(t, "min"), Failover: onOff(),
			FailoverAfterMs: rapid.SampledFrom([]int64{-1, 0, 0, 3000, 5000, 1 << 62}).Draw(t, "after"), MayLower: rapid.Bool().Draw(t, "lower"),
		}
	case kind == 4:
		return &ConfigureMember{NodeID: node, Leads: onOff(), Draining: onOff()}
	}
	member := memberIn(r, node)
	if rapid.IntRange(0, 4).Draw(t, "other") == 0 {
		member.Boot = boot
	}
	return &ChangeGroup{GroupID: firstGroup, Change: grouprules.Change{
		Kind: grouprules.Kind(rapid.IntRange(0, 4).Draw(t, "change")), Revision: r.Revision - rapid.SampledFrom([]uint64{0, 0, 0, 1}).Draw(t, "late"), Member: member,
		Operator: rapid.Bool().Draw(t, "operator"), Ended: rapid.Bool().Draw(t, "ended"),
		Log: grouprules.Log{History: r.History, Epochs: r.Epochs, Last: rapid.Uint64Range(0, 9).Draw(t, "last")},
	}}
}

// checkRecords checks that each group's failover configuration is valid, and consistent with the group's legacy fields.
func checkRecords(t *rapid.T, s *State) {
	for g := range s.Groups() {
		r, ok := grouprules.RecordOf(g)
		if !ok {
			continue
		}
		again := clone(g)
		r.WriteProto(again)
		if !proto.Equal(again, g) {
			t.Fatalf("%v\nis written again as %v", g, again)
		}
		all := slices.Clone(g.Replicas)
		if all = append(all, g.Primary); len(all) != len(r.Nodes) || len(g.Epochs) > epochsMax || r.MinInSync < 1 || r.MinInSync > MinInSyncMax || r.FailoverAfter > FailoverAfterMax {
			t.Fatalf("the group is %v", g)
		}
		for _, m := range r.InSync {
			if !slices.Contains(all, m.Node) {
				t.Fatalf("%s is in sync, and not in the group: %v", m.Node, g)
			}
		}
		if !slices.ContainsFunc(g.Record.InSync, func(m *atollpb.Member) bool { return m.Node == g.Primary }) && len(g.Record.InSync) > 0 {
			checkWiped(t, g, r)
		}
	}
}

// checkWiped checks that a primary outside its own in-sync set has registered with a new incarnation, as after a disk was wiped.
func checkWiped(t *rapid.T, g *atollpb.Group, r grouprules.Record) {
	if memberIn(r, g.Primary).Incarnation == r.Primary.Incarnation {
		t.Fatalf("the primary is not in sync: %v", g)
	}
}
