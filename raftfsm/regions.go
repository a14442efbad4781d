package raftfsm

import (
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	grouprules "github.com/atolldb/atoll/rpc/group"
)

// fieldFirstPrimary is the Error.Field of a standby's registration in a group that has no primary yet.
const fieldFirstPrimary = "first_primary"

// AwaitsPrimary reports whether a node was refused only until its group has a primary.
func (e *Error) AwaitsPrimary() bool { return e.Field == fieldFirstPrimary }

// Regions returns the regions that have nodes, sorted.
func (r reader) Regions() []string {
	cluster := r.Cluster()
	names := map[string]bool{}
	for _, node := range cluster.GetMetadataNodes() {
		names[region.Of(cluster, node.Region)] = true
	}
	for node := range r.Nodes() {
		names[region.Of(cluster, node.Region)] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// configuredRegion returns the region with which a data node or a metadata node has registered.
func (r reader) configuredRegion(id string) (name string, registered bool) {
	if node := r.Node(id); node != nil {
		return node.Region, true
	}
	for _, node := range r.Cluster().GetMetadataNodes() {
		if node.Id == id {
			return node.Region, true
		}
	}
	return "", false
}

// RegionForCommand returns the value of RegisterNode.Region and MetadataNode.Region. For a registered node it is empty while the commands
// have no such field, and the node registers again later. A new node keeps its region, so that it is refused instead of becoming active.
func (r reader) RegionForCommand(id, configured string) string {
	_, registered := r.configuredRegion(id)
	if registered && !feature.Regions.EnabledAt(r.Format()) {
		return ""
	}
	return configured
}

// CheckRegion returns the reason why a node can't register with a region, or nil.
func (r reader) CheckRegion(id, configured string) *Error {
	configured = r.RegionForCommand(id, configured)
	if err := r.validateRegion(configured); err != nil {
		return err
	}
	cluster := r.Cluster()
	former, registered := r.configuredRegion(id)
	if !registered {
		return r.checkRegionIsGiven(id, configured)
	}
	current := region.Of(cluster, former)
	if region.Of(cluster, configured) == current || r.namesFirstRegion(id, configured) {
		return nil
	}
	return refuse(CodePrecondition, "region",
		"node %q is in region %s, and can't change its region: start it with --region %s, or remove it and add it again", id, current, current)
}

func (r reader) validateRegion(name string) *Error {
	if name == "" {
		return nil
	}
	if !feature.Regions.EnabledAt(r.Format()) {
		return refuse(CodeUpgradePending, "region",
			"a new node can have a region only from format version %d on, and the cluster has version %d: finish its upgrade first (atoll status)", feature.Regions.Format(), r.Format())
	}
	return validateID("region", name)
}

// checkRegionIsGiven refuses a new node without a region if all regions have names. The node may be far from the first region.
func (r reader) checkRegionIsGiven(id, configured string) *Error {
	if configured != "" || region.Of(r.Cluster(), "") == region.Default {
		return nil
	}
	names := r.Regions()
	if slices.Equal(names, []string{region.Of(r.Cluster(), "")}) {
		return nil
	}
	return refuse(CodePrecondition, "region", "node %q has no region, and the cluster has the regions %q: start it with --region", id, names)
}

// namesFirstRegion reports whether a registration gives the first region its name.
func (r reader) namesFirstRegion(id, configured string) bool {
	regions := r.Cluster().GetRegions()
	if configured == "" || regions.GetFirst() != "" {
		return false
	}
	former, registered := r.configuredRegion(id)
	switch {
	case former != "":
		return false
	case configured == region.Default: // A record now has this name, so it must not change any more.
		return true
	case regions.GetSwitching() != nil:
		return false
	}
	return registered && !slices.Contains(r.Regions(), configured)
}

// admitToRegion checks a registering node's region, and names the first region after it if that is due.
func (t *txn) admitToRegion(id, configured string) *Error {
	if err := t.CheckRegion(id, configured); err != nil {
		return err
	}
	if !t.namesFirstRegion(id, configured) {
		return nil
	}
	cluster := clone(t.Cluster())
	if cluster.Regions == nil {
		cluster.Regions = &atollpb.Regions{}
	}
	if cluster.Regions.Active == region.Default {
		cluster.Regions.Active = configured
	}
	cluster.Regions.First = configured
	t.putCluster(cluster)
	return nil
}

// checkFirstPrimary refuses a standby that would become the primary of a group without nodes.
func (r reader) checkFirstPrimary(group *atollpb.Group, c *RegisterNode) *Error {
	if group.Primary != "" || !region.IsStandby(r.Cluster(), c.Region) {
		return nil
	}
	return refuse(CodePrecondition, fieldFirstPrimary,
		"node %q is a standby, and waits until group %d has a node in the active region %s", c.NodeID, group.Id, region.Active(r.Cluster()))
}

func (r reader) isStandby(nodeID string) bool {
	return region.IsStandby(r.Cluster(), r.Node(nodeID).GetRegion())
}

// markStandbys brings the groups' records up to date after a change of the cluster's regions.
func (t *txn) markStandbys() {
	for _, group := range slices.Collect(t.Groups()) {
		record, ok := grouprules.RecordOf(group)
		if !ok {
			continue
		}
		next := record.MarkStandbys(t.isStandby, t.index)
		if !slices.Equal(next.Nodes, record.Nodes) {
			t.putFailoverConfig(group, next)
		}
	}
}
