package control

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// requestSplits queues the splits that the running reshards need next, and runMoves then treats them as moves.
func requestSplits(ctx context.Context, state *raftfsm.State, propose func(context.Context, raftfsm.Command) (raftfsm.Result, error)) error {
	for n := range state.ReshardingNamespaces() {
		for _, s := range placement.ActiveShards(n) {
			children := placement.NextSplit(n.Reshard, s.Slots)
			if children == nil || placement.Moving(s.Placement) {
				continue
			}
			ids, err := ReserveShardIDs(ctx, len(children), propose)
			if err != nil {
				return err
			}
			command := &raftfsm.RequestSplit{Parent: s.ID}
			for i, id := range ids {
				command.Children = append(command.Children, raftfsm.NewShard{ID: id, Group: children[i].Group})
			}
			if _, err := propose(ctx, command); err != nil {
				return err
			}
		}
	}
	return nil
}

// PlanReshard returns RequestReshard.Groups for a number of shards that State.CheckReshard accepts, or the reason why the
// groups can't take them. New shards are spread by room over the groups in `only` or, if that is empty, over all groups
// to which their parents could move. The reports must have the namespace's usage.
func PlanReshard(state *raftfsm.State, reports []Report, n *atollpb.Namespace, count int, only []uint32, force bool) ([]uint32, error) {
	plan := &atollpb.Reshard{FirstSlots: placement.FirstSlots(placement.ActiveShards(n), count), Groups: make([]uint32, count)}
	groupsOf := func(s raftfsm.Shard) []uint32 {
		from := slices.Index(plan.FirstSlots, uint32(s.Slots.First))
		return plan.Groups[from:][:len(placement.Planned(plan, s.Slots))]
	}
	choice := GroupChoice{Name: n.Name, Count: count, Placed: map[uint32]int{}}
	var parents []raftfsm.Shard
	for _, s := range raftfsm.ActiveShards(n) {
		if groups := groupsOf(s); len(groups) > 1 {
			parents = append(parents, s)
		} else {
			groups[0] = s.Owner()
			choice.Placed[s.Owner()]++
			choice.Count--
		}
	}
	candidates, err := reshardTargets(state, reports, parents, only, force)
	if err != nil {
		return nil, err
	}
	chosen, arriving := spreadByRoom(candidates, reports, choice), map[uint32]uint64{}
	for _, s := range parents {
		groups, size := groupsOf(s), ShardBytes(state, reports, s)
		chosen = chosen[copy(groups, chosen):]
		// The differences wrap around, so the parent's own group comes first. Plain clients' sessions then stay where they are.
		slices.SortFunc(groups, func(a, b uint32) int { return cmp.Compare(a-s.Owner(), b-s.Owner()) })
		for _, child := range placement.NextSplit(plan, s.Slots) {
			for _, l := range append(placement.NextSplit(plan, child.Slots), child) {
				arriving[l.Group] += BytesOfSlots(size, s.Slots, l.Slots)
			}
		}
	}
	for _, g := range slices.Sorted(maps.Keys(arriving)) {
		if err := checkRoom(state.Group(g), reports, arriving[g], "the new shards, beside which their parents are kept"); err != nil {
			return nil, err
		}
	}
	return plan.Groups, nil
}

// reshardTargets returns the groups that can take children of all parents. All groups in `only` must be able to.
func reshardTargets(state *raftfsm.State, reports []Report, parents []raftfsm.Shard, only []uint32, force bool) (groups []*atollpb.Group, refusal error) {
	ids := slices.Compact(slices.Sorted(slices.Values(only)))
	if len(only) == 0 {
		for g := range state.Groups() {
			ids = append(ids, g.Id)
		}
	}
	for _, id := range ids {
		var err error
		for i := 0; i < len(parents) && err == nil; i++ {
			err = CheckShardMove(state, reports, parents[i], &atollpb.MoveRequest{Target: id, Force: force}, nil)
		}
		if refusal = cmp.Or(refusal, err); err == nil {
			groups = append(groups, state.Group(id))
		} else if len(only) > 0 {
			return nil, err
		}
	}
	if groups == nil {
		return nil, fmt.Errorf("no group can take its new shards: %w", refusal)
	}
	return groups, nil
}

// BytesOfSlots estimates how much of a shard's size is in some of its slots. Hash tags can make it wrong.
func BytesOfSlots(size uint64, shard, part hashslot.Range) uint64 {
	return uint64(float64(size) * float64(part.Len()) / float64(shard.Len()))
}

// bytesTo estimates how much of a shard's size a move or split sends to a group.
func bytesTo(group uint32, s raftfsm.Shard, r *atollpb.MoveRequest, size uint64) (sent uint64) {
	if !placement.IsSplit(r) && r.Target == group {
		return size
	}
	for _, c := range r.Children {
		if c.Group == group {
			sent += BytesOfSlots(size, s.Slots, placement.SlotsOf(c))
		}
	}
	return sent
}
