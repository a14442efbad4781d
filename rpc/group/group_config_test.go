package group

import (
	"errors"
	"slices"
	"testing"
	"time"
)

func member(node, boot string) Member { return Member{Node: node, Incarnation: "i", Boot: boot} }

var a, b, c = member("a", "1"), member("b", "1"), member("c", "1")

// trio returns a group of three in-sync nodes, with a as the primary in epoch 5.
func trio() Record {
	return Record{
		Revision: 8, History: "h", Epoch: 5, Epochs: []EpochStart{{5, 1}}, Primary: a, InSync: []Member{a, b, c}, MinInSync: 2, MinSet: true, FailoverAfter: 3 * time.Second, Failover: On,
		Nodes: []Node{{Member: a}, {Member: b}, {Member: c}},
	}
}

func TestChanges(t *testing.T) {
	pair := trio()
	pair.InSync = []Member{a, b}
	draining := trio().Register(Node{Member: c, Draining: true}, 9)
	draining.InSync, draining.Revision = []Member{a, b}, 8
	for _, tt := range []struct {
		name   string
		record Record
		change Change
		err    error
		set    []Member
	}{
		{"remove", trio(), Change{Kind: Remove, Revision: 8, Member: b}, nil, []Member{a, c}},
		{"another revision", trio(), Change{Kind: Remove, Revision: 7, Member: b}, ErrRevision, nil},
		{"remove the primary", trio(), Change{Kind: Remove, Revision: 8, Member: a}, ErrPrimary, nil},
		{"too few", pair, Change{Kind: Remove, Revision: 8, Member: b}, ErrFew, nil},
		{"too few, by an operator", pair, Change{Kind: Remove, Revision: 8, Member: b, Operator: true}, nil, []Member{a}},
		{"remove who isn't in the set", pair, Change{Kind: Remove, Revision: 8, Member: c}, nil, []Member{a, b}},
		{"add", pair, Change{Kind: Add, Revision: 8, Member: c}, nil, []Member{a, b, c}},
		{"add another boot", pair, Change{Kind: Add, Revision: 8, Member: member("c", "2")}, ErrMember, nil},
		{"add a draining node", draining, Change{Kind: Add, Revision: 8, Member: c}, ErrDraining, nil},
		{"lead from outside", pair, Change{Kind: Lead, Revision: 8, Member: c}, ErrNotLast, nil},
		{"lead", trio(), Change{Kind: Lead, Revision: 8, Member: c}, nil, []Member{b, c}},
		{"lead, and the old primary has to stay", pair, Change{Kind: Lead, Revision: 8, Member: b}, nil, []Member{a, b}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			before := slices.Clone(tt.record.InSync)
			next, err := tt.record.Apply(tt.change, 11)
			if !errors.Is(err, tt.err) {
				t.Fatalf("Apply: %v, want %v", err, tt.err)
			}
			if !slices.Equal(tt.record.InSync, before) {
				t.Errorf("the record that was given has changed to %v", tt.record.InSync)
			}
			if err == nil && (!slices.Equal(next.InSync, tt.set) || next.Revision != 11) {
				t.Errorf("the set is %v at revision %d, want %v", next.InSync, next.Revision, tt.set)
			}
		})
	}
}

func TestRegister(t *testing.T) {
	r := trio().Register(Node{Member: member("b", "2")}, 9)
	if !r.IsStale(b) || len(r.InSync) != 3 || r.MayLead(b) || r.MayLead(member("b", "2")) {
		t.Errorf("after a power cut b isn't marked: %v", r)
	}
	for _, m := range []Member{a, c} {
		r = r.Register(Node{Member: member(m.Node, "2")}, r.Revision+1)
	}
	if !r.AllStale() || !r.MayLead(member("b", "2")) {
		t.Errorf("after a power cut of all nobody may lead: %v", r)
	}
	wiped := trio().Register(Node{Member: Member{"b", "j", "1"}}, 9)
	if !slices.Equal(wiped.InSync, []Member{a, c}) {
		t.Errorf("with an empty disk b stays in the set: %v", wiped.InSync)
	}
	if same := trio().Register(Node{Member: b}, 9); same.Revision != 8 {
		t.Errorf("nothing has changed, and the revision is %d", same.Revision)
	}
}

