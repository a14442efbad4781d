package commandtest

import (
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// FirstShardID is the id of the first shard in a ShardedView. The others follow it.
const FirstShardID = 30

// ShardedView is like FullView, but namespace a was created with one shard in each of the given groups, and there is a group 2 whose
// primary is node-2. It also returns the record of that namespace.
func ShardedView(revision uint64, groups ...uint32) (*atollpb.ViewFrame, *atollpb.Namespace) {
	f := FullView(revision)
	f.Nodes = append(f.Nodes, &atollpb.Node{Id: "node-2", RespAddr: "127.0.0.2:6379"})
	f.Groups = append(f.Groups, &atollpb.Group{Id: 2, Primary: "node-2", Epoch: 1})
	a := f.Namespaces[1]
	a.Placement = &atollpb.Placement{State: placement.Unused}
	for i, slots := range hashslot.All().Divide(len(groups)) {
		a.Shards = append(a.Shards, &atollpb.Shard{
			Id: FirstShardID + uint64(i), FirstSlot: uint32(slots.First), LastSlot: uint32(slots.Last), Placement: &atollpb.Placement{Owner: groups[i]},
		})
	}
	return f, a
}

// InstallShards installs a ShardedView. If change is not nil, it may first change the namespace's record.
func (b *Bench) InstallShards(tb testing.TB, change func(*atollpb.Namespace), groups ...uint32) {
	tb.Helper()
	f, a := ShardedView(b.Node.Views.Revision()+1, groups...)
	if change != nil {
		change(a)
	}
	b.Executor.HandleNamespaceMoves(b.InstallView(tb, f), nil, true)
}
