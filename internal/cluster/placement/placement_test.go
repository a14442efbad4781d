package placement

import (
	"errors"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestCheck(t *testing.T) {
	moving := &atollpb.Placement{Move: &atollpb.Move{Id: 10, Target: 2}}
	moved := &atollpb.Placement{Owner: 2, PlacedBy: 10}
	sealed := Copy{SealedBy: 10, History: "h"}
	for _, c := range []struct {
		name      string
		group     uint32
		revision  uint64
		placement *atollpb.Placement
		rows      Copy
		want      error
	}{
		{"never moved", 1, 5, nil, Copy{}, nil},
		{"created in group 2", 2, 5, &atollpb.Placement{Owner: 2}, Copy{}, nil},
		{"not the owner", 2, 5, nil, Copy{}, ErrOtherGroup},
		{"source during the copy", 1, 10, moving, Copy{}, nil},
		{"source after the seal", 1, 10, moving, sealed, ErrSealed},
		{"seal newer than the view", 1, 9, nil, sealed, ErrSealed},
		{"seal of an aborted move, not yet cleared", 1, 11, nil, sealed, ErrSealed},
		{"seal of another lineage", 1, 11, nil, Copy{SealedBy: 10, History: "old"}, ErrSealed},
		{"target before the switch", 2, 10, moving, Copy{Move: 10, History: "h"}, ErrOtherGroup},
		{"target after the switch", 2, 11, moved, Copy{Move: 10, History: "h"}, nil},
		{"replica without any rows", 2, 11, moved, Copy{}, ErrNotArrived},
		{"replica with some rows", 2, 11, moved, Copy{Phase: Incoming, Move: 10, History: "h"}, ErrNotArrived},
		{"dropped copy", 1, 11, nil, Copy{Phase: Dropped}, ErrNotArrived},
	} {
		got := Check(Admission{Group: c.group, Revision: c.revision, History: "h", Placement: c.placement}, c.rows)
		if !errors.Is(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
