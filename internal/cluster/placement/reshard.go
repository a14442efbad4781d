package placement

import (
	"slices"

	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A reshard fixes the ranges and groups that it ends with when it is requested. The next splits then follow from the namespace's
// record alone, so any metadata leader can continue it.

// Resharding reports whether a reshard of the namespace is in progress, which it also is between two of its splits.
func Resharding(n *atollpb.Namespace) bool { return n.GetReshard().GetState() == Running }

// FirstSlots divides the active shards into count ranges so that the longest is as short as possible, and returns the
// first slot of each. count must be between len(active) and ShardsMax.
func FirstSlots(active []Shard, count int) (firsts []uint32) {
	parts := slices.Repeat([]int{1}, len(active))
	for range count - len(active) {
		longest := 0
		for i, s := range active {
			if s.Slots.Len()*parts[longest] > active[longest].Slots.Len()*parts[i] {
				longest = i
			}
		}
		parts[longest]++
	}
	for i, s := range active {
		for _, r := range s.Slots.Divide(parts[i]) {
			firsts = append(firsts, uint32(r.First))
		}
	}
	return firsts
}

// Planned returns the slots and groups of the shards that a running reshard makes of a shard's slots. r may be nil.
func Planned(r *atollpb.Reshard, within hashslot.Range) (shards []Location) {
	for i, first := range r.GetFirstSlots() {
		if !within.Contains(int(first)) {
			continue
		}
		if shards != nil {
			shards[len(shards)-1].Slots.Last = int(first) - 1
		}
		shards = append(shards, Location{Slots: hashslot.Range{First: int(first), Last: within.Last}, Group: r.Groups[i]})
	}
	return shards
}

// NextSplit returns the children into which a reshard splits a shard, without ids, or nil if the shard stays. If one
// split isn't enough, as few children as possible need a second one, since their keys are copied twice.
func NextSplit(r *atollpb.Reshard, parent hashslot.Range) (children []Location) {
	planned := Planned(r, parent)
	if len(planned) < 2 {
		return nil
	}
	for later := ChildrenMax - 1; len(planned) > 0; later-- {
		child, count := planned[0], max(len(planned)-later*ChildrenMax, 1)
		child.Slots.Last = planned[count-1].Slots.Last
		children, planned = append(children, child), planned[count:]
	}
	return children
}

// SettleReshard ends the reshard in n if the change that gave one of its shards the placement p has completed the last
// split, or has given a split up.
func SettleReshard(n *atollpb.Namespace, p *atollpb.Placement, at Moment) {
	r := p.GetRequest()
	if Resharding(n) && IsSplit(r) && r.Revision > n.Reshard.Revision && !Moving(p) && (r.State != Done || len(ActiveShards(n)) >= int(n.Reshard.To)) {
		EndReshard(n, r.State, r.Error, at)
	}
}

// EndReshard gives the reshard in n, which must have one, the state Done, Failed or Cancelled, and cancels its queued and
// running splits. Cancelling also dismisses a failed split. The splits that are done stay.
func EndReshard(n *atollpb.Namespace, state atollpb.MoveState, reason string, at Moment) {
	n.Reshard.State, n.Reshard.Error, n.Reshard.ChangedMs = state, reason, at.TimeMs
	n.Reshard.FirstSlots, n.Reshard.Groups = nil, nil
	for _, s := range ActiveShards(n) {
		if IsSplit(s.Placement.GetRequest()) && (Moving(s.Placement) || state == Cancelled) {
			next, _ := Cancel(s.Placement, at) // Only a split that is done can't be cancelled, and its shard is retired.
			SetPlacement(n, s.ID, next)
		}
	}
}
