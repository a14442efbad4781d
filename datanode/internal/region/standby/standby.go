// Package standby tracks how far the data nodes of other regions are behind their primary.
//
// A stream's state ends with the stream, which isn't enough for a link that may be down for hours. The lag matters most while the
// standby is absent, and the log must be retained until it returns, on whichever node is the primary by then. So every node of a
// group that spans regions has a Table, with a row for each node. The primary fills it from acknowledgements, and sends it with its
// heartbeats. The rows include the active nodes, which are the standbys after a switch or a promotion.
//
// A node's lag is the age of the last moment at which it is known to have had all writes. It therefore grows while the link is
// cut, even if the group is idle. The primary measures it on its own clock, and it travels as a duration.
//
// The table is stored every few seconds. An outdated table retains more log and overstates the lag, so nothing waits for that write.
package standby

import (
	"slices"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Advice is what a standby's errors say where another replica's would advise "atoll group set-primary". That command needs the active
// region's metadata service, and would move only one group.
const Advice = "this node is in a standby region; see atoll status, and if the active region is lost, atoll region promote --dry-run"

// Is reports whether a node is a standby of the group. A node of a standby region that is still in the in-sync set is an ordinary member.
func Is(g *atollpb.Group, nodeID string) bool {
	for _, n := range g.GetRecord().GetNodes() {
		if n.GetStandby() && n.GetMember().GetNode() == nodeID {
			return !slices.Contains(g.GetInSync(), nodeID)
		}
	}
	return false
}

// ActiveReplicas returns the group's replicas that aren't standbys.
func ActiveReplicas(g *atollpb.Group) []string {
	return slices.DeleteFunc(slices.Clone(g.GetReplicas()), func(id string) bool { return Is(g, id) })
}

// SameRegion reports whether two data nodes are in one region.
func SameRegion(v *tenant.View, a, b string) bool {
	return region.Of(v.Cluster(), v.Node(a).GetRegion()) == region.Of(v.Cluster(), v.Node(b).GetRegion())
}

// AdvertisedNodes returns a lookup of the group's nodes that the node self may name to its clients. It returns nil for a standby
// in another region, because clients spread their reads over all replicas that they hear of.
func AdvertisedNodes(v *tenant.View, g *atollpb.Group, self string) func(id string) *atollpb.Node {
	return func(id string) *atollpb.Node {
		if Is(g, id) && !SameRegion(v, self, id) {
			return nil
		}
		return v.Node(id)
	}
}

// TrackedNodes returns the incarnations of a group's nodes by id, or nil if all are in the active region.
func TrackedNodes(v *tenant.View, g *atollpb.Group) map[string]string {
	nodes := make(map[string]string)
	spansRegions := false
	for _, n := range g.GetRecord().GetNodes() {
		id := n.GetMember().GetNode()
		nodes[id] = n.GetMember().GetIncarnation()
		if region.Of(v.Cluster(), v.Node(id).GetRegion()) != region.Active(v.Cluster()) {
			spansRegions = true
		}
	}
	if !spansRegions {
		return nil
	}
	return nodes
}
