package control

import (
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A group's backup may end before a split that the restored metadata knows, so that the group lacks its children. Undoing
// the split would lose what the other children have been written since. Instead the parent's copy is retained until all of
// its slots are served, and a restore fills the missing children from it.

// slotsAreServed reports whether the owners of all shards that have replaced a retired one have their copies.
func slotsAreServed(state *raftfsm.State, reports []Report, retired raftfsm.Shard) bool {
	return !slices.ContainsFunc(raftfsm.ActiveShards(retired.Tenant), func(s raftfsm.Shard) bool {
		if !s.Slots.Overlaps(retired.Slots) {
			return false
		}
		c := CopiesOfShard(state, reports, s)
		_, reported := c.ByGroup[s.Owner()]
		return !reported || c.Refused
	})
}

// SourceOfMissingShard returns the newest copy of the closest ancestor that has one, if no group of a restored cluster
// has a complete copy of an active shard. Otherwise it returns nil, also while a group that may have a copy is missing.
func SourceOfMissingShard(state *raftfsm.State, reports []Report, s raftfsm.Shard) *atollpb.RestoreSource {
	c := CopiesOfShard(state, reports, s)
	if !c.Refused || c.Adopting || len(c.UnreportedGroups(s.Placement)) > 0 || slices.ContainsFunc(slices.Collect(maps.Values(c.ByGroup)), placement.Copy.IsComplete) {
		return nil
	}
	for a := state.Shard(s.Parent); a.Tenant != nil && len(c.UnreportedGroups(a.Placement)) == 0; a = state.Shard(a.Parent) {
		copies := map[uint32]placement.Copy{}
		for g := range state.Groups() {
			if stray := strayCopy(primaryReport(g, reports), uint64(a.ID)); stray != nil {
				copies[g.Id] = reportedCopy(a.Placement, stray)
			}
		}
		group, _ := placement.Newest(copies)
		if placement.AsRestored(a.Placement) {
			group = placement.NewestRestored(a.Placement.Restored, copies)
		}
		if group != 0 {
			return &atollpb.RestoreSource{Shard: uint64(a.ID), FirstSlot: uint32(s.Slots.First), LastSlot: uint32(s.Slots.Last), Group: group, PlacedBy: copies[group].Move}
		}
	}
	return nil
}
