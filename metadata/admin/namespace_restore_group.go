package admin

import (
	"cmp"
	"context"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// checkRestore asks the primaries concerned whether the restore is possible, before the command creates a namespace.
// The owner of the target carries the restore out, and gets the data from the group that had the source at that time.
// checkRestore sets the command's group, and the request's fields about the source's group. known is the source's record, or nil.
func (a *api) checkRestore(ctx context.Context, c *raftfsm.RestoreNamespace, ask *atollpb.RestoreRequest, known *atollpb.Namespace, requested uint32) error {
	state := callerOf(ctx).state
	from, to, err := restoreGroups(state, c, known, requested)
	if err != nil {
		return err
	}
	ask.Revision = state.Revision()
	switch {
	case ask.Missing:
		return a.checkMissingShardsRestore(ctx, ask)
	case known == nil, len(placement.ShardsAt(known, c.AtMs)) <= 1 && !placement.Sharded(state.Namespace(c.ID)):
	case requested != 0 && state.Namespace(known.Id).GetName() == c.Source: // After a rename or a purge, earlier releases needed it.
		return invalidAt("body.group", "the group can't be chosen for a restore of several shards: omit it")
	default:
		return a.checkShardedRestore(ctx, c, ask, known)
	}
	across := feature.RestoreAcrossGroups.EnabledAt(state.Format())
	if c.ID != 0 && from != to {
		if !across {
			return newProblem(adminapi.CodePrecondition,
				"the data of namespace %s at that time is in group %d, and the target is in group %d now: upgrade all nodes, or restore into a new namespace (--into)", c.Source, from, to)
		}
		ask.SourceGroup = from
	}
	source := state.Group(from)
	switch {
	case source == nil && callerOf(ctx).isTenant():
		err = newProblem(adminapi.CodePrecondition, "the nodes that had the namespace at that time have been removed: ask an operator")
	case source == nil:
		err = newProblem(adminapi.CodePrecondition,
			"namespace %s was in group %d at that time, and that group has been removed: start a separate server from that group's backups (atoll server --from), and export the namespace from it", c.Source, from)
	default:
		var got *atollpb.RestoreResponse
		if got, err = a.sendRestoreRequest(ctx, source, ask); got.GetSourceRecord() != nil {
			return a.checkShardedRestore(ctx, c, ask, got.SourceRecord)
		}
	}
	switch gone := source == nil || isCode(err, adminapi.CodeUnavailable); {
	case gone && across && from != to && c.AtMs != 0 && state.Cluster().GetBackups() != nil:
		ask.SourceGroup, ask.SourceBackups = from, true
	case err != nil:
		return err
	case c.ID == 0: // A new namespace is created where the data is.
		to = from
	}
	if to != placement.FirstGroup { // Leaving it 0 keeps the command readable for earlier releases.
		c.Group = to
	}
	if to == from {
		return nil
	}
	_, err = a.sendRestoreRequest(ctx, state.Group(to), ask)
	return err
}

// restoreGroups returns the groups of a restore. from owned the source at the requested time, unless the request names a
// group. to owns the target, or the source if the target is yet to be created.
//
// If the source has no record, from is the target's group or the first. That group's
// primary checks the choice against its own past, and names the right group.
func restoreGroups(state *raftfsm.State, c *raftfsm.RestoreNamespace, source *atollpb.Namespace, requested uint32) (from, to uint32, err error) {
	if requested > max(state.Cluster().GetLastGroupId(), placement.FirstGroup) && state.Group(requested) == nil {
		return 0, 0, invalidAt("body.group", "group %d doesn't exist", requested)
	}
	to = raftfsm.OwnerGroupIDs(cmp.Or(state.Namespace(c.ID), source))[0]
	if state.Group(to) == nil { // The group of a purged source has been removed.
		to = placement.FirstGroup
	}
	if from = to; source != nil {
		from, _ = placement.OwnerAt(source.Placement, c.AtMs)
	}
	return cmp.Or(requested, from), to, nil
}
