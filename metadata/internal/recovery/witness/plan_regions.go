package witness

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// settleRegions makes the view's regions fit the service's own metadata nodes, which a recovery keeps.
func (p *plan) settleRegions() {
	own, cluster := p.state.Cluster(), p.view.Cluster
	if first := own.GetRegions().GetFirst(); first != "" && cluster.Regions.GetFirst() == "" { // Only a losing branch has named it.
		cluster.Regions = cmp.Or(cluster.Regions, &atollpb.Regions{})
		cluster.Regions.First = first
		if cluster.Regions.Active == region.Default {
			cluster.Regions.Active = first
		}
	}
	active := region.Active(cluster)
	if former := region.Active(own); own.GetRegions().GetFirst() != "" && former != active {
		p.notef("the active region is %s, and not %s", active, former)
	}
	isActive := func(node *atollpb.MetadataNode) bool { return region.Of(cluster, node.Region) == active }
	if !slices.ContainsFunc(own.MetadataNodes, isActive) {
		p.lossf("the service knows no metadata node in the active region %s: add those nodes again", active)
	}
}

func (p *plan) isStandby(nodeID string) bool {
	return slices.ContainsFunc(p.view.Nodes, func(node *atollpb.Node) bool {
		return node.Id == nodeID && region.IsStandby(p.view.Cluster, node.Region)
	})
}

// activeFirst moves the standbys to the end, so that one becomes the primary only if it has a longer log than all active nodes.
func (p *plan) activeFirst(nodes []*holding) []*holding {
	var active, standbys []*holding
	for _, node := range nodes {
		if p.isStandby(node.id) {
			standbys = append(standbys, node)
		} else {
			active = append(active, node)
		}
	}
	return append(active, standbys...)
}

// markStandbys sets the flags of the nodes that the plan has registered in a group.
func (p *plan) markStandbys(g *atollpb.Group) {
	record, ok := group.RecordOf(g)
	if !ok {
		return
	}
	next := record.MarkStandbys(p.isStandby, p.revision)
	if !slices.Equal(next.Nodes, record.Nodes) {
		next.WriteProto(g)
		g.ModifiedRevision = p.revision
	}
}
