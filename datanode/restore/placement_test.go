package restore

import (
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A restore only reads a copy that its group was serving at the requested time.
func TestSourceMustHaveBeenServed(t *testing.T) {
	// The namespace was created in group 1, went to group 2 at time 1000, and came back at time 2000.
	view := viewOf(t, &atollpb.Namespace{Id: source, Name: "shop", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Placement: &atollpb.Placement{
		Owner: 1, PlacedBy: 20, Past: []*atollpb.PastOwner{{Group: 1, UntilMs: 1000}, {Group: 2, PlacedBy: 10, UntilMs: 2000}},
	}})
	for _, c := range []struct {
		name    string
		group   uint32
		atMS    int64
		inPlace bool
		rows    placement.Copy
		refusal string
	}{
		{"before any move", 1, 500, false, placement.Copy{}, ""},
		{"between the moves", 2, 1500, false, placement.Copy{Move: 10}, ""},
		{"in place after the last move", 1, 2500, true, placement.Copy{Move: 20}, ""},
		{"in another group", 1, 1500, false, placement.Copy{}, "shop was in group 2"},
		{"in place across moves", 1, 500, true, placement.Copy{}, ""},
		{"sealed", 1, 999, false, placement.Copy{SealedBy: 10, History: "m"}, "group 1 wasn't serving namespace shop"},
		{"still arriving", 2, 1001, false, placement.Copy{Phase: placement.Incoming, Move: 10}, "no complete copy"},
		{"never arrived", 2, 1001, false, placement.Copy{}, "no complete copy"},
	} {
		rows := storetest.Open(t)
		if c.rows != (placement.Copy{}) {
			setCopy(t, rows, source, c.rows)
		}
		o := &restoreJob{group: c.group, view: view, source: source, at: time.UnixMilli(c.atMS), request: &atollpb.RestoreRequest{Source: "shop", AtMs: c.atMS}}
		if c.inPlace {
			o.target = view.Namespace(source)
		}
		err := o.checkSourceOwnership(view)
		if err == nil {
			err = o.checkSource(rows)
		}
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// The last save shows the namespace in group 2. It may have moved afterwards, and has been purged with its record.
func TestPurgedSourceThatMovedAfterTheSave(t *testing.T) {
	saved := viewOf(t, &atollpb.Namespace{Id: source, Name: "shop", Placement: &atollpb.Placement{Owner: 2, PlacedBy: 10}})
	for name, c := range map[string]struct {
		group     uint32
		named, ok bool
		rows      placement.Copy
	}{
		"arrived after the save":  {1, true, true, placement.Copy{Move: 20}},
		"left and returned":       {2, true, true, placement.Copy{Move: 30}},
		"the group isn't named":   {1, false, false, placement.Copy{Move: 20}},
		"never there":             {1, true, false, placement.Copy{}},
		"left before the save":    {1, true, false, placement.Copy{Move: 5}},
		"arrived, and left again": {1, true, false, placement.Copy{Move: 20, SealedBy: 30}},
		"still arriving":          {1, true, false, placement.Copy{Phase: placement.Incoming, Move: 20}},
	} {
		rows := storetest.Open(t)
		setCopy(t, rows, source, c.rows)
		o := &restoreJob{group: c.group, view: viewOf(t), source: source, request: &atollpb.RestoreRequest{Source: "shop", AtMs: 500, GroupNamed: c.named}}
		err := o.checkSourceOwnership(saved)
		if err == nil {
			err = o.checkSource(rows)
		}
		if (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The list of past owners no longer reaches back to the time. The namespace was created after the last save.
func TestSourceWithForgottenOwners(t *testing.T) {
	view := viewOf(t, &atollpb.Namespace{Id: source, Name: "shop", Placement: &atollpb.Placement{
		Owner: 1, PlacedBy: 40, Past: []*atollpb.PastOwner{{Group: 2, PlacedBy: 30, UntilMs: 1000}},
	}})
	for name, c := range map[string]struct {
		group       uint32
		named, keys bool
		rows        placement.Copy
		refusal     string
	}{
		"the oldest owner on record": {2, false, true, placement.Copy{Move: 30}, ""},
		"the group isn't named":      {2, false, true, placement.Copy{Move: 10}, "--group"},
		"an earlier owner":           {3, true, true, placement.Copy{Move: 20}, ""},
		"created there":              {3, true, true, placement.Copy{}, ""},
		"never there":                {3, true, false, placement.Copy{}, "no complete copy"},
		"left before":                {3, true, true, placement.Copy{Move: 10, SealedBy: 20}, "wasn't serving"},
	} {
		rows := storetest.Open(t)
		if c.keys {
			write(t, rows, source, 0, 100)
		}
		if c.rows != (placement.Copy{}) {
			setCopy(t, rows, source, c.rows)
		}
		o := &restoreJob{group: c.group, view: view, source: source, request: &atollpb.RestoreRequest{Source: "shop", AtMs: 500, GroupNamed: c.named}}
		err := o.checkSourceOwnership(viewOf(t))
		if err == nil {
			err = o.checkSource(rows)
		}
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A restore doesn't begin while its target is being moved, and changes nothing once a move has sealed the target.
func TestTargetThatMoves(t *testing.T) {
	from, to := storetest.Open(t), storetest.Open(t)
	write(t, from, source, 0, 100)
	write(t, to, target, 500, 600)
	was := read(to, target)
	o := &restoreJob{
		jobs: New(Config{}), status: new(restoreStatus), store: to, group: 1, view: viewOf(t), request: new(atollpb.RestoreRequest), source: source, target: &tenant.Namespace{ID: target, Name: "shop"},
	}
	for refusal, p := range map[string]*atollpb.Placement{
		"is in group 2":  {Owner: 2},
		"is being moved": {Request: &atollpb.MoveRequest{Target: 2, State: atollpb.MoveState_MOVE_STATE_QUEUED}},
		"doesn't serve":  {PlacedBy: 7},
	} {
		if err := o.checkTarget(&tenant.Namespace{ID: target, Placement: p}); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Errorf("%v: %v", p, err)
		}
	}
	stage, err := o.copyRows(t.Context(), from)
	if err != nil {
		t.Fatal(err)
	}
	setCopy(t, to, target, placement.Copy{SealedBy: 10, History: "m"})
	end := to.Applied().Index
	if _, err := o.copyRows(t.Context(), from); !errors.Is(err, placement.ErrSealed) {
		t.Errorf("copying rows into a sealed namespace: %v", err)
	}
	if err := o.commitStaged(stage, nil); !errors.Is(err, placement.ErrSealed) {
		t.Errorf("completing the restore of a sealed namespace: %v", err)
	}
	if to.Applied().Index != end || !maps.Equal(read(to, target), was) {
		t.Error("the sealed copy has changed")
	}
}

func setCopy(t *testing.T, s *store.Store, namespace uint64, c placement.Copy) {
	t.Helper()
	if err := s.SetCopyState(namespace, 0, placement.Copy{}, c); err != nil {
		t.Fatal(err)
	}
}
