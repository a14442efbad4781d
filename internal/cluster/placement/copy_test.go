package placement

import (
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestBegin(t *testing.T) {
	a := Admission{Group: 2, Revision: 10, History: "h", Placement: &atollpb.Placement{Move: &atollpb.Move{Id: 10, Target: 2, TargetEpoch: 3}}}
	for _, c := range []struct {
		name        string
		epoch, move uint64
		rows        Copy
		ok          bool
	}{
		{"no copy", 3, 10, Copy{}, true},
		{"stale copy", 3, 10, Copy{SealedBy: 5, History: "h"}, true},
		{"dropped in another lineage", 3, 10, Copy{Phase: Dropped, Move: 50, History: "old"}, true},
		{"complete in another lineage", 3, 10, Copy{Move: 5, History: "old"}, false},
		{"already arrived", 3, 10, Copy{Move: 10, History: "h"}, false},
		{"already aborted and dropped", 3, 10, Copy{Phase: Dropped, Move: 10, History: "h"}, false},
		{"another epoch", 4, 10, Copy{}, false},
		{"another move", 3, 9, Copy{}, false},
	} {
		if _, err := Begin(a, c.epoch, c.move, c.rows); (err == nil) != c.ok {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestDrop(t *testing.T) {
	a := Admission{Group: 1, Revision: 11, History: "h", Placement: &atollpb.Placement{
		Owner: 2, PlacedBy: 10, Stale: []*atollpb.StaleCopy{{Group: 1, Move: 10, DropAtMs: 100}},
	}}
	sealed := Copy{SealedBy: 10, History: "h"}
	for _, c := range []struct {
		name              string
		rows              Copy
		nowMs             int64
		low, due, dropped bool
	}{
		{"during the grace period", sealed, 99, false, false, false},
		{"after it", sealed, 100, false, true, true},
		{"rows of the aborted attempt", Copy{Phase: Incoming, Move: 10, History: "h"}, 99, false, true, true},
		{"low disk", sealed, 99, true, true, true},
		{"written by a later move", Copy{Move: 12, History: "h"}, 100, false, true, false},
		{"another lineage", Copy{SealedBy: 10, History: "old"}, 100, true, true, false},
	} {
		next, due := Drop(a, c.rows, c.nowMs, c.low)
		if (due != nil) != c.due || (next != c.rows) != c.dropped {
			t.Errorf("%s: %+v, listing %v", c.name, next, due)
		}
	}
}

func TestUnseal(t *testing.T) {
	sealed := Copy{SealedBy: 10, History: "h"}
	for name, c := range map[string]struct {
		view Admission
		ok   bool
	}{
		"aborted":             {Admission{Group: 1, Revision: 11, History: "h", Placement: nil}, true},
		"open":                {Admission{Group: 1, Revision: 11, History: "h", Placement: &atollpb.Placement{Move: &atollpb.Move{Id: 10}}}, false},
		"switched":            {Admission{Group: 1, Revision: 11, History: "h", Placement: &atollpb.Placement{Owner: 2, PlacedBy: 10}}, false},
		"newer than the view": {Admission{Group: 1, Revision: 9, History: "h", Placement: nil}, false},
		"another lineage":     {Admission{Group: 1, Revision: 11, History: "restored", Placement: nil}, false},
	} {
		if next, ok := Unseal(c.view, sealed); ok != c.ok || (next.SealedBy == 0) != ok {
			t.Errorf("%s: %+v, %v", name, next, ok)
		}
	}
}
