package balance

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const gib = 1 << 30

// disks returns groups 1, 2 and so on, with empty disks of these sizes in GiB.
func disks(sizes ...uint64) (groups []Group) {
	for i, size := range sizes {
		groups = append(groups, Group{ID: uint32(i + 1), FreeBytes: size * gib, CapacityBytes: size * gib, Accepts: func(uint32) bool { return true }})
	}
	return groups
}

// inFirst returns namespaces 1, 2 and so on in group 1, with these sizes in GiB.
func inFirst(sizes ...uint64) (list []Shard) {
	for i, size := range sizes {
		list = append(list, Shard{ID: uint64(i + 1), Group: 1, Bytes: size * gib})
	}
	return list
}

// only allows the namespaces to move to a single group.
func only(id uint32, list []Shard) []Shard {
	for i := range list {
		list[i].Allows = func(group uint32) bool { return group == id }
	}
	return list
}

func text(plan []Move) string {
	var parts []string
	for _, m := range plan {
		parts = append(parts, fmt.Sprintf("%d>%d", m.ID, m.To))
	}
	return strings.Join(parts, " ")
}

func TestBalance(t *testing.T) {
	refusing := disks(100, 100)
	refusing[1].Accepts = func(uint32) bool { return false }
	full := disks(100, 100)
	full[1].FreeBytes = 3 * gib
	for _, tt := range []struct {
		name       string
		groups     []Group
		namespaces []Shard
		want       string
	}{
		{"the fewest moves", disks(100, 100), inFirst(1, 1, 4, 2), "3>2"},
		{"shares follow the disks", disks(100, 300), inFirst(1, 1, 1, 1), "1>2 2>2 3>2"},
		{"one namespace can't be split", disks(100, 100), inFirst(9), ""},
		{"a nearly empty cluster", disks(100, 100), []Shard{{ID: 1, Group: 1, Bytes: 1000, Load: 5}, {ID: 2, Group: 1, Bytes: 1000, Load: 5}}, ""},
		{"by load", disks(100, 100), []Shard{{ID: 1, Group: 1, Load: 900}, {ID: 2, Group: 1, Load: 800}, {ID: 3, Group: 2, Load: 100}}, "2>2"},
		{"pinned", disks(100, 100), []Shard{{ID: 1, Group: 1, Bytes: gib, Pinned: true}, {ID: 2, Group: 1, Bytes: gib}}, "2>2"},
		{"a selector", disks(100, 100, 100, 100, 100, 100), only(6, inFirst(1, 1)), "1>6"},
		{"by execution time", disks(100, 100), []Shard{{ID: 1, Group: 1, ExecutionNs: 4e8}, {ID: 2, Group: 1, ExecutionNs: 4e8}}, "1>2"},
		{"shards stay apart", disks(100, 100), append(sharded(2, 1, 2), inFirst(1, 1, 1, 1)...), "1>2 2>2"},
		{"shards stay evenly spread", disks(100, 101), append(sharded(2, 1, 1, 2, 2), inFirst(1, 1, 1, 1)...), "1>2 2>2"},
		{"larger disks take more shards", disks(100, 300), sharded(1, 1, 1, 2, 2), "101>2"},
		{"an earlier move needs the room", full, append(inFirst(1, 1, 1, 1), Shard{Group: 2, Bytes: gib, Arriving: true, Pinned: true}), ""},
		{"the target refuses", refusing, inFirst(1, 1), ""},
		{"the target has little room", full, inFirst(2, 2, 1, 1), "3>2"},
	} {
		if got := text(Balance(tt.groups, tt.namespaces, 10)); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestDrain(t *testing.T) {
	for _, tt := range []struct {
		name       string
		targets    []Group
		namespaces []Shard
		movesMax   int
		want       string
	}{
		{"largest first", disks(1, 100, 100)[1:], inFirst(1, 3, 2), 9, "2>2 3>3 1>3"},
		{"empty namespaces are spread", disks(1, 100, 100)[1:], inFirst(0, 0), 9, "1>2 2>3"},
		{"what doesn't fit stays", disks(1, 10)[1:], inFirst(6, 4, 2, 1), 9, "1>0 2>2 3>0 4>2"},
		{"a selector", disks(1, 100, 100)[1:], only(3, inFirst(1, 1)), 9, "1>3 2>3"},
		{"a selector that no target matches", disks(1, 100)[1:], only(3, inFirst(1)), 9, "1>0"},
		{"no target", nil, inFirst(1), 9, "1>0"},
		{"the maximum", disks(1, 100)[1:], inFirst(2, 1), 1, "1>2 2>0"},
	} {
		if got := text(Drain(1, tt.targets, tt.namespaces, tt.movesMax)); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// Each plan moves a namespace at most once and never raises the highest utilization, and repeated plans come to rest.
func TestBalanceSettles(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		groups := disks(rapid.SliceOfN(rapid.Uint64Range(100, 1000), 2, 6).Draw(t, "disks")...)
		namespaces := inFirst(rapid.SliceOfN(rapid.Uint64Range(0, 20), 0, 30).Draw(t, "sizes")...)
		for i := range namespaces {
			namespaces[i].Group = rapid.Uint32Range(1, uint32(len(groups))).Draw(t, "group")
			namespaces[i].Load = rapid.Uint64Range(0, 5000).Draw(t, "load")
		}
		highest := func() (most float64) {
			for _, g := range model(groups, namespaces, 0) {
				most = max(most, g.currentUtilization())
			}
			return most
		}
		for range 30 {
			before, plan := highest(), Balance(groups, namespaces, 1000)
			if len(plan) == 0 {
				return
			}
			for i, m := range plan {
				if slices.ContainsFunc(plan[:i], func(earlier Move) bool { return earlier.ID == m.ID }) {
					t.Fatalf("namespace %d moves twice: %s", m.ID, text(plan))
				}
				namespaces[m.ID-1].Group = m.To
			}
			if after := highest(); after > before {
				t.Fatalf("%s raises the utilization from %f to %f", text(plan), before, after)
			}
		}
		t.Fatal("the plans don't end")
	})
}

// BenchmarkBalance plans for 100,000 namespaces in 90 groups, beside 10 new groups.
func BenchmarkBalance(b *testing.B) {
	groups := disks(slices.Repeat([]uint64{4000}, 100)...)
	var namespaces []Shard
	for i := range uint64(100_000) {
		namespaces = append(namespaces, Shard{ID: i, Group: uint32(i%90 + 1), Bytes: i % 997 << 20, Load: i % 89})
	}
	for b.Loop() {
		Balance(groups, namespaces, 1024)
	}
}
