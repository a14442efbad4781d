package docset

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// TestOperations combines dense and sparse sets of very different sizes.
func TestOperations(t *testing.T) {
	r, m := rand.New(rand.NewPCG(seedtest.Seed(t), 0)), new(search.Meter)
	check := func(name string, got, want []uint64) {
		if want = slices.Compact(slices.Sorted(slices.Values(want))); !slices.Equal(got, want) {
			t.Fatalf("%s: got %v, want %v", name, got, want)
		}
	}
	for range 300 {
		sets, spacing := make([][]uint64, 3), uint64(1)<<(r.IntN(2)*40)
		for i := range sets {
			list := make([]uint64, r.IntN(1<<r.IntN(14)))
			for j := range list {
				list[j] = r.Uint64N(5000) * spacing
			}
			sets[i] = Of(m, slices.Clone(list))
			check("Of", sets[i], list)
		}
		a, b, byPresence := sets[0], sets[r.IntN(3)], map[bool][]uint64{}
		for _, doc := range a {
			_, found := slices.BinarySearch(b, doc)
			byPresence[found] = append(byPresence[found], doc)
		}
		check("Intersect", Intersect(m, a, b), byPresence[true])
		check("Subtract", Subtract(m, a, b), byPresence[false])
		check("Union", Union(m, sets...), slices.Concat(sets...))
	}
}
