package placement

import (
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// opened returns a record with an open move from the owner of p. The move's id is revision+1, and both epochs are 1.
func opened(t *testing.T, p *atollpb.Placement, target uint32, revision uint64) *atollpb.Placement {
	t.Helper()
	p, err := Request(p, &atollpb.MoveRequest{Target: target}, Moment{Revision: revision})
	if err != nil {
		t.Fatal(err)
	}
	if p, err = Open(p, 1, 1, Moment{Revision: revision + 1}); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestSwitchExcludesAbort(t *testing.T) {
	open, target, at := opened(t, nil, 2, 9), Caller{2, 1}, Moment{11, 500}
	for _, by := range []Caller{{1, 1}, {2, 2}} {
		if _, err := Switch(open, 10, by, 0, at); err == nil {
			t.Errorf("%+v has switched the move", by)
		}
	}
	done, err := Switch(open, 10, target, 900, at)
	if err != nil || done.Owner != 2 || done.PlacedBy != 10 || Moving(done) || StaleIn(done, 1).GetDropAtMs() != 900 || done.Past[0].UntilMs != 500 {
		t.Fatalf("switched: %v, %v", done, err)
	}
	if again, err := Switch(done, 10, target, 0, at); again != done || err != nil {
		t.Errorf("switched again: %v, %v", again, err)
	}
	if _, err := Abort(done, 10, "late", at); err == nil {
		t.Error("aborted after the switch")
	}
	aborted, err := Abort(open, 10, "why", at)
	if err != nil || Owner(aborted) != 1 || aborted.Request.State != Queued || StaleIn(aborted, 2).GetMove() != 10 {
		t.Fatalf("aborted: %v, %v", aborted, err)
	}
	if _, err := Switch(aborted, 10, target, 0, at); err == nil {
		t.Error("switched after the abort")
	}
	if open.Move == nil || len(open.Stale) > 0 {
		t.Errorf("the argument was changed: %v", open)
	}
}

func TestAttemptsAndPastOwnersAreBounded(t *testing.T) {
	p := opened(t, nil, 2, 1)
	for revision := uint64(3); Moving(p) && revision < 100; revision += 2 {
		if p = NewEpoch(p, 2, Moment{Revision: revision}); Moving(p) {
			p, _ = Open(p, 1, 1, Moment{Revision: revision + 1})
		}
	}
	if p.Request.State != Failed || p.Request.Attempts != AttemptsMax {
		t.Errorf("after many new epochs: %v", p)
	}
	for i := range uint64(PastMax + 3) {
		target := 3 - Owner(p)
		p = opened(t, p, target, 100+3*i)
		p, _ = Switch(p, p.Move.Id, Caller{target, 1}, 0, Moment{})
	}
	if len(p.Past) != PastMax || len(p.Stale) != 1 {
		t.Errorf("after many moves: %v", p)
	}
}

func TestLateReportOfADropKeepsANewerListing(t *testing.T) {
	p, _ := Abort(opened(t, nil, 2, 9), 10, "", Moment{})
	first := StaleIn(p, 2)
	p, _ = Open(p, 1, 1, Moment{Revision: 12})
	if Covers(first, "h", Copy{Phase: Incoming, Move: 12, History: "h"}) {
		t.Errorf("the rows of move 12 may be dropped: %v", p)
	}
	p, _ = Abort(p, 12, "", Moment{})
	if StaleIn(Unlist(p, 2, 10), 2) == nil || StaleIn(Unlist(p, 2, 12), 2) != nil {
		t.Errorf("the wrong report removes the listing of %v", p)
	}
}

func TestCheckGroups(t *testing.T) {
	group := func(inSync int, minInSync uint32) *atollpb.Group {
		return &atollpb.Group{Record: &atollpb.GroupRecord{InSync: make([]*atollpb.Member, inSync), MinInsync: minInSync}}
	}
	draining := group(3, 2)
	draining.Draining = true
	for name, c := range map[string]struct {
		target               *atollpb.Group
		force, ok, temporary bool
	}{
		"as strong":     {target: group(2, 1), ok: true},
		"weaker":        {target: group(1, 1), temporary: true},
		"weaker forced": {target: group(1, 1), force: true, ok: true},
		"no record":     {target: &atollpb.Group{}, force: true, temporary: true},
		"draining":      {target: draining, force: true},
	} {
		if err := CheckGroups(group(3, 2), c.target, c.force); (err == nil) != c.ok || errors.Is(err, ErrNotReady) != c.temporary {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := CheckGroups(group(3, 2), group(1, 1), false); err == nil || !strings.Contains(err.Error(), "--force") {
		t.Errorf("the refusal of a weaker target names no flag: %v", err)
	}
}

// The copy that a move left behind may be the only one, so an aborted move back must not shorten its grace period.
func TestAbortKeepsTheGraceOfAnUntouchedCopy(t *testing.T) {
	p, _ := Switch(opened(t, nil, 2, 9), 10, Caller{2, 1}, 900, Moment{})
	p = opened(t, p, 1, 19)
	old := Copy{SealedBy: 10, History: "h"}
	due := func(c Copy, nowMs int64) bool {
		_, s := Drop(Admission{Group: 1, Revision: 30, History: "h", Placement: p}, c, nowMs, false)
		return s != nil
	}
	if due(old, 900) {
		t.Error("the target of an open move drops its copy")
	}
	if done, _ := Switch(p, 20, Caller{1, 1}, 0, Moment{}); StaleIn(done, 1) != nil {
		t.Errorf("the owner's copy is listed: %v", done)
	}
	p, _ = Abort(p, 20, "", Moment{TimeMs: 100})
	if due(old, 899) || !due(old, 900) || LeftBehind(p, "h")[1] != old {
		t.Errorf("the old copy has lost its grace period: %v", p)
	}
	if !due(Copy{Phase: Incoming, Move: 20, History: "h"}, 100) || !due(Copy{Move: 20, History: "h"}, 100) {
		t.Error("the rows of the aborted attempt are kept")
	}
}
