// Package region says which region a node is in, and whether that region takes writes.
//
// One cluster can span several regions, of which one is active. The others are standbys: their data nodes are replicas outside the
// in-sync sets, and their metadata nodes don't vote. So no write and no election waits for a standby.
//
// A node's record has the region that the node is configured with. Nodes without one are in the cluster's first region, so that a
// running cluster can get a standby without a restart. Always resolve a configured name with Of before comparing it.
package region

import (
	"cmp"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// Default is the name of the first region, until one of its nodes is configured with another.
	Default = "default"
	// FencedField is the location in the admin API's refusal by a node that is fenced for an unfinished promotion. The message is the id of
	// the node that has begun the promotion.
	FencedField = "promotion"
)

// Of returns the region of a node that is configured with the given name, which may be empty.
func Of(cluster *atollpb.ClusterInfo, configured string) string {
	return cmp.Or(configured, cluster.GetRegions().GetFirst(), Default)
}

// Active returns the region that takes writes. During a switch, that is the region which is being left.
func Active(cluster *atollpb.ClusterInfo) string {
	return Of(cluster, cluster.GetRegions().GetActive())
}

// IsStandby reports whether a node's region is neither active nor the target of a switch.
func IsStandby(cluster *atollpb.ClusterInfo, configured string) bool {
	name := Of(cluster, configured)
	return name != Active(cluster) && name != cluster.GetRegions().GetSwitching().GetTarget()
}
