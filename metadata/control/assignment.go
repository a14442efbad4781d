package control

import (
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// strayCopiesMax is the length at which a primary cuts off NodeReport.stray_copies.
const strayCopiesMax = 1024

// Copies is what the metadata and the primaries' reports say about the groups' copies of one namespace.
type Copies struct {
	Refused  bool                      // The owner's primary has reported that it can't serve the namespace.
	Adopting bool                      // It is about to, because of an assignment.
	ByGroup  map[uint32]placement.Copy // the owner's copy, the stray ones, and the listed ones that a switch left behind
	Stray    []uint32                  // the groups other than the owner that have a stray copy
	Unknown  []uint32                  // the groups with nodes whose primary has not reported on the namespace's present record
}

// CopiesOf gathers the copies of a namespace.
func CopiesOf(state *raftfsm.State, reports []Report, n *atollpb.Namespace) Copies {
	p, history := n.Placement, state.Cluster().GetMetadataHistoryId()
	c := Copies{ByGroup: placement.LeftBehind(p, history)}
	for g := range state.Groups() {
		if state.Node(g.Primary) == nil && len(g.Replicas) == 0 {
			delete(c.ByGroup, g.Id)
			continue
		}
		report := primaryReport(g, reports)
		stray, owns := strayCopy(report, n.Id), g.Id == placement.Owner(p)
		all := report.StrayCopies
		cutOff := stray == nil && len(all) >= strayCopiesMax && all[len(all)-1].NamespaceId < n.Id
		switch {
		case !report.Live || report.State < atollpb.NodeState_NODE_STATE_SERVING || report.ViewRevision < max(n.ModifiedRevision, g.Epoch) || cutOff:
			c.Unknown = append(c.Unknown, g.Id)
		case stray != nil && owns:
			c.Refused, c.ByGroup[g.Id] = true, placement.CopyOf(stray)
			_, _, c.Adopting = placement.Adopt(placement.Admission{Group: g.Id, History: history, Placement: p}, c.ByGroup[g.Id])
		case stray != nil:
			c.Stray, c.ByGroup[g.Id] = append(c.Stray, g.Id), placement.CopyOf(stray)
		case owns:
			c.ByGroup[g.Id] = placement.Copy{Move: p.GetPlacedBy(), History: history}
		}
	}
	return c
}

// Newest returns the group with the most recent complete copy, or 0 if there is none.
func (c Copies) Newest() (newest uint32) {
	for _, g := range slices.Sorted(maps.Keys(c.ByGroup)) {
		if placement.Whole(c.ByGroup[g]) && (newest == 0 || placement.Newer(c.ByGroup[g], c.ByGroup[newest])) {
			newest = g
		}
	}
	return newest
}

// PlanAssignment returns the command that makes the group `to` the owner of a namespace, or the reason why that isn't
// safe. An assignment has no seal, so it requires that the present owner can't serve the namespace. If `to` serves the
// namespace already, the command only discards stray copies.
func PlanAssignment(state *raftfsm.State, n *atollpb.Namespace, c Copies, to uint32, beginEmpty, force bool) (*raftfsm.AssignNamespace, error) {
	owner, newest := placement.Owner(n.Placement), c.Newest()
	_, hasCopy := c.ByGroup[owner]
	serves := hasCopy && !c.Refused
	switch {
	case state.Node(state.Group(to).GetPrimary()) == nil:
		return nil, fmt.Errorf("group %d was not found, or has no primary", to)
	case slices.Contains(c.Unknown, owner):
		return nil, fmt.Errorf("its owner, group %d, has not reported on it, and may be serving it: start that group's primary, or remove its nodes", owner)
	case slices.Contains(c.Unknown, to) || len(c.Unknown) > 0 && !force:
		return nil, fmt.Errorf("the groups %v have not reported on it, and may have a newer copy: start their primaries (force skips other groups than %d)", c.Unknown, to)
	case c.Adopting:
		return nil, fmt.Errorf("group %d is carrying out an earlier assignment", owner)
	case serves && to != owner:
		return nil, fmt.Errorf("group %d serves it: move it instead", owner)
	case !placement.Whole(c.ByGroup[to]) && !beginEmpty && (!force || placement.StaleIn(n.Placement, to) == nil):
		if newest != 0 {
			return nil, fmt.Errorf("group %d has no complete copy of it: group %d has the newest", to, newest)
		}
		return nil, fmt.Errorf("no group has a complete copy of it: begin_empty starts it without keys in group %d", to)
	case newest != 0 && newest != to && !force:
		return nil, fmt.Errorf("group %d has a newer copy than group %d, which would be discarded: assign it to group %d, or force the assignment", newest, to, newest)
	}
	command := &raftfsm.AssignNamespace{ID: n.Id, ExpectedRevision: n.ModifiedRevision, BeginEmpty: beginEmpty}
	command.Discard = slices.DeleteFunc(slices.Clone(c.Stray), func(g uint32) bool { return g == to })
	if !serves {
		command.Group = to
	}
	if to != owner && hasCopy {
		command.Discard = append(command.Discard, owner)
	}
	return command, nil
}
