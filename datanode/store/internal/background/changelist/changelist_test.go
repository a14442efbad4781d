package changelist

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestEachReaderSeesEachChangeOnce(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var list List[int]
	entries := make([]Entry[int], 20)
	for i := range entries {
		entries[i].Item = i
	}
	unseen := []map[int]bool{{}, {}, {}}
	cursors := make([]Cursor, len(unseen))
	for range 10_000 {
		i := random.IntN(len(entries))
		switch random.IntN(6) {
		case 0:
			list.Remove(&entries[i])
			for _, items := range unseen {
				delete(items, i)
			}
		case 1:
			reader := random.IntN(len(cursors))
			got := list.Since(&cursors[reader])
			slices.Sort(got)
			if want := slices.Sorted(maps.Keys(unseen[reader])); !slices.Equal(got, want) {
				t.Fatalf("reader %d: got %v, want %v", reader, got, want)
			}
			clear(unseen[reader])
		default:
			list.Mark(&entries[i])
			for _, items := range unseen {
				items[i] = true
			}
		}
	}
}
