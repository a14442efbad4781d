package region

import "github.com/atolldb/atoll/rpc/atollpb"

// Destination returns the region that is active once the switch in progress, if any, has ended.
func Destination(cluster *atollpb.ClusterInfo) string {
	switching := cluster.GetRegions().GetSwitching()
	if switching == nil || switching.Aborting {
		return Active(cluster)
	}
	return switching.Target
}

// Voting returns the region whose metadata nodes should be the Raft voters.
func Voting(cluster *atollpb.ClusterInfo) string {
	if cluster.GetRegions().GetSwitching().GetTargetVotes() {
		return Destination(cluster)
	}
	return Active(cluster)
}
