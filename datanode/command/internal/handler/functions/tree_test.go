package functions

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// Every version of a tree has the same contents as a map that received the same changes.
func TestTree(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		trees, models := []*tree[int]{nil}, []map[string]*int{{}}
		for i, key := range rapid.SliceOfN(rapid.StringMatching("[a-d]{1,2}"), 0, 60).Draw(t, "keys") {
			next, model := trees[i].with(key, &i), maps.Clone(models[i])
			if model[key] = &i; rapid.IntRange(0, 2).Draw(t, "delete") == 0 {
				next = trees[i].without(key)
				delete(model, key)
			}
			trees, models = append(trees, next), append(models, model)
		}
		for i, model := range models {
			var want []*int
			for _, key := range slices.Sorted(maps.Keys(model)) {
				if want = append(want, model[key]); trees[i].get(key) != model[key] {
					t.Fatalf("version %d has another value for %q", i, key)
				}
			}
			if !slices.Equal(slices.Collect(trees[i].values()), want) || trees[i].get("x") != nil {
				t.Fatalf("version %d has other values", i)
			}
		}
	})
}
