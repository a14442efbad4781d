package raftfsm

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A save holds the metadata of the whole cluster, but the data of only one group. That group becomes group 1 of the new
// cluster. Every other group keeps its id and its namespaces, and waits for a node that was restored from that group's
// own backup. An empty node must not become its primary, because it would serve those namespaces as empty.

// AwaitsData reports whether a group of a restored cluster still waits for a node with its data. Group.Epoch is then
// the revision at which the restored cluster began.
func AwaitsData(g *atollpb.Group) bool { return g.GetPrimary() == "" && g.GetHistoryId() != "" }

// withoutNodes returns what a restored cluster retains of a saved group's record.
func withoutNodes(g *atollpb.Group) *atollpb.Group {
	nodes := g.Restored.GetNodes() // The group may still have been waiting after an earlier restore.
	if g.Primary != "" {
		nodes = slices.Sorted(slices.Values(append([]string{g.Primary}, g.Replicas...)))
	}
	return &atollpb.Group{
		Id: g.Id, Labels: g.Labels, Draining: g.Draining, CreatedRevision: g.CreatedRevision, ModifiedRevision: g.ModifiedRevision,
		HistoryId: g.HistoryId, PastHistories: g.PastHistories, Restored: &atollpb.RestoredGroup{Nodes: nodes},
	}
}

// adaptRestoredGroups adapts the groups and placements from a save to the new cluster. history identifies the saved data's log.
// It returns the record of the group that had this log, from which the caller creates group 1.
func (t *txn) adaptRestoredGroups(history string, atMs int64) (source *atollpb.Group) {
	if source = t.Group(firstGroup); source != nil {
		t.delete(tableGroups, source)
	}
	saved := uint32(firstGroup)
	for _, g := range slices.Collect(t.Groups()) {
		if knowsHistory(g, history) {
			saved, source = g.Id, g
			t.removeGroup(g)
			continue
		}
		g = clone(g)
		g.Epoch, g.Restored.AtMs = t.index, atMs
		if !AwaitsData(g) || !feature.RestoredGroups.EnabledAt(t.Format()) {
			g.Restored = nil
		}
		t.putGroup(g)
	}
	for _, n := range slices.Collect(t.AllNamespaces()) {
		if n.Placement == nil && saved == firstGroup && n.Reshard == nil {
			continue
		}
		next := clone(n)
		shards := AllShards(n)
		next.Placement, next.Reshard = t.restoredPlacement(shards[0], saved), nil
		for i, s := range shards[1:] {
			next.Shards[i].Placement = t.restoredPlacement(s, saved)
		}
		t.putNamespace(next)
	}
	return source
}

// restoredPlacement returns a shard's placement in a new cluster whose group 1 has the data of the group saved.
func (t *txn) restoredPlacement(s Shard, saved uint32) *atollpb.Placement {
	// Moves, stale copies and past owners belong to the history of the saved cluster.
	was := cmp.Or(s.Placement, new(atollpb.Placement))
	p := &atollpb.Placement{Owner: s.Owner(), PlacedBy: was.PlacedBy, Selector: was.Selector, State: was.State, RetiredMs: was.RetiredMs, RetiredBy: was.RetiredBy}
	switch {
	case s.IsRoot() && p.State == placement.Unused:
		return was
	case p.Owner == saved:
		p.Owner = firstGroup
	case p.Owner == firstGroup: // The new group 1 has another group's rows. No copy has arrived by this revision.
		p.PlacedBy = t.index
	}
	if p.State == placement.Pending || p.State == placement.Unused { // Its split is abandoned.
		p.State = placement.Unused
		return placement.Discard(p, []uint32{p.Owner}, t.timeMs+RestoredGrace.Milliseconds(), t.revisionAndTime())
	}
	// Without the original group 1, the newest copy can't be determined.
	if saved == firstGroup && !isTombstone(s.Tenant) && feature.RestoredGroups.EnabledAt(t.Format()) {
		if (s.Parent != 0 || !s.IsActive()) && was.Restored == nil { // A split counts as a move.
			was = clone(was)
			was.Restored = new(atollpb.RestoredPlacement)
		}
		p.Restored = placement.AfterRestore(was)
	}
	return p
}

// validateRestoredData refuses a node that would become the primary of a waiting group without that group's data.
func (c *RegisterNode) validateRestoredData(group *atollpb.Group) *Error {
	switch {
	case !AwaitsData(group), c.HasData && knowsHistory(group, c.DataHistoryID), !c.HasData && c.BeginEmpty:
		return nil
	case c.HasData:
		return refuse(CodePrecondition, "data_history_id",
			"group %d is waiting for its restored data, but the data of node %q belongs to another group or cluster, or is newer than the restored metadata", group.Id, c.NodeID)
	}
	return refuse(CodePrecondition, "group",
		"group %d is waiting for its restored data, but node %q is empty: start the group's first node with --from PLACE, or with --begin-empty to continue without that data", group.Id, c.NodeID)
}

// CheckRestoredData returns an error if a node brings the data of a waiting group, and that data refers to a revision
// or an epoch that the restored metadata doesn't have. The restored cluster gives those numbers to other namespaces
// and moves.
func (r reader) CheckRestoredData(history string, revision uint64) *Error {
	for g := range r.Groups() {
		if AwaitsData(g) && knowsHistory(g, history) && revision >= g.Epoch {
			return refuse(CodePrecondition, "data_revision",
				"the data of group %d needs metadata revision %d, but the cluster was restored from revision %d: restore the group into an empty directory, "+
					"with --from-at set to the cluster's point in time",
				g.Id, revision, g.Epoch-1)
		}
	}
	return nil
}
