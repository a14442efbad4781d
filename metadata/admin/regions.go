package admin

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/region/regionstatus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (a *api) listRegions(ctx context.Context, _ *struct{}) (*reply[adminapi.RegionList], error) {
	out, err := a.describeRegions(ctx, callerOf(ctx).state)
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.RegionList]{out}, nil
}

func (a *api) describeRegions(ctx context.Context, state *raftfsm.State) (adminapi.RegionList, error) {
	out := adminapi.RegionList{Revision: state.Revision(), Active: region.Active(state.Cluster())}
	reports, err := a.reports(ctx)
	if err != nil {
		return out, err
	}
	silent, err := a.Consensus.Silent(ctx)
	if err != nil {
		return out, newProblem(adminapi.CodeUnavailable, "%v", err)
	}
	out.Regions = regionstatus.Describe(state, reports, slices.Collect(maps.Keys(silent)))
	out.Switch, err = a.describeSwitch(ctx, state)
	return out, err
}

// regionField returns the value of a node's field region. It omits the default, so that a cluster without regions shows none.
func regionField(state *raftfsm.State, configured string) string {
	name := region.Of(state.Cluster(), configured)
	if name == region.Default {
		return ""
	}
	return name
}

// standbysOf returns the group's replicas that are in standby regions.
func standbysOf(g *atollpb.Group) (ids []string) {
	for _, node := range g.GetRecord().GetNodes() {
		if node.Standby && node.Member.GetNode() != g.Primary {
			ids = append(ids, node.Member.GetNode())
		}
	}
	return ids
}

// silentStandbys returns the standbys that a request to all nodes need not wait for.
func (a *api) silentStandbys(ctx context.Context, state *raftfsm.State) (ids []string) {
	for g := range state.Groups() {
		ids = append(ids, standbysOf(g)...)
	}
	if len(ids) == 0 {
		return nil
	}
	reports, err := a.reports(ctx)
	if err != nil { // Asking them all is only slower.
		return nil
	}
	return slices.DeleteFunc(ids, func(id string) bool { return reports[id].Live })
}

// noLeaderProblem returns the error for a missing leader, with a hint if another region may be lost. It names no region, because the
// caller is not authenticated.
func (a *api) noLeaderProblem() *problem {
	const detail = "the metadata service has no leader at the moment, so the request was not executed"
	cause := a.regionalCauseOfNoLeader()
	if cause == "" {
		return newProblem(adminapi.CodeNoLeader, detail)
	}
	p := newProblem(adminapi.CodeNoLeader, "this metadata node %s, so the request was not executed", cause)
	p.Errors = []adminapi.ProblemField{{Message: cause, Location: adminapi.LocationRegion}}
	return p
}

// fencedProblem returns the error of a node that a promotion has taken out of its Raft log.
func fencedProblem(fenced *consensus.FencedError) *problem {
	p := newProblem(adminapi.CodeNoLeader, "%v, so the request was not executed", fenced)
	if fenced.Coordinator != "" {
		p.Errors = []adminapi.ProblemField{{Message: fenced.Coordinator, Location: region.FencedField}}
	}
	return p
}

func (a *api) regionalCauseOfNoLeader() string {
	if a.LocalState == nil {
		return ""
	}
	state, err := a.LocalState() // After a restart without a leader, Raft has not applied the node's log.
	if err != nil {
		return ""
	}
	cluster := state.Cluster()
	if cluster.GetRegions().GetSwitching() != nil {
		return "has no leader during a switch of regions"
	}
	status := a.Consensus.Status()
	isStandby := slices.ContainsFunc(cluster.GetMetadataNodes(), func(node *atollpb.MetadataNode) bool {
		return node.Id == status.NodeID && region.IsStandby(cluster, node.Region)
	})
	if !isStandby {
		return ""
	}
	cause := "is in a standby region, and can't reach a leader in the active region"
	if status.LastContact >= time.Second {
		cause += " (last contact " + status.LastContact.Round(time.Second).String() + " ago)"
	}
	return cause
}

func exampleRegions() adminapi.RegionList {
	inRegion := func(name, role, state string, lagMs int64) adminapi.Region {
		nodes := []string{name + "-1"}
		groups := []adminapi.RegionGroup{{ID: 1, Nodes: nodes, State: state, LagMs: &lagMs}}
		return adminapi.Region{Name: name, Role: role, MetadataNodes: nodes, DataNodes: nodes, LagMs: &lagMs, Groups: groups}
	}
	return adminapi.RegionList{Revision: 57, Active: "east", Regions: []adminapi.Region{
		inRegion("east", adminapi.RegionActive, adminapi.RegionGroupPrimary, 0),
		inRegion("west", adminapi.RegionStandby, adminapi.RegionGroupFollowing, 120),
	}}
}
