package control

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/atolldb/atoll/internal/placement"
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
	for _, use := range primaryReport(state.Group(s.Owner()), reports).GetNamespaceUses() {
		if use.NamespaceId == s.Namespace {
			return shardUseIn(use, s.Shard)
		}
	}
	return nil
}

// shardUseIn returns a shard's part of a namespace's usage on one node, or nil. use may be nil.
func shardUseIn(use *atollpb.NamespaceUse, s placement.Shard) *atollpb.ShardUse {
	if use != nil && s.IsRoot() {
		return &atollpb.ShardUse{Keys: use.Keys, Bytes: use.Bytes, CommandsPerSecond: use.CommandsPerSecond, ExecutionNsPerSecond: use.ExecutionNsPerSecond}
	}
	for _, part := range use.GetShards() {
		if part.ShardId == uint64(s.ID) {
			return part
		}
	}
	return nil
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
