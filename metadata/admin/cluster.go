package admin

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (a *api) registerCluster(h huma.API) {
	register(h, http.MethodGet, "/v1/cluster", "get-cluster", "Show the metadata service", a.getCluster)
	register(h, http.MethodGet, "/v1/cluster/history", "get-cluster-history", "Show the cluster's past usage", a.getClusterPastUsage)
	register(h, http.MethodPatch, "/v1/cluster", "update-cluster", "Change the cluster's settings", a.updateCluster)
	register(h, http.MethodGet, "/v1/regions", "list-regions", "List the regions, and how far each standby is behind", a.listRegions)
	register(h, http.MethodGet, "/v1/problems", "list-problems", "List what is wrong with the cluster, and what to do", a.listProblems)
}

func (a *api) listProblems(ctx context.Context, _ *struct{}) (*reply[adminapi.Diagnosis], error) {
	if a.Diagnose == nil {
		return &reply[adminapi.Diagnosis]{adminapi.Diagnosis{Verdict: adminapi.SeverityUnknown, Problems: []adminapi.ClusterProblem{}}}, nil
	}
	out, err := a.Diagnose(ctx, callerOf(ctx).state)
	if err != nil {
		return nil, a.toProblem(err)
	}
	return &reply[adminapi.Diagnosis]{out}, nil
}

func (a *api) getCluster(ctx context.Context, _ *struct{}) (*reply[adminapi.Cluster], error) {
	return &reply[adminapi.Cluster]{a.describeCluster(ctx, callerOf(ctx).state)}, nil
}

type updateClusterInput struct {
	ChangeParams
	Body adminapi.UpdateCluster
}

func (a *api) updateCluster(ctx context.Context, in *updateClusterInput) (*reply[adminapi.UpdatedCluster], error) {
	durability, refusal := durabilityOf("default_durability", in.Body.DefaultDurability)
	if refusal != nil {
		return nil, a.toProblem(refusal)
	}
	var limits []raftfsm.SetLimit
	if in.Body.DefaultLimits != nil {
		limits, refusal = limitsOf(callerOf(ctx).state.Format(), *in.Body.DefaultLimits, limitOrNone)
	}
	if refusal != nil {
		refusal.Field = "default_" + refusal.Field
		return nil, a.toProblem(refusal)
	}
	command := &raftfsm.UpdateCluster{RequireToken: switchOf(in.Body.RequireToken), DefaultDurability: durability}
	if len(limits) > 0 {
		command.DefaultLimits = &limits
	}
	result, state, err := a.proposeAndRead(ctx, command, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	out := adminapi.UpdatedCluster{Cluster: a.describeCluster(ctx, state)}
	out.Change = a.changeResponse(ctx, result, in.ChangeParams)
	return &reply[adminapi.UpdatedCluster]{out}, nil
}

func (a *api) describeCluster(ctx context.Context, state *raftfsm.State) adminapi.Cluster {
	status := a.Consensus.Status()
	out := adminapi.Cluster{
		ClusterID:          state.Cluster().GetClusterId(),
		DefaultNamespaceID: state.Cluster().GetDefaultNamespaceId(),
		Revision:           state.Revision(),
		NodeID:             status.NodeID,
		Role:               status.Role,
		Term:               status.Term,
		LeaderID:           status.LeaderID,
		LeaderAddr:         status.LeaderAddr,
		CommitIndex:        status.CommitIndex,
		Voters:             []adminapi.Voter{},
	}
	silent, err := a.Consensus.Silent(ctx) // fails if the leader runs release 0.1.0
	for _, v := range status.Voters {
		voter := adminapi.Voter{ID: v.ID, ClusterAddr: v.ClusterAddr, HTTPAddr: v.HTTPAddr, Zone: v.Zone, Region: regionField(state, v.Region), NonVoter: v.NonVoter}
		if err == nil {
			since, is := silent[v.ID]
			voter.Live, voter.SilentMs = new(!is), since.Milliseconds()
		}
		if v.NonVoter {
			out.NonVoters = append(out.NonVoters, voter)
		} else {
			out.Voters = append(out.Voters, voter)
		}
	}
	if slices.ContainsFunc(state.Regions(), func(name string) bool { return name != region.Default }) {
		out.ActiveRegion = region.Active(state.Cluster())
	}
	out.BackupsScheduled = new(state.Cluster().GetBackups() != nil)
	out.TokenKey = consensus.TokenKeyID(state.Cluster().GetTokenKey())
	out.FormatVersion, out.RequireToken = state.Format(), state.Cluster().GetRequireToken()
	out.DefaultDurability = durabilityWord(max(state.Cluster().GetDefaultDurability(), atollpb.Durability_DURABILITY_ASYNC))
	out.DefaultLimits = limitsJSON(state.Cluster().GetDefaultLimits())
	// If no leader is reachable, return the description without the nodes that need an upgrade.
	if behind, err := a.Control.Behind(ctx); err == nil {
		out.WaitsFor = waitsFor(behind)
	}
	return out
}

func waitsFor(behind []control.Behind) []adminapi.BehindNode {
	var list []adminapi.BehindNode
	for _, b := range behind {
		role := "metadata"
		if b.Role == atollpb.NodeRole_NODE_ROLE_DATA {
			role = "data"
		}
		list = append(list, adminapi.BehindNode{ID: b.NodeID, Role: role, FormatVersion: b.Format})
	}
	return list
}

// explainUpgradePending appends the ids of the nodes that need upgrading to an upgrade_pending problem. It returns
// other problems unchanged.
func (a *api) explainUpgradePending(ctx context.Context, p *problem) *problem {
	if p.Code() != adminapi.CodeUpgradePending || callerOf(ctx).isTenant() {
		return p
	}
	behind, err := a.Control.Behind(ctx)
	if err != nil || len(behind) == 0 { // The leader has just changed, or the cluster's format version is being raised right now.
		p.Detail += ": see atoll status"
		return p
	}
	var names []string
	for _, b := range behind {
		if !slices.Contains(names, b.NodeID) { // An atoll server is behind in both its roles.
			names = append(names, b.NodeID)
		}
	}
	p.Detail += "; the cluster's upgrade is not finished: it waits for " + strings.Join(names, ", ")
	return p
}

func (a *api) registerHealth(h huma.API) {
	register(h, http.MethodGet, "/healthz", "healthz", "Check that the process is alive and Raft is running", a.healthz)
	register(h, http.MethodGet, "/readyz", "readyz", "Check that the metadata service is initialised and has a leader", a.readyz)
}

func (a *api) healthz(context.Context, *struct{}) (*reply[adminapi.Health], error) {
	if err := a.Consensus.Status().Err; err != nil {
		return nil, newProblem(adminapi.CodeUnavailable, "this metadata node has stopped: %v", err)
	}
	return &reply[adminapi.Health]{adminapi.Health{Status: "ok"}}, nil
}

func (a *api) readyz(context.Context, *struct{}) (*reply[adminapi.Health], error) {
	if err := a.Consensus.Status().Ready(); err != nil {
		return nil, newProblem(adminapi.CodeUnavailable, "not ready: %v", err)
	}
	return &reply[adminapi.Health]{adminapi.Health{Status: "ok"}}, nil
}
