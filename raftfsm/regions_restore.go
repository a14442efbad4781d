package raftfsm

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// restoredRegions returns the record of the regions after RestoreCluster. The rebuilt node is the only voter, so its region becomes the
// active one. The backup may be older than a switch or a promotion, so the operator must name that region if there are several.
func (r reader) restoredRegions(configured string) (*atollpb.Regions, *Error) {
	if err := r.validateRegion(configured); err != nil {
		return nil, err
	}
	cluster := r.Cluster()
	names := r.Regions()
	name := region.Of(cluster, configured)
	isUnnamed := cluster.Regions.GetFirst() == "" && slices.Equal(names, []string{region.Default})
	switch {
	case isUnnamed && configured == "":
		return nil, nil
	case isUnnamed:
		return &atollpb.Regions{First: configured}, nil
	case !slices.Contains(names, name), configured == "" && len(names) > 1:
		return nil, refuse(CodePrecondition, "region",
			"the backup has the regions %q, and %s was active: give --region with the one that this node is in, which becomes the active region", names, region.Active(cluster))
	}
	regions := clone(cmp.Or(cluster.Regions, &atollpb.Regions{}))
	regions.Active = name
	regions.Switching = nil
	if configured == region.Default { // A record now has this name, so it must not change any more.
		regions.First = cmp.Or(regions.First, configured)
	}
	return regions, nil
}

// foundingRegions returns the record of the regions of a new cluster, given the region of its first node.
func foundingRegions(configured string) *atollpb.Regions {
	if configured == "" {
		return nil
	}
	return &atollpb.Regions{First: configured}
}
