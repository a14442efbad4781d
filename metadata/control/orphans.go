package control

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// ShardOfStray returns the active shard whose assignment decides about a reported copy, which is the one with the copy's
// first slot, and the copy's location. The shard's Tenant is nil if there is none.
func ShardOfStray(state *raftfsm.State, group uint32, r *atollpb.CopyReport) (raftfsm.Shard, placement.Location) {
	s := state.Shard(placement.ShardID(r.NamespaceId))
	l := placement.Location{Shard: placement.ShardID(r.NamespaceId), Slots: s.Slots, Group: group}
	if s.Tenant == nil {
		s.Tenant, l.Slots = state.Namespace(r.OriginNamespaceId), placement.CopyOf(r).Origin.Slots
	}
	if s.Tenant == nil || s.Placement.GetState() == placement.Pending {
		return raftfsm.Shard{}, l
	}
	for _, active := range raftfsm.ActiveShards(s.Tenant) {
		if active.Slots.Contains(l.Slots.First) {
			return active, l
		}
	}
	return raftfsm.Shard{}, l
}

// orphansOf returns the stray copies of unknown and inactive shards that an assignment of s decides about. Those that
// reach beyond s are left out while another shard may need them.
func orphansOf(state *raftfsm.State, reports []Report, s raftfsm.Shard) (orphans []placement.Found) {
	lineageID, settled := placement.LineageID(state.Cluster()), true
	for g := range state.Groups() {
		report := primaryReport(g, reports)
		settled = settled && (raftfsm.Vacant(g) || hasCheckedCopies(g, report))
		for _, r := range report.StrayCopies {
			known, ok := placement.FindShard(s.Tenant, placement.ShardID(r.NamespaceId))
			switch c := placement.CopyOf(r); {
			case ok && known.IsActive():
				settled = false
			case ok && placement.Covers(placement.StaleIn(known.Placement, g.Id), lineageID, c):
			case ok || c.Origin.Namespace == s.Namespace:
				if decides, l := ShardOfStray(state, g.Id, r); decides.ID == s.ID {
					orphans = append(orphans, placement.Found{Location: l, Copy: c})
				}
			}
		}
	}
	return slices.DeleteFunc(orphans, func(f placement.Found) bool { return !settled && f.Slots.Last > s.Slots.Last })
}

// hasChildren reports whether orphans may have a shard's latest writes.
func hasChildren(state *raftfsm.State, s raftfsm.Shard, orphans []placement.Found) bool {
	return len(placement.Candidates(s.Shard, orphans, placement.LineageID(state.Cluster()))) > 0
}

// found returns the shard's own copies and the orphans.
func (c Copies) found(s raftfsm.Shard) (all []placement.Found) {
	for _, g := range slices.Sorted(maps.Keys(c.ByGroup)) {
		all = append(all, placement.Found{Location: placement.Location{Shard: s.ID, Slots: s.Slots, Group: g}, Copy: c.ByGroup[g]})
	}
	return append(all, c.Orphans...)
}

// NewestCover is placement.NewestCover for the copies of s and its orphans. The cover is not empty if c.HasChildren is set.
func (c Copies) NewestCover(state *raftfsm.State, s raftfsm.Shard) (cover []placement.Location, certain bool) {
	return placement.NewestCover(placement.Candidates(s.Shard, c.found(s), placement.LineageID(state.Cluster())))
}

// PlanChildren is like PlanShardAssignment, but replaces the shard by the children of splits that the metadata has
// forgotten. With beginEmpty, the slots that no child has get children with the id 0, for which the caller reserves ids.
func PlanChildren(state *raftfsm.State, s raftfsm.Shard, c Copies, beginEmpty, force bool) (*raftfsm.AssignNamespace, error) {
	cover, certain := c.NewestCover(state, s)
	gaps := placement.Gaps(s.Slots, cover)
	_, hasCopy := c.ByGroup[s.Owner()]
	switch {
	case slices.Contains(c.Unknown, s.Owner()) || len(c.Unknown) > 0 && !force:
		return nil, fmt.Errorf("the groups %v have not reported their copies: start their primaries (with --force, only the owner, group %d, must have reported)", c.Unknown, s.Owner())
	case !c.HasChildren:
		return nil, errors.New("no group has a complete copy of a child that the metadata doesn't list")
	case c.Adopting:
		return nil, fmt.Errorf("group %d is still applying an earlier assignment: wait until it has finished", s.Owner())
	case cover[0].Shard == s.ID:
		return nil, fmt.Errorf("its children are incomplete, or older than its own copy: use --to %d --force to keep that copy", cover[0].Group)
	case hasCopy && !c.Refused && !s.Tenant.Suspended:
		return nil, fmt.Errorf("group %d serves it: suspend it first (atoll ns suspend %s), and resume it after the assignment", s.Owner(), s.Tenant.Name)
	case gaps != nil && len(c.Unknown)+len(c.Awaited) > 0:
		return nil, fmt.Errorf("the slots %v may be in the groups %v, which have not reported: start their primaries, or remove their nodes", gaps, slices.Concat(c.Unknown, c.Awaited))
	case gaps != nil && !beginEmpty:
		return nil, fmt.Errorf("no group has a complete copy of the slots %v: use --begin-empty to continue without their keys", gaps)
	case !certain && !force:
		return nil, errors.New("another copy may have later writes than its children: use --force to discard that copy")
	}
	command := &raftfsm.AssignNamespace{ID: uint64(s.ID), ExpectedRevision: s.Tenant.ModifiedRevision, BeginEmpty: gaps != nil, Children: cover}
	for _, f := range c.found(s) {
		if !slices.Contains(cover, f.Location) {
			command.DiscardOrphans = append(command.DiscardOrphans, f.Location)
		}
	}
	for _, slots := range gaps {
		command.Children = append(command.Children, placement.Location{Slots: slots, Group: cover[0].Group})
	}
	slices.SortFunc(command.Children, func(a, b placement.Location) int { return a.Slots.First - b.Slots.First })
	return command, nil
}
