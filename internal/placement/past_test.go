package placement_test

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The leader's clock has stepped back between the splits of the root and of shard 2. Shard 3 is being split.
func TestShardsAt(t *testing.T) {
	retired := func(ms int64) *atollpb.Placement { return &atollpb.Placement{State: placement.Retired, RetiredMs: ms} }
	n := &atollpb.Namespace{Id: 1, Placement: retired(20), Shards: []*atollpb.Shard{
		{Id: 2, Parent: 1, Placement: retired(10)},
		{Id: 3, Parent: 1, FirstSlot: 8192},
		{Id: 4, Parent: 2},
		{Id: 5, Parent: 2, FirstSlot: 4096},
		{Id: 6, Parent: 3, FirstSlot: 8192, Placement: &atollpb.Placement{State: placement.Pending}},
	}}
	for at, want := range map[int64][]placement.ShardID{5: {1}, 15: {1}, 20: {4, 5, 3}, 0: {4, 5, 3}} {
		var got []placement.ShardID
		for _, s := range placement.ShardsAt(n, at) {
			got = append(got, s.ID)
		}
		if !slices.Equal(got, want) {
			t.Errorf("at %d the shards are %v, want %v", at, got, want)
		}
	}
}
