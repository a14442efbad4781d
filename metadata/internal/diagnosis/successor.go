package diagnosis

import (
	"cmp"
	"fmt"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// adviseStuckGroup returns the action for a group that waits for absent nodes.
func (f *finder) adviseStuckGroup(g *atollpb.Group, record group.Record) string {
	const start = "start these nodes; to continue without them, run atoll group set-primary "
	successor := cmp.Or(f.newestNode(g, record), f.Groups[g.Id].Forcible)
	if successor == "" { // The command then chooses, and refuses if an absent node would lose less.
		return fmt.Sprintf("%s%d --accept-loss", start, g.Id)
	}
	return fmt.Sprintf("%s%d %s --accept-loss --insist", start, g.Id, successor)
}

// newestNode returns the working node of a group that has the longest log, in any region. Among equals it prefers the active region.
// It returns "" if there is none, or if the log of a working node is unknown.
func (f *finder) newestNode(g *atollpb.Group, record group.Record) string {
	var best group.Node
	var bestEnd *atollpb.Position
	for _, n := range record.Nodes {
		if f.isDown(n.Node) || f.memberState(n.Node).GetStalledMs() > 0 {
			continue
		}
		end := f.reports[n.Node].GetWritten()
		if end == nil && !f.reports[n.Node].GetSyncing() {
			return ""
		}
		if end.GetHistoryId() != g.HistoryId {
			continue
		}
		order := cmp.Or(cmp.Compare(end.GetEpoch(), bestEnd.GetEpoch()), cmp.Compare(end.GetIndex(), bestEnd.GetIndex()))
		if order > 0 || order == 0 && best.Standby && !n.Standby {
			best = n
			bestEnd = end
		}
	}
	return best.Node
}
