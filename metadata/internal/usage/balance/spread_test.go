package balance

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// sharded returns the shards 101, 102 and so on of namespace 100, in the given groups.
func sharded(gibEach uint64, groups ...uint32) (list []Shard) {
	for i, g := range groups {
		list = append(list, Shard{ID: uint64(101 + i), Namespace: 100, Siblings: len(groups) - 1, Group: g, Bytes: gibEach * gib})
	}
	return list
}

// drawCluster returns groups, and shards whose ids are their indexes.
func drawCluster(t *rapid.T) (groups []Group, shards []Shard) {
	groups = disks(rapid.SliceOfN(rapid.SampledFrom([]uint64{4000, 4001, 12000}), 2, 6).Draw(t, "disks")...)
	for namespace, count := range rapid.SliceOfN(rapid.IntRange(1, 6), 1, 12).Draw(t, "shards") {
		for range count {
			shards = append(shards, Shard{
				ID: uint64(len(shards)), Namespace: uint64(namespace), Siblings: count - 1,
				Group:       rapid.Uint32Range(1, uint32(len(groups))).Draw(t, "group"),
				Bytes:       rapid.Uint64Range(0, 20).Draw(t, "GiB") * gib,
				Load:        rapid.Uint64Range(0, 5000).Draw(t, "load"),
				ExecutionNs: rapid.Uint64Range(0, 500).Draw(t, "ms") * 1e6,
			})
		}
	}
	return groups, shards
}

func groupsUsed(shards []Shard, namespace uint64) int {
	used := map[uint32]bool{}
	for _, s := range shards {
		if s.Namespace == namespace {
			used[s.Group] = true
		}
	}
	return len(used)
}

// Plans of a few moves each obey the pins and never gather a namespace. They come to rest although the pins expire.
func TestHourlyPlans(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		groups, shards := drawCluster(t)
		movesMax := rapid.IntRange(1, 8).Draw(t, "moves")
		pinnedUntil := make([]int, len(shards))
		for hour := 0; hour <= slices.Max(pinnedUntil); hour++ {
			for i := range shards {
				shards[i].Pinned = hour < pinnedUntil[i]
			}
			plan := Balance(groups, shards, movesMax)
			if len(plan) > movesMax || hour > 30*24 {
				t.Fatalf("hour %d has the plan %s", hour, text(plan))
			}
			for _, m := range plan {
				before := groupsUsed(shards, m.Namespace)
				shards[m.ID].Group = m.To
				if groupsUsed(shards, m.Namespace) < before || hour < pinnedUntil[m.ID] {
					t.Fatalf("in hour %d, %s gathers shard %d, or moves it twice in a day", hour, text(plan), m.ID)
				}
				pinnedUntil[m.ID] = hour + 24
			}
		}
	})
}

func TestDrainKeepsShardsApart(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		groups, before := drawCluster(t)
		after := slices.Clone(before)
		for _, m := range Drain(1, groups[1:], before, len(before)) {
			after[m.ID].Group = m.To
		}
		for _, s := range after {
			want := min(groupsUsed(before, s.Namespace), len(groups)-1)
			if got := groupsUsed(after, s.Namespace); got < want || s.Group <= 1 {
				t.Fatalf("shard %d is in group %d, and its namespace in %d groups, want %d", s.ID, s.Group, got, want)
			}
		}
	})
}
