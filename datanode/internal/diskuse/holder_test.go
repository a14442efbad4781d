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
