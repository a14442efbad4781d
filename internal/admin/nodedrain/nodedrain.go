// Package nodedrain works out what draining a node does, and what stops while the node is down. The command line and the console share it,
// so that both show the same dry run.
//
// During an upgrade, the metadata nodes may run any release. Assess therefore uses only the routes that all releases have, until it knows
// that the group has an in-sync set.
package nodedrain

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// Plan is what the drain of a node involves.
type Plan struct {
	Cluster  adminapi.Cluster
	Group    *adminapi.Group // nil for a node without data
	Primary  bool
	Leader   bool     // The node is the metadata leader, and has a peer.
	Warnings []string // What doesn't work while the node is down, in sentences.

	draining bool
}

// HasInSyncSet reports whether the node's group has an in-sync set, which needs cluster format version 2. The first release of
// Atoll leaves the Failover field empty.
func (p Plan) HasInSyncSet() bool {
	return p.Group != nil && p.Group.Failover != "" && p.Group.Failover != adminapi.FailoverUnavailable
}

// Assess returns the plan for a data node, a metadata node or a server. It changes nothing.
func Assess(ctx context.Context, api *adminapi.Client, id string) (plan Plan, err error) {
	plan.Cluster, err = api.Cluster(ctx)
	if err != nil {
		return plan, err
	}
	groups, err := api.Groups(ctx)
	if err != nil {
		return plan, err
	}
	for _, g := range groups.Groups {
		if g.Primary == id || slices.Contains(g.Replicas, id) {
			plan.Group = &g
			plan.Primary = g.Primary == id
		}
	}
	isNode := func(v adminapi.Voter) bool { return v.ID == id }
	if plan.Group == nil && !slices.ContainsFunc(plan.Cluster.MetadataNodes(), isNode) {
		return plan, &adminapi.Problem{Status: http.StatusNotFound, Detail: fmt.Sprintf("node %q was not found: see atoll node list and atoll meta list", id)}
	}
	plan.Leader = plan.Cluster.LeaderID == id && len(plan.Cluster.Voters) > 1
	if plan.HasInSyncSet() {
		status, err := api.Group(ctx, plan.Group.ID)
		if err != nil {
			return plan, err
		}
		plan.draining = slices.ContainsFunc(status.Members, func(m adminapi.GroupMember) bool { return m.ID == id && m.Draining })
		if endsWriteQuorum(id, status) {
			plan.Warnings = append(plan.Warnings, fmt.Sprintf(
				"While the node is down, replicated and durable writes are refused, because fewer than %d members are in sync. "+
					"To avoid that, add a replica, or lower the minimum with atoll group update %d --min-insync N.", status.MinInSync, plan.Group.ID))
		}
	}
	if endsMajority(id, plan.Cluster.Voters) {
		plan.Warnings = append(plan.Warnings, "While the node is down, the metadata service has no majority, which stops changes and failovers.")
	}
	return plan, nil
}

func endsWriteQuorum(id string, group adminapi.GroupStatus) bool {
	others := 0
	for _, m := range group.Members {
		if m.ID == id && m.Standby && !m.InSync { // No write waits for it.
			return false
		}
		if m.ID != id && m.InSync && m.State != "silent" {
			others++
		}
	}
	return others < int(group.MinInSync)
}

func endsMajority(id string, voters []adminapi.Voter) bool {
	others := 0
	for _, v := range voters {
		if v.ID != id && (v.Live == nil || *v.Live) {
			others++
		}
	}
	return others <= len(voters)/2
}

// Steps describes what the drain would do, in sentences. It changes nothing, and fails for a primary that no replica can replace.
func (p Plan) Steps(ctx context.Context, api *adminapi.Client) (steps []string, err error) {
	if p.HasInSyncSet() {
		steps = append(steps, "The node would be marked as draining.")
	}
	// The metadata service begins a switchover when it sees that a primary is draining.
	if p.Primary && !p.draining {
		switchover, err := api.Promote(ctx, p.Group.ID, adminapi.Promote{}, adminapi.DryRun())
		if err != nil {
			return nil, err
		}
		steps = append(steps, fmt.Sprintf("The best replica, at present %s, would become the primary.", switchover.Target))
	}
	if p.Leader {
		steps = append(steps, "Another node would become the metadata leader.")
	}
	if len(steps) == 0 {
		steps = append(steps, "The node has no role to hand over.")
	}
	return steps, nil
}
