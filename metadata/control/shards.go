package control

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/internal/usage/pressure"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// ReserveShardIDs returns n ids for new shards, in ascending order. It calls propose concurrently, so that the commands
// share Raft's round trips and fsyncs.
func ReserveShardIDs(ctx context.Context, n int, propose func(context.Context, raftfsm.Command) (raftfsm.Result, error)) ([]placement.ShardID, error) {
	ids, errs := make([]placement.ShardID, n), make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			result, err := propose(ctx, &raftfsm.ReserveShardID{})
			ids[i], errs[i] = placement.ShardID(result.NamespaceID), err
		})
	}
	wg.Wait()
	slices.Sort(ids)
	return ids, cmp.Or(errs...)
}

// ShardUse returns a shard's usage as its owner's primary last reported it, or nil. The reports must have the usage of the
// shard's namespace.
func ShardUse(state *raftfsm.State, reports []Report, s raftfsm.Shard) *atollpb.ShardUse {
	return ShardUseIn(namespaceUseIn(primaryReport(state.Group(s.Owner()), reports), s.Namespace), s.Shard)
}

func namespaceUseIn(r Report, id uint64) *atollpb.NamespaceUse {
	for _, use := range r.GetNamespaceUses() {
		if use.NamespaceId == id {
			return use
		}
	}
	return nil
}

// ShardUseIn returns a shard's part of a namespace's usage on one node, or nil. use may be nil.
func ShardUseIn(use *atollpb.NamespaceUse, s placement.Shard) *atollpb.ShardUse {
	if use != nil && s.IsRoot() && len(use.Shards) == 0 {
		return &atollpb.ShardUse{Keys: use.Keys, Bytes: use.Bytes, CommandsPerSecond: use.CommandsPerSecond, ExecutionNsPerSecond: use.ExecutionNsPerSecond}
	}
	for _, part := range use.GetShards() {
		if part.ShardId == uint64(s.ID) {
			return part
		}
	}
	return nil
}

// LiveShardUses returns the usage of a namespace's active shards in the order of their slots, and their total size. An
// element is nil unless the shard's primary is live and has reported it, and the total is then nil too.
func LiveShardUses(state *raftfsm.State, reports []Report, n *atollpb.Namespace) (parts []*atollpb.ShardUse, total *atollpb.ShardUse) {
	return sumShards(n, func(group uint32) *atollpb.NamespaceUse {
		if r := primaryReport(state.Group(group), reports); r.Live {
			return namespaceUseIn(r, n.Id)
		}
		return nil
	})
}

// sumShards is LiveShardUses, given the namespace's usage on each group's primary. Only the metadata decides which shards count
// and where, so a copy that a node still or already reports around a move or split is not counted twice.
func sumShards(n *atollpb.Namespace, useOn func(group uint32) *atollpb.NamespaceUse) (parts []*atollpb.ShardUse, total *atollpb.ShardUse) {
	uses, total := map[uint32]*atollpb.NamespaceUse{}, &atollpb.ShardUse{}
	for _, s := range placement.ActiveShards(n) {
		if uses[s.Owner()] == nil {
			uses[s.Owner()] = useOn(s.Owner())
		}
		part := ShardUseIn(uses[s.Owner()], s)
		parts, total.Keys, total.Bytes = append(parts, part), total.Keys+part.GetKeys(), total.Bytes+part.GetBytes()
	}
	if slices.Contains(parts, nil) {
		return parts, nil
	}
	return parts, total
}

// ShardedNamespaceIDs returns the ids of the active namespaces that have several shards.
func ShardedNamespaceIDs(state *raftfsm.State) (ids []uint64) {
	for n := range state.ShardedNamespaces() {
		ids = append(ids, n.Id)
	}
	return ids
}

// shardedTotals yields each sharded namespace with the total of LiveShardUses, if this node is the leader.
func (c *Controller) shardedTotals(yield func(*atollpb.Namespace, *atollpb.ShardUse) bool) {
	if _, ok := c.leaderTerm(); !ok {
		return
	}
	state := c.node.State()
	reports := c.localReports(&atollpb.ReportsRequest{NamespaceIds: ShardedNamespaceIDs(state)})
	for n := range state.ShardedNamespaces() {
		if _, total := LiveShardUses(state, reports, n); !yield(n, total) {
			return
		}
	}
}

// logSoftLimits logs the sharded namespaces that exceed a soft limit on their size, as a data node does for the others.
func (c *Controller) logSoftLimits() {
	for n, total := range c.shardedTotals {
		for _, limit := range pressure.OverSoft(n, total.GetKeys(), total.GetBytes()) {
			c.log.Warn("a namespace exceeds a soft limit", "namespace", n.Name, "namespace_id", n.Id, "limit", limit, "keys", total.Keys, "bytes", total.Bytes)
		}
	}
}

// ShardBytes returns the size in ShardUse, or 0.
func ShardBytes(state *raftfsm.State, reports []Report, s raftfsm.Shard) uint64 {
	return ShardUse(state, reports, s).GetBytes()
}

// namespaceIDs returns the ids of the shards' namespaces, each once.
func namespaceIDs(shards []raftfsm.Shard) (ids []uint64) {
	for _, s := range shards {
		ids = append(ids, s.Namespace)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
