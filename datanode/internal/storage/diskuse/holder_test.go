package diskuse

import (
	"slices"
	"testing"
)

func TestLargestHolders(t *testing.T) {
	inStore := []Holder{{HolderKeys, 1, 10}, {HolderSaves, 0, 500}, {HolderKeys, 2, 600}, {HolderUndoData, 1, 5}}
	got := LargestHolders(inStore, Bytes{Data: 700, Log: 20, LostWrites: 100, Saves: 200})
	if want := []Holder{{HolderSaves, 0, 800}, {HolderKeys, 2, 600}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Right after a large tenant's data was deleted, a small one must not be named as the largest holder.
func TestGarbageIsNamed(t *testing.T) {
	got := LargestHolders([]Holder{{HolderKeys, 1, 10}}, Bytes{Data: 1000, Log: 20})
	if want := []Holder{{HolderGarbage, 0, 990}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
