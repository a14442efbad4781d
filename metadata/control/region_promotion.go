package control

import (
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// awaitsPromotedData reports whether a node has data that it can only serve after a forced promotion. After a region's promotion, nodes wait
// for their group's new epoch. That never begins if the group is an orphan, or if its new primary was lost at once.
func awaitsPromotedData(g *atollpb.Group, target, primary Report) bool {
	history := target.GetWritten().GetHistoryId()
	if record, _ := group.RecordOf(g); record.IsOrphan() {
		return history != ""
	}
	return !primary.Live && history == g.HistoryId && target.GetWritten().GetEpoch() < g.MinDataRevision
}
