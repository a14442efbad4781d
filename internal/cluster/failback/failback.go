// Package failback has what data nodes and metadata nodes share for the return of a region after the promotion of another.
//
// A promotion begins a new lineage of the metadata without asking the active region, which may only have been cut off. That
// region's changes after the fork are the abandoned branch. Each of its nodes returns in these steps:
//
//  1. It hears of the new lineage, stops serving, and stores that fact. Ordinary calls use only some of the links between the
//     regions, and would tell only the nodes at their ends. So every node that knows of the promotion announces it.
//  2. It reports its metadata. The service repeats the branch's revocations, and lists its other changes for the operator. The node
//     accepts no token before it has that result, or a token that it has seen revoked would work again (guarantee P3).
//  3. A data node then follows its group's primary as after a failover: it preserves the writes that only it has, and takes a full
//     sync if it has applied any. Group.min_data_revision keeps it from serving its old rows meanwhile.
//
// Each step can be repeated, so a node that crashes begins again with what is on its disk.
package failback

import (
	"slices"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// revisionLeadMax is how far above a node's lineage a plausible promoted one can be. It allows for thousands of missed promotions.
const revisionLeadMax = 1 << 40

// IsPlausible reports whether a node with this cluster record should believe a promotion that no metadata node vouches for.
//
// Believing it stops the node durably, and the way out of a false claim is a real promotion above the claim's revision. So there must
// be room above that revision, and a cluster whose metadata nodes are all in one region believes no such claim.
func IsPlausible(cluster *atollpb.ClusterInfo, promoted *lineage.Claim) bool {
	revision := promoted.GetRevision()
	if revision < promoted.GetBeganRevision() || revision > cluster.GetLineage().GetBeganRevision()+revisionLeadMax {
		return false
	}
	return slices.ContainsFunc(cluster.GetMetadataNodes(), func(m *atollpb.MetadataNode) bool {
		return region.Of(cluster, m.Region) != region.Active(cluster)
	})
}

// WasAbandoned reports whether a promotion has skipped a revision, an epoch or an id. Only an abandoned branch can have issued it.
func WasAbandoned(cluster *atollpb.ClusterInfo, revision uint64) bool {
	return slices.ContainsFunc(cluster.GetLineage().GetSegments(), func(s *atollpb.Segment) bool {
		return s.Cause == lineage.Promotion && s.AfterRevision < revision && revision < s.FirstRevision
	})
}

// HasLostChanges reports whether a promotion has replaced the lineage of former, and current lacks some of its changes.
func HasLostChanges(current, former *lineage.Claim) bool {
	return lineage.Promoted(current, former) && !lineage.Contains(current, former)
}
