package admin

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/admin/shardcheck"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// refusalsWait is how long a dry run waits for a node's list. The count in the node's last report then takes its place.
const refusalsWait = 3 * time.Second

// refusedCount gathers the requests that shards would have refused from the namespace's group, and from its former groups.
func (a *api) refusedCount(ctx context.Context, reports []control.Report, n *atollpb.Namespace) *adminapi.RefusedCount {
	group := callerOf(ctx).state.OwnerGroup(n)
	byNode := map[string]*adminapi.RefusedCount{}
	var wg sync.WaitGroup
	for _, report := range reports {
		counted := &adminapi.RefusedCount{Unlisted: []string{report.NodeId}}
		for _, use := range report.NamespaceUses {
			if use.NamespaceId == n.Id {
				counted.Commands = use.UnshardableRequests
				counted.WindowMs = int64(use.UnshardableWindowMs)
			}
		}
		isMember := report.NodeId == group.Primary || slices.Contains(group.Replicas, report.NodeId)
		if !report.Live || !isMember && counted.Commands == 0 {
			continue
		}
		byNode[report.NodeId] = counted
		wg.Go(func() {
			if listed, ok := a.listRefusals(ctx, report.NodeId, n.Id); ok {
				*counted = listed
			}
		})
	}
	wg.Wait()
	return sumRefusals(byNode, group, n, time.Now())
}

// listRefusals asks a data node for the requests that shards would have refused.
func (a *api) listRefusals(ctx context.Context, node string, namespace uint64) (list adminapi.RefusedCount, ok bool) {
	state := callerOf(ctx).state
	if !feature.ShardCheck.EnabledAt(state.Format()) {
		return list, false
	}
	conn, err := a.DataConn(state.Node(node).GetClusterAddr())
	if err != nil {
		return list, false
	}
	ctx, cancel := context.WithTimeout(ctx, a.TimeoutScale.Scale(refusalsWait))
	defer cancel()
	got, err := atollpb.NewTenantDataClient(conn).Access(ctx, &atollpb.AccessRequest{
		ClusterId: state.Cluster().GetClusterId(), ToNodeId: node, WireVersion: rpc.WireVersion,
		NamespaceId: namespace, Op: atollpb.AccessOp_ACCESS_OP_SHARD_REFUSALS,
	})
	if err == nil {
		err = json.Unmarshal(got.Result, &list)
	}
	if err != nil {
		a.Log.Debug("ask a data node for the requests that shards would refuse", "node", node, "err", err)
	}
	return list, err == nil
}

// sumRefusals combines the nodes' counts. A node loses its counts when it stops, so the sum is known to be complete only for the time
// in which the namespace has been in its group, and that group has had the same primary and no restart.
func sumRefusals(byNode map[string]*adminapi.RefusedCount, group *atollpb.Group, n *atollpb.Namespace, now time.Time) *adminapi.RefusedCount {
	out := &adminapi.RefusedCount{Restrictions: shardcheck.Restrictions()}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		counted := byNode[node]
		out.Commands += counted.Commands
		out.WindowMs = max(out.WindowMs, counted.WindowMs)
		out.Requests = shardcheck.Merge(out.Requests, counted.Requests)
		out.Unlisted = append(out.Unlisted, counted.Unlisted...)
	}
	msSince := func(unixMs int64) int64 { return max(1, now.UnixMilli()-unixMs) }
	out.WindowMs = min(out.WindowMs, msSince(n.CreatedMs))
	out.WatchedMs = msSince(n.CreatedMs)
	for _, past := range n.Placement.GetPast() {
		out.WatchedMs = min(out.WatchedMs, msSince(past.UntilMs))
	}
	for _, node := range append([]string{group.Primary}, group.Replicas...) {
		if counted := byNode[node]; counted != nil {
			out.WatchedMs = min(out.WatchedMs, counted.WatchedMs)
		} else {
			out.Unreported = append(out.Unreported, node)
		}
	}
	if byNode[group.Primary] == nil {
		out.WatchedMs = 0
	}
	return out
}
