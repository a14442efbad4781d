package control

import (
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// isStandbyReplica reports whether a node follows its group from a standby region. A standby that was forced to be primary is no replica.
func isStandbyReplica(g *atollpb.Group, id string) bool {
	isStandby := func(n *atollpb.GroupNode) bool { return n.Standby && n.Member.GetNode() == id }
	return id != g.GetPrimary() && slices.ContainsFunc(g.GetRecord().GetNodes(), isStandby)
}
