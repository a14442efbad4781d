package admin

import (
	"cmp"
	"context"
	"sync"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// ShardInput names a shard.
type ShardInput struct {
	NamespaceInput
	Shard uint64 `query:"shard" doc:"the id of a shard; required if the namespace has several"`
}

// find returns the shard, which is active.
func (in *ShardInput) find(ctx context.Context) (raftfsm.Shard, error) {
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return raftfsm.Shard{}, err
	}
	s, ok := placement.FindShard(n, placement.ShardID(cmp.Or(in.Shard, n.Id)))
	switch {
	case ok && s.IsActive():
		return raftfsm.Shard{Shard: s, Tenant: n}, nil
	case in.Shard == 0:
		return raftfsm.Shard{}, newProblem(adminapi.CodePrecondition, "namespace %q has %d shards: name one of them with shard (--shard); atoll ns show lists their ids", n.Name, len(placement.ActiveShards(n)))
	}
	return raftfsm.Shard{}, newProblem(adminapi.CodeNotFound, "namespace %q has no shard with the id %d: atoll ns show lists its shards", n.Name, in.Shard)
}

// placeNamespace chooses the group, or the shards and their groups, of a new namespace. See newShards for the context.
func (a *api) placeNamespace(ctx context.Context, c *raftfsm.CreateNamespace, in *createNamespaceInput) (context.Context, error) {
	choice := control.GroupChoice{Name: c.Name, Selector: c.GroupSelector, Requested: in.Body.Group, Count: max(int(in.Body.Shards), 1)}
	groups, err := control.ChooseGroups(ctx, callerOf(ctx).state, a.Control.Reports, choice)
	if err != nil {
		return ctx, a.toProblem(err)
	}
	if c.Group = groups[0]; len(groups) > 1 {
		ctx, c.Shards, err = a.newShards(ctx, groups, in.TrialParams)
	}
	return ctx, err
}

// newShards reserves an id for a new shard in each of the groups. A dry run reserves them in a copy of the state, which the
// returned context carries.
func (a *api) newShards(ctx context.Context, groups []uint32, t TrialParams) (context.Context, []raftfsm.NewShard, error) {
	var mu sync.Mutex
	caller := callerOf(ctx)
	ids, err := control.ReserveShardIDs(ctx, len(groups), func(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
		if !t.DryRun {
			return a.Consensus.Propose(ctx, c, a.proposeOptions(ctx, ChangeParams{}))
		}
		mu.Lock()
		defer mu.Unlock()
		result, next, refusal := caller.state.DryRun(c, 0)
		caller.state = cmp.Or(next, caller.state)
		return result, raftfsm.Outcome{Refusal: refusal}.Err()
	})
	if err != nil {
		return ctx, nil, a.explainUpgradePending(ctx, a.writeErrorToProblem(err))
	}
	shards := make([]raftfsm.NewShard, len(ids))
	for i, id := range ids {
		shards[i] = raftfsm.NewShard{ID: id, Group: groups[i]}
	}
	return context.WithValue(ctx, callerKey{}, caller), shards, nil
}

// shardsJSON describes the active shards of a sharded namespace. It returns nil for other namespaces.
func shardsJSON(n *atollpb.Namespace) (out []adminapi.Shard) {
	if !placement.Sharded(n) {
		return nil
	}
	for _, s := range raftfsm.ActiveShards(n) {
		out = append(out, adminapi.Shard{ID: uint64(s.ID), FirstSlot: s.Slots.First, LastSlot: s.Slots.Last, Group: s.Owner(), Move: moveJSON(s, nil)})
	}
	return out
}
