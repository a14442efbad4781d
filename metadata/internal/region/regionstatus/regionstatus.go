// Package regionstatus derives each region's state and lag from the data nodes' reports. The admin API, the diagnosis and the metrics
// all show its result.
//
// The lag says what a promotion would lose. A promotion takes each group's most current node, so a group has the lag of that node, and a
// region the lag of its worst group. A lag that nobody has measured is unknown, never 0.
package regionstatus

import (
	"cmp"
	"math"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// Reports has the data nodes' latest reports, by node id.
type Reports map[string]control.Report

// Copy is the state of one node's copy of its group's data.
type Copy struct {
	State   string // A value of adminapi.RegionGroup.State.
	LagMs   *int64 // Nil if it is unknown.
	LogGone bool   // The primary no longer retains the log that the node needs.
}

// Describe returns the regions, sorted by name. silent lists the metadata nodes that don't answer the leader.
func Describe(state *raftfsm.State, reports Reports, silent []string) []adminapi.Region {
	var list []adminapi.Region
	for _, name := range state.Regions() {
		out := describeNodes(state, name, reports, silent)
		out.Role = roleOf(state.Cluster(), name)
		out.Groups = []adminapi.RegionGroup{}
		for g := range state.Groups() {
			if !raftfsm.Vacant(g) && !state.IsGroupDrained(g.Id) {
				out.Groups = append(out.Groups, describeGroup(g, out.DataNodes, reports))
			}
		}
		if len(out.Groups) > 0 {
			out.LagMs = slices.MaxFunc(out.Groups, func(a, b adminapi.RegionGroup) int { return compareLags(a.LagMs, b.LagMs) }).LagMs
		}
		list = append(list, out)
	}
	return list
}

func roleOf(cluster *atollpb.ClusterInfo, name string) string {
	switch {
	case name == region.Active(cluster):
		return adminapi.RegionActive
	case region.IsStandby(cluster, name):
		return adminapi.RegionStandby
	}
	return adminapi.RegionTarget
}

func describeNodes(state *raftfsm.State, name string, reports Reports, silent []string) adminapi.Region {
	cluster := state.Cluster()
	out := adminapi.Region{Name: name, MetadataNodes: []string{}, DataNodes: []string{}}
	for _, node := range cluster.GetMetadataNodes() {
		if region.Of(cluster, node.Region) != name {
			continue
		}
		out.MetadataNodes = append(out.MetadataNodes, node.Id)
		if slices.Contains(silent, node.Id) {
			out.SilentNodes = append(out.SilentNodes, node.Id)
		}
	}
	for node := range state.Nodes() {
		if region.Of(cluster, node.Region) != name {
			continue
		}
		out.DataNodes = append(out.DataNodes, node.Id)
		if !reports[node.Id].Live {
			out.SilentNodes = append(out.SilentNodes, node.Id)
		}
	}
	slices.Sort(out.SilentNodes)
	out.SilentNodes = slices.Compact(out.SilentNodes) // An atoll server is silent in both its roles.
	return out
}

func describeGroup(g *atollpb.Group, regionNodes []string, reports Reports) adminapi.RegionGroup {
	out := adminapi.RegionGroup{ID: g.Id, Nodes: []string{}}
	copies := []Copy{{State: adminapi.RegionGroupMissing}}
	for _, id := range regionNodes {
		if raftfsm.HasMember(g, id) {
			out.Nodes = append(out.Nodes, id)
			copies = append(copies, reports.CopyOn(g, id))
		}
	}
	best := slices.MinFunc(copies, func(a, b Copy) int {
		return cmp.Or(compareLags(a.LagMs, b.LagMs), cmp.Compare(a.rank(), b.rank()))
	})
	out.State = best.State
	out.LagMs = best.LagMs
	return out
}

// rank orders the states, the best first.
func (c Copy) rank() int {
	return slices.Index([]string{
		adminapi.RegionGroupPrimary, adminapi.RegionGroupFollowing, adminapi.RegionGroupSyncing,
		adminapi.RegionGroupDisconnected, adminapi.RegionGroupUnknown, adminapi.RegionGroupMissing,
	}, c.State)
}

// compareLags orders an unknown lag after all others.
func compareLags(a, b *int64) int {
	unknown := new(int64(math.MaxInt64))
	return cmp.Compare(*cmp.Or(a, unknown), *cmp.Or(b, unknown))
}

// CopyOn returns the state of a member's copy.
func (r Reports) CopyOn(g *atollpb.Group, node string) Copy {
	if node == g.Primary {
		record, _ := group.RecordOf(g)
		if record.IsOrphan() { // The record still names the former primary.
			return Copy{State: adminapi.RegionGroupUnknown}
		}
		return Copy{State: adminapi.RegionGroupPrimary, LagMs: new(int64)}
	}
	own := r[node]
	measured := []Copy{measuredBy(r[g.Primary], node), measuredBy(own, node)}
	if own.Live && !r[g.Primary].Live {
		slices.Reverse(measured)
	}
	out := measured[0]
	if out.State == adminapi.RegionGroupUnknown {
		out = measured[1]
	}
	syncing := own.GetSyncing() || own.GetState() == atollpb.NodeState_NODE_STATE_SYNCING
	if own.Live && syncing {
		out.State = adminapi.RegionGroupSyncing
	}
	return out
}

// measuredBy returns what one report says about a node's copy.
func measuredBy(report control.Report, node string) Copy {
	out := Copy{State: adminapi.RegionGroupUnknown}
	for _, follower := range report.GetFollowers() { // The nodes of a switch's target are ordinary replicas.
		if follower.NodeId == node {
			out = Copy{State: adminapi.RegionGroupFollowing, LagMs: new(follower.Ms)}
		}
	}
	for _, standby := range report.GetStandbys() {
		if standby.NodeId != node {
			continue
		}
		out = Copy{State: adminapi.RegionGroupDisconnected, LagMs: standby.LagMs, LogGone: standby.LogGone}
		if standby.Connected {
			out.State = adminapi.RegionGroupFollowing
		}
	}
	if report.Live {
		return out
	}
	out.State = adminapi.RegionGroupUnknown
	if out.LagMs != nil { // The node may have received nothing since the report.
		out.LagMs = new(*out.LagMs + report.Age.Milliseconds())
	}
	return out
}
