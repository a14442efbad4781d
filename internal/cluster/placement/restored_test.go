package placement

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// A namespace was created in group 1, and moved to group 2 by move 10 and to group 3 by move 20.
func TestNewestRestored(t *testing.T) {
	r := AfterRestore(&atollpb.Placement{
		Owner: 3, PlacedBy: 20, Past: []*atollpb.PastOwner{{Group: 1}, {Group: 2, PlacedBy: 10}}, Move: &atollpb.Move{Id: 30, Target: 4},
	})
	if fmt.Sprint(r.Groups) != "[1 2 3 4]" {
		t.Errorf("the groups are %v", r.Groups)
	}
	has := func(move, sealedBy uint64) Copy { return Copy{Move: move, SealedBy: sealedBy, History: "old"} }
	for _, tt := range []struct {
		name   string
		copies map[uint32]Copy
		want   uint32
	}{
		{"no complete copy", map[uint32]Copy{1: {}, 2: {Phase: Dropped, Move: 20}, 3: {Phase: Incoming, Move: 20}}, 0},
		{"only the first owner", map[uint32]Copy{1: has(0, 0), 3: {}}, 1},
		{"two unsealed owners", map[uint32]Copy{1: has(0, 0), 2: has(10, 0)}, 2},
		{"a sealed source and its arrived target", map[uint32]Copy{3: has(20, 30), 4: has(30, 0)}, 3},
		{"an attempt after the source's seal", map[uint32]Copy{3: has(20, 25), 4: has(30, 0)}, 4},
		{"an aborted attempt that the source may have outlived", map[uint32]Copy{2: has(10, 0), 4: has(15, 0)}, 0},
		{"an aborted attempt before the source's seal", map[uint32]Copy{2: has(10, 20), 4: has(15, 0)}, 2},
		{"an aborted attempt of a later owner", map[uint32]Copy{1: has(0, 0), 4: has(15, 0)}, 4},
		{"only an aborted attempt", map[uint32]Copy{4: has(5, 0)}, 4},
	} {
		if got := NewestRestored(r, tt.copies); got != tt.want {
			t.Errorf("%s: group %d, want %d", tt.name, got, tt.want)
		}
	}
	if AfterRestore(nil) != nil || AfterRestore(&atollpb.Placement{Owner: 2}) != nil {
		t.Error("a namespace that has never moved has past owners")
	}
}
