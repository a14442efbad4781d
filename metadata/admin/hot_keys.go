package admin

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	hotKeysMax  = 20              // The length of the merged list.
	hotKeysWait = 3 * time.Second // How long a node may take to answer after it has counted.
)

type hotKeysInput struct {
	NamespaceInput
	DurationMs uint32 `query:"duration_ms" minimum:"100" maximum:"30000" default:"2000" doc:"how long to count; the response comes after this time"`
}

// nodeHotKeys is one data node's answer.
type nodeHotKeys struct {
	node    string
	counts  adminapi.HotKeys
	problem *problem
}

// listHotKeys has all nodes of the namespace's groups count at the same time, because replicas execute reads too.
func (a *api) listHotKeys(ctx context.Context, in *hotKeysInput) (*reply[adminapi.HotKeys], error) {
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	if !feature.HotKeys.EnabledAt(callerOf(ctx).state.Format()) {
		return nil, a.explainUpgradePending(ctx, newProblem(adminapi.CodeUpgradePending, "hot keys are not available until the cluster's upgrade is finished"))
	}
	slot, err := a.admitAccess(ctx, n, auditReadKeys)
	if err != nil {
		return nil, err
	}
	defer slot.Release()
	counting, cancel := yieldingContext(ctx, slot)
	defer cancel()

	asked := nodesServing(callerOf(ctx).state, n)
	out, p := mergeHotKeys(a.askForHotKeys(counting, asked, n.Id, in.DurationMs))
	if err := counting.Err(); err != nil { // The nodes that are missing are not at fault.
		return nil, explainYield(counting, a.toProblem(err))
	}
	if p != nil {
		return nil, p
	}
	out.DurationMs = int64(in.DurationMs)

	state, err := a.checkTokenAgain(ctx)
	if err != nil {
		return nil, err
	}
	n = state.Namespace(n.Id)
	if n.GetState() != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
		return nil, newProblem(adminapi.CodeNotFound, "the namespace has been deleted")
	}
	for _, node := range nodesServing(state, n) {
		if !slices.Contains(asked, node) {
			out.Missing = append(out.Missing, adminapi.MissingNode{Node: node, Reason: "began to serve the namespace during the count"})
		}
	}
	if callerOf(ctx).isTenant() {
		out.Missing = withoutNodeNames(out.Missing)
	}
	return &reply[adminapi.HotKeys]{out}, nil
}

// nodesServing returns the sorted ids of the members of the groups that own a namespace's shards.
func nodesServing(state *raftfsm.State, n *atollpb.Namespace) []string {
	nodes := map[string]bool{}
	for _, shard := range placement.ActiveShards(n) {
		group := state.Group(shard.Owner())
		for _, id := range append([]string{group.GetPrimary()}, group.GetReplicas()...) {
			if state.Node(id) != nil {
				nodes[id] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(nodes))
}

func (a *api) askForHotKeys(ctx context.Context, nodes []string, namespace uint64, durationMs uint32) []nodeHotKeys {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(durationMs)*time.Millisecond+a.TimeoutScale.Scale(hotKeysWait))
	defer cancel()
	state := callerOf(ctx).state
	answers := make([]nodeHotKeys, len(nodes))
	var all sync.WaitGroup
	silent := a.silentStandbys(ctx, state)
	for i, node := range nodes {
		if slices.Contains(silent, node) {
			answers[i] = nodeHotKeys{node: node, problem: newProblem(adminapi.CodeUnavailable, "a standby node doesn't answer")}
			continue
		}
		all.Go(func() {
			request := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_HOT_KEYS, DurationMs: durationMs}
			result, p := a.sendToNode(ctx, state, state.Node(node), namespace, request)
			answers[i] = nodeHotKeys{node: node, problem: p}
			if p == nil && json.Unmarshal(result, &answers[i].counts) != nil {
				answers[i].problem = newProblem(adminapi.CodeUnavailable, "the answer of a data node is malformed")
			}
		})
	}
	all.Wait()
	return answers
}

// mergeHotKeys adds up the nodes' counts. It fails if no node has counted, or if one has refused the caller.
func mergeHotKeys(answers []nodeHotKeys) (adminapi.HotKeys, *problem) {
	out := adminapi.HotKeys{Keys: []adminapi.HotKey{}}
	if len(answers) == 0 {
		return out, newProblem(adminapi.CodeUnavailable, "the namespace has no data node, so the request was not executed")
	}
	indexOf := map[adminapi.HotKey]int{} // The map's keys have no counts.
	for _, answer := range answers {
		if p := answer.problem; p != nil {
			if p.Code() == adminapi.CodeForbidden || p.Code() == adminapi.CodeUnauthorized {
				return out, p
			}
			out.Missing = append(out.Missing, adminapi.MissingNode{Node: answer.node, Reason: missingReason(p)})
			continue
		}
		out.Total += answer.counts.Total
		out.UndercountMax += answer.counts.UndercountMax
		out.Restricted = out.Restricted || answer.counts.Restricted
		for _, key := range answer.counts.Keys {
			id := adminapi.HotKey{DB: key.DB, Name: key.Name, Checksum: key.Checksum}
			if _, listed := indexOf[id]; !listed {
				indexOf[id] = len(out.Keys)
				out.Keys = append(out.Keys, id)
			}
			sum := &out.Keys[indexOf[id]]
			sum.Reads += key.Reads
			sum.Writes += key.Writes
		}
	}
	if len(out.Missing) == len(answers) {
		return out, answers[0].problem
	}
	slices.SortFunc(out.Keys, adminapi.HotKey.Compare)
	out.Keys = out.Keys[:min(len(out.Keys), hotKeysMax)]
	return out, nil
}

func missingReason(p *problem) string {
	switch p.Code() {
	case adminapi.CodeUpgradePending:
		return "runs an earlier release"
	case adminapi.CodeTooMuch:
		return "is busy with other requests for hot keys"
	}
	return "is down, not ready or not answering"
}

// withoutNodeNames tells a tenant why nodes are missing, but not which or how many.
func withoutNodeNames(nodes []adminapi.MissingNode) (reasons []adminapi.MissingNode) {
	for _, missing := range nodes {
		missing.Node = ""
		if !slices.Contains(reasons, missing) {
			reasons = append(reasons, missing)
		}
	}
	return reasons
}
