package control

import (
	"context"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/tenancy/nameindex"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Deprecated: Use NameIndex.
func (c *Controller) Names() *nameindex.Index { return c.NameIndex() }

// Deprecated: Use UsageHistory.
func (c *Controller) History(ctx context.Context, namespaceID uint64) ([]*atollpb.UsagePoint, error) {
	return c.UsageHistory(ctx, namespaceID)
}

// Deprecated: Use NamespacesByPressure.
func (c *Controller) ByPressure(ctx context.Context, search string, labels []raftfsm.SetLabel, limit int) ([]uint64, error) {
	return c.NamespacesByPressure(ctx, search, labels, limit)
}

// Deprecated: Use NamespacesAtLimit.
func (c *Controller) AtLimit(ctx context.Context, state *raftfsm.State) (ids []uint64, err error) {
	return c.NamespacesAtLimit(ctx, state)
}

// Deprecated: Use HandleSwitchover.
func (c *Controller) HandleHandOver(ctx context.Context, r *atollpb.HandOverRequest, o consensus.ProposeOptions) (*atollpb.HandOverResponse, error) {
	return c.HandleSwitchover(ctx, r, o)
}

// Deprecated: Use CopiesOfShard.
func CopiesOf(state *raftfsm.State, reports []Report, n *atollpb.Namespace) Copies {
	return CopiesOfShard(state, reports, raftfsm.RootShard(n))
}

// Deprecated: Use PlanShardAssignment.
func PlanAssignment(state *raftfsm.State, n *atollpb.Namespace, c Copies, to uint32, beginEmpty, force bool) (*raftfsm.AssignNamespace, error) {
	return PlanShardAssignment(state, raftfsm.RootShard(n), c, to, beginEmpty, force)
}

// Deprecated: Use CheckShardMove.
func CheckMove(state *raftfsm.State, reports []Report, n *atollpb.Namespace, r *atollpb.MoveRequest, arriving []uint64) error {
	var shards []raftfsm.Shard
	for _, id := range arriving {
		shards = append(shards, raftfsm.RootShard(state.Namespace(id)))
	}
	return CheckShardMove(state, reports, raftfsm.RootShard(n), r, shards)
}

// Deprecated: Use ShardBytes.
func NamespaceBytes(state *raftfsm.State, reports []Report, n *atollpb.Namespace) uint64 {
	return ShardBytes(state, reports, raftfsm.RootShard(n))
}