// told returns the Promise of a member whose log ends at index last, in the given epoch.
func told(m Member, epoch, last uint64) Promise {
	return Promise{Member: m, Epoch: 5, Log: logOf(last, EpochStart{epoch, 1})}
}

func TestChoose(t *testing.T) {
	off := trio()
	for _, m := range []Member{a, b, c} {
		off = off.Register(Node{Member: member(m.Node, "2")}, off.Revision+1)
	}
	a2, b2, c2 := member("a", "2"), member("b", "2"), member("c", "2")
	for _, tt := range []struct {
		name     string
		record   Record
		gone     bool
		promises []Promise
		target   string
		now      time.Duration
		want     string // the chosen node, or "" for none yet
	}{
		{"silent for too short", trio(), false, []Promise{told(b, 5, 4)}, "", 3 * time.Second, ""},
		{"silent", trio(), false, []Promise{told(b, 5, 4)}, "", 4 * time.Second, "b"},
		{"gone", trio(), true, []Promise{told(b, 5, 4), told(c, 5, 6)}, "", time.Second, "c"},
		{"the last entry's epoch counts first", trio(), true, []Promise{told(b, 5, 4), told(c, 4, 6)}, "", time.Second, "b"},
		{"the present primary has as much", trio(), false, []Promise{told(b, 5, 6), told(a, 5, 6), told(c, 5, 6)}, "", time.Second, "a"},
		{"nobody has promised", trio(), true, nil, "", time.Second, ""},
		{"switchover", trio(), false, []Promise{told(a, 5, 6), told(b, 5, 6)}, "b", time.Second, "b"},
		{"switchover to one that lacks entries", trio(), false, []Promise{told(a, 5, 6), told(b, 5, 5)}, "b", time.Second, ""},
		{"switchover before the primary has stopped", trio(), true, []Promise{told(b, 5, 6)}, "b", time.Second, ""},
		{"power cut of all, not all are back", off, true, []Promise{told(a2, 5, 6), told(b2, 5, 7)}, "", time.Second, ""},
		{"power cut of all", off, true, []Promise{told(a2, 5, 6), told(b2, 5, 7), told(c2, 5, 1)}, "", time.Second, "b"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := tt.record.NewFailoverWatch(time.Second)
			for _, p := range tt.promises {
				w = w.RecordPromise(p)
			}
			if tt.gone {
				w = w.MarkProcessDead(tt.record, "a")
				for _, p := range tt.promises {
					if p.Member.Node == "a" {
						w.Promises = append(w.Promises, p)
					}
				}
			}
			_, change, ok := w.ChoosePrimary(tt.record, tt.target, tt.now)
			if ok != (tt.want != "") || change.Member.Node != tt.want {
				t.Errorf("chose %q, want %q", change.Member.Node, tt.want)
			}
		})
	}
}

func TestConfigure(t *testing.T) {
	if r, err := trio().Configure(3, 4*time.Second, 9); err != nil || r.MinInSync != 3 || r.FailoverAfter != 4*time.Second || r.Revision != 9 {
		t.Errorf("Configure: %v, %v", r, err)
	}
	if _, err := trio().Configure(2, time.Second, 9); !errors.Is(err, ErrShorter) {
		t.Errorf("a shorter failover_after: %v", err)
	}
}

// A primary from a forced failover may be chosen for another epoch before it has begun the new history, of which no other node
// has any entries.
func TestForced(t *testing.T) {
	r := trio()
	b := r.InSync[1]
	r = r.ForcePrimary(b, "new", 9)
	old := Log{History: "h", Epochs: []EpochStart{{5, 1}}, Last: 7}
	w := r.NewFailoverWatch(0).RecordPromise(Promise{Member: r.InSync[0], Epoch: 9, Log: old}).RecordPromise(Promise{Member: trio().InSync[2], Epoch: 9, Log: old})
	_, c, ok := w.ChoosePrimary(r, "", 0)
	if !ok || c.Member != b {
		t.Fatalf("chosen: %v, %+v", ok, c)
	}
	if r, err := r.Apply(c, 10); err != nil || r.Primary != b || r.History != "new" || !r.isForcedPrimary(b) || r.Epoch != 10 {
		t.Errorf("%v, %+v", err, r)
	}
}
