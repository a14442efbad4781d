package datanode

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// standbyJoinWait is how long a restarted standby tries to join before it serves with its stored view. While the link is cut,
// every metadata node would use up a whole timeout.
const standbyJoinWait = 4 * time.Second

func (n *Node) isStandby() bool {
	v := n.views.Current()
	return v != nil && standby.Is(v.Group(n.member.GroupID()), n.cfg.NodeID)
}

// joinAtStart returns nil, nil if a node that has joined before should continue with its stored view.
func (n *Node) joinAtStart(ctx context.Context, r *membership.Registration, joinedBefore bool) (*atollpb.JoinResponse, error) {
	if !joinedBefore || !n.isStandby() {
		return r.JoinWithRetry(ctx, joinedBefore)
	}
	ctx, cancel := context.WithTimeout(ctx, standbyJoinWait)
	defer cancel()
	return r.JoinWithRetry(ctx, true)
}

// reportStandbys adds the lag of the group's standbys to a report.
func (n *Node) reportStandbys(report *atollpb.NodeReport) {
	for _, s := range n.member.Standbys() {
		report.Standbys = append(report.Standbys, &atollpb.StandbyReport{NodeId: s.NodeID, LagMs: s.LagMS(), Connected: s.Connected, LogGone: s.LogGone})
	}
	if !n.isStandby() {
		return
	}
	if reached := n.member.ReachedTime(); !reached.IsZero() {
		report.ReachedMs = reached.UnixMilli()
	}
}
