package placement_test

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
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

// The shard was created in group 1. Attempt 10 moved it to group 2 at time 1000, attempt 20 back at time 2000, and attempt 30 split it at time 3000.
func TestLostTail(t *testing.T) {
	split := &atollpb.Placement{
		Owner: 1, PlacedBy: 20, State: placement.Retired, RetiredBy: 30, RetiredMs: 3000,
		Past: []*atollpb.PastOwner{{Group: 1, UntilMs: 1000}, {Group: 2, PlacedBy: 10, UntilMs: 2000}},
	}
	active := &atollpb.Placement{Owner: 1, PlacedBy: 20, Past: split.Past}
	assigned := &atollpb.Placement{Owner: 1, PlacedBy: 20, Past: split.Past, Assignment: &atollpb.Assignment{}}
	for name, c := range map[string]struct {
		record         *atollpb.Placement
		group          uint32
		rows           placement.Copy
		atMs           int64
		nextEpoch      uint64
		wantSwitchedMs int64 // 0 if nothing is lost.
	}{
		"the first move":              {split, 1, placement.Copy{}, 900, 11, 1000},
		"the second move":             {split, 2, placement.Copy{Move: 10}, 1900, 21, 2000},
		"the split":                   {split, 1, placement.Copy{Move: 20}, 2900, 31, 3000},
		"no failover":                 {split, 1, placement.Copy{}, 900, 5, 0},
		"a failover before the move":  {split, 1, placement.Copy{}, 900, 9, 0},
		"a failover before the split": {split, 1, placement.Copy{Move: 20}, 2900, 25, 0},
		"the seal was kept":           {split, 1, placement.Copy{SealedBy: 10}, 900, 11, 0},
		"after the switch":            {split, 1, placement.Copy{}, 1000, 11, 0},
		"another group":               {split, 3, placement.Copy{}, 900, 11, 0},
		"the present owner":           {active, 1, placement.Copy{Move: 20}, 2900, 31, 0},
		"an assignment":               {assigned, 2, placement.Copy{Move: 10}, 1900, 21, 0},
		"never moved":                 {nil, 1, placement.Copy{}, 900, 11, 0},
	} {
		switchedMs, lost := placement.LostTail(c.record, c.group, c.rows, c.atMs, c.nextEpoch)
		if lost != (c.wantSwitchedMs != 0) || lost && switchedMs != c.wantSwitchedMs {
			t.Errorf("%s: got %d, %v, want the switch at %d", name, switchedMs, lost, c.wantSwitchedMs)
		}
	}
}
