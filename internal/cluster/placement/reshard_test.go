package placement

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestReshardReachesAnyCount(t *testing.T) {
	for _, from := range []int{1, 2, 3, 7, 16, 100, 255} {
		var active []Shard
		for _, r := range hashslot.All().Divide(from) {
			active = append(active, Shard{Slots: r})
		}
		for to := from + 1; to <= ShardsMax; to++ {
			reshard, count, next := &atollpb.Reshard{FirstSlots: FirstSlots(active, to), Groups: make([]uint32, to)}, 0, 0
			var visit func(r hashslot.Range, depth int)
			visit = func(r hashslot.Range, depth int) {
				children := NextSplit(reshard, r)
				if len(children) == 1 || len(children) > ChildrenMax || depth > 2 {
					t.Fatalf("%d to %d: %v has the children %v at depth %d", from, to, r, children, depth)
				}
				for _, c := range children {
					visit(c.Slots, depth+1)
				}
				if children != nil {
					return
				}
				// Some shard gets only to/from parts.
				if r.First != next || r.Len() < 1 || r.Len() > hashslot.Count/from/(to/from)+1 {
					t.Fatalf("%d to %d: the shard after slot %d has the slots %v", from, to, next-1, r)
				}
				count, next = count+1, r.Last+1
			}
			for _, s := range active {
				visit(s.Slots, 0)
			}
			if count != to || next != hashslot.Count {
				t.Fatalf("%d to %d: %d shards with %d slots", from, to, count, next)
			}
		}
	}
}

func TestNewestCover(t *testing.T) {
	found := func(id ShardID, first, last int, move, sealedBy uint64) Found {
		return Found{Location{id, hashslot.Range{First: first, Last: last}, 1}, Copy{Move: move, SealedBy: sealedBy, History: "h"}}
	}
	parent, left, right := found(1, 0, 7, 0, 10), found(2, 0, 3, 10, 0), found(3, 4, 7, 10, 0)
	for name, c := range map[string]struct {
		found   []Found
		want    []ShardID
		certain bool
		gaps    int
	}{
		"a split":               {[]Found{parent, right, left}, []ShardID{2, 3}, true, 0},
		"the parent is dropped": {[]Found{left, right}, []ShardID{2, 3}, true, 0},
		"an unsealed parent":    {[]Found{found(1, 0, 7, 0, 0), left, right}, []ShardID{2, 3}, false, 0},
		"one child":             {[]Found{parent, left}, []ShardID{1}, false, 0},
		"one child alone":       {[]Found{right}, []ShardID{3}, true, 1},
		"two splits":            {[]Found{parent, left, found(3, 4, 7, 10, 20), found(4, 4, 5, 20, 0), found(5, 6, 7, 20, 0)}, []ShardID{2, 4, 5}, true, 0},
		"half a second split":   {[]Found{left, found(3, 4, 7, 10, 20), found(5, 6, 7, 20, 0)}, []ShardID{2, 3}, false, 0},
	} {
		cover, certain := NewestCover(c.found)
		if !slices.EqualFunc(cover, c.want, func(l Location, id ShardID) bool { return l.Shard == id }) || certain != c.certain || len(Gaps(parent.Slots, cover)) != c.gaps {
			t.Errorf("%s: %v, certain: %v", name, cover, certain)
		}
	}
}
