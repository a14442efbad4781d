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
	// The data belongs to the former group 1, unless another group knows its history.
	source = t.Group(firstGroup)
	if source != nil {
		t.delete(tableGroups, source)
	}
	savedID := uint32(firstGroup)
	for _, group := range slices.Collect(t.Groups()) {
		if knowsHistory(group, history) {
			savedID = group.Id
			source = group
			t.removeGroup(group)
			continue
		}
		group = clone(group)
		group.Epoch = t.index
		group.Restored.AtMs = atMs
		if !AwaitsData(group) || !feature.RestoredGroups.EnabledAt(t.Format()) {
			group.Restored = nil
		}
		t.putGroup(group)
	}
	for _, namespace := range slices.Collect(t.AllNamespaces()) {
		if namespace.Placement == nil && savedID == firstGroup && namespace.Reshard == nil {
			continue
		}
		next := clone(namespace)
		shards := AllShards(namespace)
		next.Placement = t.restoredPlacement(shards[0], savedID)
		next.Reshard = nil
		for i, s := range shards[1:] {
			next.Shards[i].Placement = t.restoredPlacement(s, savedID)
		}
		t.putNamespace(next)
	}
	return source
}

// restoredPlacement returns a shard's placement in a new cluster whose group 1 has the data of the former group savedID.
func (t *txn) restoredPlacement(shard Shard, savedID uint32) *atollpb.Placement {
	// Moves, stale copies and past owners belong to the lineage of the saved cluster.
	old := cmp.Or(shard.Placement, new(atollpb.Placement))
	next := &atollpb.Placement{Owner: shard.Owner(), PlacedBy: old.PlacedBy, Selector: old.Selector, State: old.State, RetiredMs: old.RetiredMs, RetiredBy: old.RetiredBy}
	switch {
	case shard.IsRoot() && next.State == placement.Unused:
		return old
	case next.Owner == savedID:
		next.Owner = firstGroup
	case next.Owner == firstGroup:
		// The shard was in the former group 1, but the new group 1 has another group's rows. Setting PlacedBy to
		// the current revision makes the node ignore any copy of the shard that it has.
		next.PlacedBy = t.index
	}
	if next.State == placement.Pending || next.State == placement.Unused { // Its split is abandoned.
		next.State = placement.Unused
		return placement.Discard(next, []uint32{next.Owner}, t.timeMs+RestoredGrace.Milliseconds(), t.revisionAndTime())
	}
	// Without the original group 1, the newest copy can't be determined.
	if savedID == firstGroup && !isTombstone(shard.Tenant) && feature.RestoredGroups.EnabledAt(t.Format()) {
		tookPartInSplit := shard.Parent != 0 || !shard.IsActive()
		if tookPartInSplit && old.Restored == nil { // A split counts as a move.
			old = clone(old)
			old.Restored = new(atollpb.RestoredPlacement)
		}
		next.Restored = placement.AfterRestore(old)
	}
	return next
}

// validateRestoredData refuses a node that would become the primary of a waiting group without that group's data.
func (c *RegisterNode) validateRestoredData(group *atollpb.Group) *Error {
	switch {
	case !AwaitsData(group):
		return nil
	case c.HasData && knowsHistory(group, c.DataHistoryID):
		return nil
	case !c.HasData && c.BeginEmpty:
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
