package admin

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// checkShardedRestore is checkRestore for a source that had several shards at that time, or a target that has several now.
// It lists the source's shards in the request. A new namespace gets the same slots, in the groups that have the data.
func (a *api) checkShardedRestore(ctx context.Context, c *raftfsm.RestoreNamespace, ask *atollpb.RestoreRequest, source *atollpb.Namespace) error {
	state := callerOf(ctx).state
	target := state.Namespace(c.ID)
	fromBackups := map[uint32]bool{} // Has the groups that were checked.
	var groups []uint32              // For the shards of a new namespace.
	var sources []*atollpb.RestoreSource
	ask.SourceGroup, ask.SourceBackups, ask.GroupNamed = 0, false, false
	for _, s := range placement.ShardsAt(source, c.AtMs) {
		// The rows of large values carry version numbers, which are unique only within a shard.
		if target != nil && c.Only == "" && !slices.ContainsFunc(placement.ActiveShards(target), func(t placement.Shard) bool { return t.Slots.First == s.Slots.First }) {
			return newProblem(adminapi.CodePrecondition, "a shard of namespace %s would get the keys of several shards of %s: give a new name as the target, or copy the keys one by one with --only '*'", target.Name, c.Source)
		}
		part := &atollpb.RestoreSource{Shard: uint64(s.ID), FirstSlot: uint32(s.Slots.First), LastSlot: uint32(s.Slots.Last)}
		part.Group, part.PlacedBy = placement.OwnerAt(s.Placement, c.AtMs)
		reader := state.OwnerGroup(cmp.Or(target, source)).GetId() // Reads the backups if the part's group is gone.
		if reader == 0 || reader == part.Group {
			reader = placement.FirstGroup
		}
		var checked bool
		if part.Backups, checked = fromBackups[part.Group]; !checked {
			if err := a.checkRestoreSource(ctx, ask, part, reader); err != nil {
				return err
			}
		}
		if fromBackups[part.Group] = part.Backups; !part.Backups {
			reader = part.Group
		}
		sources, groups = append(sources, part), append(groups, reader)
	}
	if ask.Sources = sources; target != nil {
		return a.checkRestoreTarget(ctx, ask, target)
	}
	_, shards, err := a.newShards(ctx, groups, TrialParams{})
	restored := make([]raftfsm.RestoredShard, len(shards))
	for i, s := range shards {
		restored[i] = raftfsm.RestoredShard{NewShard: s, LastSlot: sources[i].LastSlot}
	}
	c.Shards = &restored
	return err
}

// checkRestoreSource asks a part's group whether it has the point in time. If that group is down or has been removed, it
// sets part.Backups, and has the group reader look for a backup.
func (a *api) checkRestoreSource(ctx context.Context, whole *atollpb.RestoreRequest, part *atollpb.RestoreSource, reader uint32) error {
	state, ask := callerOf(ctx).state, proto.CloneOf(whole)
	ask.Part, ask.SourceGroup, ask.TargetId = part, part.Group, 0
	_, err := a.sendRestoreRequest(ctx, cmp.Or(state.Group(part.Group), &atollpb.Group{Id: part.Group}), ask)
	if !isCode(err, adminapi.CodeUnavailable) || ask.AtMs == 0 || state.Cluster().GetBackups() == nil {
		return err
	}
	if part.Backups, ask.SourceBackups = true, true; callerOf(ctx).isTenant() { // An owner learns the rest when its turn comes.
		return nil
	}
	_, err = a.sendRestoreRequest(ctx, state.Group(reader), ask)
	return err
}

// checkRestoreTarget asks each of the target's groups whether its shards can take the data.
func (a *api) checkRestoreTarget(ctx context.Context, ask *atollpb.RestoreRequest, target *atollpb.Namespace) error {
	for _, id := range raftfsm.OwnerGroupIDs(target) {
		if _, err := a.sendRestoreRequest(ctx, callerOf(ctx).state.Group(id), ask); err != nil {
			return err
		}
	}
	return nil
}

// checkMissingShardsRestore is checkRestore for a request to fill the shards that have no copy from their ancestors.
func (a *api) checkMissingShardsRestore(ctx context.Context, ask *atollpb.RestoreRequest) error {
	state := callerOf(ctx).state
	target := state.Namespace(ask.TargetId)
	reports, err := a.Control.Reports(ctx)
	if err != nil {
		return a.toProblem(err)
	}
	for _, s := range raftfsm.ActiveShards(target) {
		if source := control.SourceOfMissingShard(state, reports, s); source != nil {
			ask.Sources, ask.TargetShards = append(ask.Sources, source), append(ask.TargetShards, uint64(s.ID))
		} else if control.CopiesOfShard(state, reports, s).Refused {
			return newProblem(adminapi.CodePrecondition, "%v is not served, and can't be filled from an earlier shard: first do what atoll status advises for it", s)
		}
	}
	if len(ask.Sources) == 0 {
		return newProblem(adminapi.CodePrecondition, "namespace %q has no missing shard that can be filled from the shard that it was split from: see atoll status", target.Name)
	}
	ask.Copy = true // The shards need the functions too.
	_, err = a.sendRestoreRequest(ctx, state.OwnerGroup(target), ask)
	return err
}
