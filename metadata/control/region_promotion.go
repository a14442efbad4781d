package control

import (
	"slices"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// awaitsPromotedData reports whether a node has data that it can only serve after a forced failover. After a region's promotion, nodes wait
// for their group's new epoch. That never begins if the group is an orphan, or if its new primary was lost at once.
func awaitsPromotedData(g *atollpb.Group, target, primary Report) bool {
	history := target.GetWritten().GetHistoryId()
	if record, _ := group.RecordOf(g); record.IsOrphan() {
		return history != ""
	}
	return !primary.Live && history == g.HistoryId && target.GetWritten().GetEpoch() < g.MinDataRevision
}

// wasSetAside reports whether a log of an orphaned group may be from a branch of the metadata that a recovery has abandoned. The recovery
// has given the group a new history id, and the node was still waiting for its full sync when the region was promoted.
func wasSetAside(cluster *atollpb.ClusterInfo, g *atollpb.Group, end *atollpb.Position) bool {
	record, _ := group.RecordOf(g)
	if !record.IsOrphan() || end == nil || end.HistoryId == g.HistoryId {
		return false
	}
	return slices.ContainsFunc(cluster.GetLineage().GetSegments(), func(s *atollpb.Segment) bool {
		isRecovery := s.Cause == lineage.Recovery || s.Cause == lineage.PartialRecovery
		return isRecovery && end.Epoch < s.FirstRevision
	})
}
