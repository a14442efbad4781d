package control

import (
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// strayCopiesMax is the length at which a primary cuts off NodeReport.stray_copies.
const strayCopiesMax = 1024

// Copies is what the metadata and the primaries' reports say about the groups' copies of one shard.
type Copies struct {
	Refused  bool                      // The owner's primary has reported that it can't serve the namespace.
	Adopting bool                      // It will serve the namespace once it has carried out an assignment.
	ByGroup  map[uint32]placement.Copy // the owner's copy, the stray ones that may be newer, and the listed ones that a switch left behind
	Stray    []uint32                  // the groups other than the owner that have a stray copy
	Unknown  []uint32                  // the groups with nodes whose primary has not reported on the namespace's present record
	Awaited  []uint32                  // the groups of a restored cluster that no node with their data has joined yet

	Orphans     []placement.Found // the stray copies of unknown or inactive shards with its slots
	HasChildren bool              // Some of them may have its latest writes.
}

// unmovedLineage marks the copy of the group in which a namespace was created, if it has keys although no move has
// touched it. That group reports the zero Copy, which doesn't count as complete.
const unmovedLineage = "unmoved"

// UnreportedGroups returns the groups that may have a copy of the namespace, and have not reported on it, in ascending order.
func (c Copies) UnreportedGroups(p *atollpb.Placement) []uint32 {
	missing := slices.Sorted(slices.Values(slices.Concat(c.Unknown, c.Awaited)))
	if placement.AsRestored(p) {
		return slices.DeleteFunc(missing, func(g uint32) bool { return !slices.Contains(p.Restored.Groups, g) })
	}
	return missing
}

// hasCheckedCopies reports whether the report of a group's primary lists the stray copies of its present epoch.
func hasCheckedCopies(g *atollpb.Group, report Report) bool {
	return report.Live && report.State >= atollpb.NodeState_NODE_STATE_SERVING && report.ViewRevision >= g.Epoch && !report.StrayCopiesPending
}

// reportedCopy returns the Copy in a report about a namespace with the record p.
func reportedCopy(p *atollpb.Placement, r *atollpb.CopyReport) placement.Copy {
	c := placement.CopyOf(r)
	if c == (placement.Copy{}) && r.Keys > 0 && p.GetRestored() != nil {
		c.History = unmovedLineage
	}
	return c
}

// CopiesOfShard gathers the copies of a shard.
func CopiesOfShard(state *raftfsm.State, reports []Report, s raftfsm.Shard) Copies {
	p, lineageID := s.Placement, placement.LineageID(state.Cluster())
	c := Copies{ByGroup: placement.LeftBehind(p, lineageID), Orphans: orphansOf(state, reports, s)}
	c.HasChildren = hasChildren(state, s, c.Orphans)
	for g := range state.Groups() {
		if state.Node(g.Primary) == nil && len(g.Replicas) == 0 {
			delete(c.ByGroup, g.Id)
			if !raftfsm.Vacant(g) {
				c.Awaited = append(c.Awaited, g.Id)
			}
			continue
		}
		report := primaryReport(g, reports)
		stray, owns := strayCopy(report, uint64(s.ID)), g.Id == placement.Owner(p)
		all := report.StrayCopies
		cutOff := stray == nil && len(all) >= strayCopiesMax && all[len(all)-1].NamespaceId < uint64(s.ID)
		switch {
		case !hasCheckedCopies(g, report) || report.ViewRevision < s.Tenant.ModifiedRevision || cutOff:
			c.Unknown = append(c.Unknown, g.Id)
		case stray != nil && owns:
			c.Refused, c.ByGroup[g.Id] = true, reportedCopy(p, stray)
			_, _, c.Adopting = placement.Adopt(placement.Admission{Group: g.Id, History: lineageID, Placement: p}, c.ByGroup[g.Id])
		case stray != nil && placement.Covers(placement.StaleIn(p, g.Id), lineageID, placement.CopyOf(stray)): // The primary hasn't checked the listing yet.
		case stray != nil:
			c.Stray, c.ByGroup[g.Id] = append(c.Stray, g.Id), reportedCopy(p, stray)
		case owns:
			c.ByGroup[g.Id] = placement.Copy{Move: p.GetPlacedBy(), History: lineageID}
		}
	}
	if _, known := c.ByGroup[placement.Owner(p)]; !known || c.Refused {
		return c
	}
	for _, g := range c.Stray {
		switch other := c.ByGroup[g]; {
		// An assignment lists all copies that it knows. It may have gone without the writes in this one, sealed or not.
		case p.GetAssignment() != nil && (other.History != lineageID || p.Assignment.BeginEmpty):
			other.SealedBy = 0
			c.ByGroup[g] = other
		// The metadata knows how its own moves ended. A copy of theirs that a failover has revived is stale, even if unsealed.
		case other.History == lineageID:
			delete(c.ByGroup, g)
		}
	}
	return c
}

// PlanShardAssignment returns the command that makes the group `to` the owner of a shard, or the reason why that isn't
// safe. An assignment has no seal, so the present owner must have reported that it doesn't serve the namespace, or that
// it has seen its suspension. If `to` serves the namespace already, the command only discards stray copies.
func PlanShardAssignment(state *raftfsm.State, s raftfsm.Shard, c Copies, to uint32, beginEmpty, force bool) (*raftfsm.AssignNamespace, error) {
	owner := s.Owner()
	newest, conflict := placement.Newest(c.ByGroup)
	_, hasCopy := c.ByGroup[owner]
	serves := hasCopy && !c.Refused
	switch {
	case state.Node(state.Group(to).GetPrimary()) == nil:
		return nil, fmt.Errorf("group %d was not found, or has no primary", to)
	case slices.Contains(c.Unknown, owner):
		return nil, fmt.Errorf("its owner, group %d, has not reported whether it has a copy, and may be serving it: start that group's primary, or remove its nodes", owner)
	case slices.Contains(c.Unknown, to) || len(c.Unknown) > 0 && !force:
		return nil, fmt.Errorf("the groups %v have not reported their copies, and may have a newer one: start their primaries (with --force, only the target, group %d, and the current owner must have reported)", c.Unknown, to)
	case c.Adopting:
		return nil, fmt.Errorf("group %d is still applying an earlier assignment of the namespace: wait until it has finished", owner)
	case mayHaveForeignRows(s.Placement, to):
		return nil, fmt.Errorf("group %d is still dropping rows that another branch of the metadata may have left under its id: try again in a few seconds", to)
	case c.HasChildren && !force:
		return nil, errors.New("it has children that the metadata doesn't list, which may have later writes: use --children instead of --to, or --force to discard them")
	case serves && to != owner && !slices.Contains(conflict, to):
		return nil, fmt.Errorf("group %d is serving it: use atoll ns move instead", owner)
	case serves && to != owner && !s.Tenant.Suspended:
		return nil, fmt.Errorf("group %d serves it: suspend it first (atoll ns suspend %s), and resume it after the assignment", owner, s.Tenant.Name)
	case !c.ByGroup[to].IsComplete() && !beginEmpty && (!force || placement.StaleIn(s.Placement, to) == nil):
		if newest != 0 || conflict != nil {
			return nil, fmt.Errorf("group %d has no complete copy of it: atoll status names the groups that do", to)
		}
		if missing := c.UnreportedGroups(s.Placement); len(missing) > 0 {
			return nil, fmt.Errorf("group %d has no complete copy of it, and the groups %v may have one: start or restore them first", to, missing)
		}
		return nil, fmt.Errorf("no group has a complete copy of it: use --begin-empty to recreate it as an empty namespace in group %d", to)
	case conflict != nil && !force:
		return nil, fmt.Errorf("any of the groups %v may have its latest writes: use --force to keep the copy in group %d and discard the others", conflict, to)
	case newest != 0 && newest != to && !force:
		return nil, fmt.Errorf("group %d has a newer copy than group %d, and that newer copy would be discarded: assign the namespace to group %d, or use --force", newest, to, newest)
	}
	command := c.assignCommand(s, to, beginEmpty)
	for _, f := range c.Orphans {
		command.DiscardOrphans = append(command.DiscardOrphans, f.Location)
	}
	return command, nil
}

// mayHaveForeignRows reports whether a recovery of the metadata has listed a group's copy as stale. Unlike an assignment, it gives the
// copy no grace period. A move that is aborted renews the listing with its own time.
func mayHaveForeignRows(p *atollpb.Placement, group uint32) bool {
	stale := placement.StaleIn(p, group)
	return stale.GetAnyHistory() && stale.DropAtMs <= p.GetRequest().GetChangedMs()
}

// assignCommand returns the command that makes the group `to` the owner, and discards all other reported copies.
func (c Copies) assignCommand(s raftfsm.Shard, to uint32, beginEmpty bool) *raftfsm.AssignNamespace {
	owner := s.Owner()
	_, hasCopy := c.ByGroup[owner]
	// A primary adopts the zero Copy only with BeginEmpty, and keeps its rows.
	command := &raftfsm.AssignNamespace{ID: uint64(s.ID), ExpectedRevision: s.Tenant.ModifiedRevision, BeginEmpty: beginEmpty || c.ByGroup[to].History == unmovedLineage}
	command.Discard = slices.DeleteFunc(slices.Clone(c.Stray), func(g uint32) bool { return g == to })
	if !hasCopy || c.Refused || to != owner {
		command.Group = to
	}
	if to != owner && hasCopy {
		command.Discard = append(command.Discard, owner)
	}
	return command
}
