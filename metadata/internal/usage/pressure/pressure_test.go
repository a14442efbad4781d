package pressure

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestRanking(t *testing.T) {
	r := NewRanking()
	set := func(id uint64, live bool, clockMs int64, use *atollpb.NamespaceUse) {
		n := &atollpb.Namespace{Id: id, Limits: &atollpb.Limits{Connections: &atollpb.Limit{Hard: 10}}}
		s := &Score{Namespace: n}
		s.Add(Use{NamespaceUse: use, Live: live, PrimaryOf: 1, ClockMs: clockMs})
		r.Set(s)
	}
	everything := func(*atollpb.Namespace) bool { return true }
	check := func(wantTop, wantAtLimit []uint64) {
		t.Helper()
		top, _ := r.Top(9, 9, everything)
		if sorted := r.TopAmong(9, []uint64{1, 2, 3}); !slices.Equal(top, wantTop) || !slices.Equal(sorted, wantTop) || !slices.Equal(r.AtLimit(), wantAtLimit) {
			t.Errorf("the order is %v or %v, and %v are at a limit; want %v and %v", top, sorted, r.AtLimit(), wantTop, wantAtLimit)
		}
	}
	set(1, true, 0, &atollpb.NamespaceUse{Connections: 5})
	set(2, true, 1, &atollpb.NamespaceUse{LimitedMs: 1, Bytes: 1})
	// The diagnosis still uses the report of a node that has only just stopped being live.
	set(3, false, 0, &atollpb.NamespaceUse{Connections: 10})
	check([]uint64{2, 1}, []uint64{2, 3})
	if _, ok := r.Top(2, 1, everything); ok {
		t.Error("Top exceeds its budget")
	}
	set(2, true, 1+LimitedWindow.Milliseconds(), &atollpb.NamespaceUse{LimitedMs: 1, Bytes: 1})
	r.Remove(3)
	check([]uint64{1, 2}, nil)
}
