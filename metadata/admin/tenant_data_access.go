package admin

import (
	"context"
	"encoding/json"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// accessWait is how long a request for a namespace's data waits for the data node.
const accessWait = 8 * time.Second

// slotOwner separates a tenant's requests from those of admins, so that the tenant can't lock them out.
type slotOwner struct {
	namespace uint64
	isTenant  bool
}

// access sends a request to the primary of a namespace's group, and returns the result. Unless audit is empty, it first
// records the access with that description.
func access[T any](ctx context.Context, a *api, name, audit string, r *atollpb.AccessRequest) (*reply[T], error) {
	n, err := namespaceNamed(ctx, name)
	if err != nil {
		return nil, err
	}
	state := callerOf(ctx).state
	if !feature.TenantDataAccess.EnabledAt(state.Format()) {
		return nil, newProblem(adminapi.CodeUpgradePending, "keys, commands and the slow log are not available until every node is upgraded")
	}
	if option := laterOption(r); option != "" && !feature.TenantDataOptions.EnabledAt(state.Format()) {
		return nil, newProblem(adminapi.CodeUpgradePending, "%s is not available until every node is upgraded", option)
	}
	slot, err := a.admitAccess(ctx, n, audit)
	if err != nil {
		return nil, err
	}
	defer slot.Release()
	if !r.MayWrite {
		var cancel func()
		ctx, cancel = yieldingContext(ctx, slot)
		defer cancel()
	}
	result, p := a.sendToShards(ctx, state, n, r)
	if p != nil && p.Code() == adminapi.CodeUnavailable { // Nothing has happened, and the namespace may have a new primary.
		if now, err := a.Consensus.Read(ctx); err == nil {
			if moved := now.Namespace(n.Id); moved != nil && (now.OwnerGroup(moved).GetPrimary() != state.OwnerGroup(n).GetPrimary() || placement.Sharded(moved) && now.Revision() != state.Revision()) {
				result, p = a.sendToShards(ctx, now, moved, r)
			}
		}
	}
	if p != nil {
		return nil, explainYield(ctx, p)
	}
	var out reply[T]
	if err := json.Unmarshal(result, &out.Body); err != nil {
		return nil, a.toProblem(err)
	}
	return &out, nil
}

// admitAccess takes a slot for a request for a namespace's data, and records the access unless audit is empty. The caller must
// release the slot.
func (a *api) admitAccess(ctx context.Context, n *atollpb.Namespace, audit string) (*fairshare.Slot[slotOwner], error) {
	if len(lineage.Witnesses(callerOf(ctx).state.Cluster())) > 0 {
		return nil, newProblem(adminapi.CodeUnavailable, "the metadata service is outdated, so the request was not executed: see atoll status")
	}
	slot, err := a.access.Acquire(ctx, slotOwner{n.Id, callerOf(ctx).isTenant()})
	if err != nil {
		limits := fairshare.DataRequests.Limits()
		return nil, newProblem(adminapi.CodeTooMuch, "too many requests for data are in progress (at most %d for a namespace, and %d in total), so this request was not executed: try again later",
			limits.HolderRequestsMax, limits.Slots)
	}
	if audit != "" {
		if err := a.auditDataAccess(ctx, n, audit); err != nil {
			slot.Release()
			return nil, err
		}
	}
	return slot, nil
}

// sendToPrimary completes the request, sends it to the node that state names as a shard's primary, and returns the
// result in JSON.
func (a *api) sendToPrimary(ctx context.Context, state *raftfsm.State, s placement.Shard, r *atollpb.AccessRequest) ([]byte, *problem) {
	primary := state.Node(state.Group(s.Owner()).GetPrimary())
	if primary == nil {
		return nil, newProblem(adminapi.CodeUnavailable, "the namespace has no primary data node, so the request was not executed")
	}
	return a.sendToNode(ctx, state, primary, s.Namespace, r)
}

// sendToNode is like sendToPrimary, for any data node.
func (a *api) sendToNode(ctx context.Context, state *raftfsm.State, to *atollpb.Node, namespace uint64, r *atollpb.AccessRequest) ([]byte, *problem) {
	conn, err := a.DataConn(to.ClusterAddr)
	if err != nil {
		return nil, a.toProblem(err)
	}
	r.ClusterId, r.ToNodeId, r.WireVersion, r.Revision = state.Cluster().GetClusterId(), to.Id, rpc.WireVersion, state.Revision()
	r.NamespaceId, r.TokenId, r.Source = namespace, callerOf(ctx).tokenID, callerOf(ctx).source
	r.SignedIn, r.Tenant = callerOf(ctx).person != nil, callerOf(ctx).isTenant()
	var sentTo peer.Peer // gRPC leaves it empty if the request was never sent.
	got, err := atollpb.NewTenantDataClient(conn).Access(ctx, r, grpc.Peer(&sentTo))
	node := "the namespace's data node"
	if !callerOf(ctx).isTenant() {
		node += " " + strconv.Quote(to.Id)
	}
	switch code := status.Code(err); {
	case err == nil && got.ProblemCode != "":
		return nil, newProblem(got.ProblemCode, "%s", got.Problem)
	case err == nil:
		return got.Result, nil
	case code == codes.Unimplemented:
		return nil, newProblem(adminapi.CodeUpgradePending, "%s runs an earlier release: it must be upgraded first", node)
	case code == codes.FailedPrecondition:
		return nil, newProblem(adminapi.CodeUnavailable, "%s is starting, or is being replaced, so the request was not executed: try again", node)
	case sentTo.Addr != nil && r.MayWrite && r.Op != atollpb.AccessOp_ACCESS_OP_LIST_COMMANDS:
		return nil, newProblem(adminapi.CodeIndeterminate, "%s did not answer: the change may or may not have been applied; check the data before you retry", node)
	}
	a.Log.Debug("ask a data node for a namespace's data", "node", to.Id, "err", err)
	return nil, newProblem(adminapi.CodeUnavailable, "%s is down or not answering, so the request was not executed", node)
}
