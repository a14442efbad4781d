package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

func (w *world) record() group.Record {
	r, _ := group.RecordOf(w.State().Group(1))
	return r
}

// addInSync adds a node to the in-sync set, with its current data directory and boot id.
func (w *world) addInSync(id string) {
	w.t.Helper()
	r := w.record()
	for _, n := range r.Nodes {
		if n.Node == id {
			w.must(&raftfsm.ChangeGroup{GroupID: 1, Change: group.Change{Kind: group.Add, Revision: r.Revision, Member: n.Member}})
		}
	}
}

// newTrio is newWorld with a third data node; n1 and n2 are in sync, and have written up to these indexes.
func newTrio(t *testing.T, written ...uint64) *world {
	w := newWorld(t)
	w.must(&raftfsm.RegisterNode{NodeID: "n3", Incarnation: "i1", RESPAddr: "h:1", ClusterAddr: "h:2", NewHistoryID: "h1", FormatVersion: rpc.FormatNewest, Boot: "b1"})
	w.addInSync("n2")
	for i, index := range written {
		w.reports = append(w.reports, control.Report{Live: true, NodeReport: &atollpb.NodeReport{
			NodeId: []string{"n1", "n2", "n3"}[i], Incarnation: "i1", State: atollpb.NodeState_NODE_STATE_SERVING, Written: &atollpb.Position{HistoryId: "h1", Epoch: 2, Index: index},
		}})
	}
	return w
}

// A change of the primary chooses the best node. A node that lacks entries of a live node is refused, with the reason.
func TestPrimaryChangeKeepsWhatIsThere(t *testing.T) {
	for _, tt := range []struct {
		name       string
		n1, n2, n3 uint64
		silent     string // the node that has stopped reporting
		in         adminapi.Promote
		primary    string // the expected primary, unless the change is refused
		refused    string
		lost       uint64
	}{
		{name: "the best one", n1: 9, n2: 9, n3: 9, primary: "n2"},
		{name: "not in sync", n1: 9, n2: 9, n3: 5, in: adminapi.Promote{Target: "n3"}, refused: `node "n3" is not in sync, and may lack acknowledged replicated or durable writes: the in-sync nodes are n1 (the primary, serving), n2 (serving)`},
		{name: "nobody in sync", n1: 9, n2: 9, n3: 9, silent: "n2", refused: "group 1 has no node that can become primary: the in-sync nodes are n1 (the primary, serving), n2 (silent)"},
		{name: "a live primary has more", n1: 143, n2: 9, n3: 9, in: adminapi.Promote{Target: "n2", AcceptLoss: true}, refused: `node "n1" is live and has 134 entries that node "n2" lacks, which would be lost: it is the current primary, so omit --accept-loss to switch over without losing writes; use --insist to choose node "n2" anyway`},
		{name: "a live replica has more", n1: 150, n2: 143, n3: 9, silent: "n1", in: adminapi.Promote{Target: "n3", AcceptLoss: true}, refused: `node "n2" is live and has 134 entries that node "n3" lacks, which would be lost: make it the primary instead; use --insist`},
		{name: "insisted on", n1: 150, n2: 143, n3: 9, silent: "n1", in: adminapi.Promote{Target: "n3", AcceptLoss: true, Insist: true}, primary: "n3", lost: 141},
		{name: "the best of the rest", n1: 150, n2: 9, n3: 12, silent: "n1", in: adminapi.Promote{AcceptLoss: true}, primary: "n3", lost: 138},
		{name: "a silent replica has more", n1: 150, n2: 81, n3: 9, silent: "n1 n2", in: adminapi.Promote{AcceptLoss: true}, refused: `node "n2" is not reporting, but is the better choice: its last report, 0s ago, had 72 entries that node "n3" lacks, and it may have more; it is in the in-sync set and node "n3" is not, so acknowledged replicated and durable writes are at stake`},
		{name: "a silent replica may have more", n1: 9, n2: 9, n3: 9, silent: "n1 n2", in: adminapi.Promote{AcceptLoss: true}, refused: `node "n2" is not reporting`},
		{name: "a silent replica has more async writes", n1: 20, n2: 9, n3: 12, silent: "n1 n3", in: adminapi.Promote{AcceptLoss: true}, refused: `had 3 entries that node "n2" lacks, and it may have more; acknowledged async and local writes`},
		{name: "a silent replica has less", n1: 9, n2: 9, n3: 5, silent: "n1 n3", in: adminapi.Promote{AcceptLoss: true}, primary: "n2"},
		{name: "insisted on beside a silent replica", n1: 150, n2: 81, n3: 9, silent: "n1 n2", in: adminapi.Promote{AcceptLoss: true, Insist: true}, primary: "n3", lost: 141},
		{name: "insisting alone", n1: 9, n2: 9, n3: 9, in: adminapi.Promote{Target: "n2", Insist: true}, refused: "insist requires accept_loss"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				w := newTrio(t, tt.n1, tt.n2, tt.n3)
				for i := range w.reports {
					w.reports[i].Live = !strings.Contains(tt.silent, w.reports[i].NodeId)
				}
				before := w.State().Revision()
				out, err := w.client.Promote(t.Context(), 1, tt.in)
				if tt.refused != "" {
					if err == nil || !strings.Contains(err.Error(), tt.refused) || w.State().Revision() != before {
						t.Errorf("%v\nwant %s", err, tt.refused)
					}
					return
				}
				got := out.Group.Primary
				if p := out.Group.Promotion; p != nil {
					got = p.Target
				}
				if err != nil || got != tt.primary || out.LostEntries != tt.lost || out.LostUnknown != tt.in.AcceptLoss {
					t.Errorf("%+v, %v", out, err)
				}
			})
		})
	}
}

// An invalid group setting is refused with the reason, and changes nothing.
func TestGroupSettings(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, ctx := newTrio(t, 9, 9, 9), t.Context()
		seen, err := w.client.Group(ctx, 1)
		if err != nil || seen.MinInSync != 2 || seen.Failover != "waiting" || len(seen.WaitsFor) != 1 || seen.WaitsFor[0] != "n1" {
			t.Errorf("%+v, %v", seen, err)
		}
		before := w.State().Revision()
		for _, tt := range []struct {
			id   uint32
			in   adminapi.UpdateGroup
			code string
			text string
		}{
			{1, adminapi.UpdateGroup{MinInSync: 4}, adminapi.CodeInvalid, "min_insync must be between 1 and 3, because the group has 3 nodes; it is currently 2"},
			{1, adminapi.UpdateGroup{FailoverAfterMs: 100}, adminapi.CodeInvalid, "failover_after must be between 1s and 1h0m0s"},
			{2, adminapi.UpdateGroup{MinInSync: 1}, adminapi.CodeNotFound, "group 2 was not found"},
		} {
			if _, err := w.client.UpdateGroup(ctx, tt.id, tt.in); codeOf(err) != tt.code || !strings.Contains(err.Error(), tt.text) {
				t.Errorf("%+v: %v", tt.in, err)
			}
		}
		if _, err := w.client.UpdateGroup(ctx, 1, adminapi.UpdateGroup{MinInSync: 1}, adminapi.WithIfMatch(seen.ModifiedRevision-1)); codeOf(err) != adminapi.CodeMismatch {
			t.Errorf("with a revision of before: %v", err)
		}
		if w.State().Revision() != before {
			t.Error("a refused change has changed something")
		}
		out, err := w.client.UpdateGroup(ctx, 1, adminapi.UpdateGroup{MinInSync: 3, Failover: new(false), FailoverAfterMs: 5000}, adminapi.WithIfMatch(seen.ModifiedRevision))
		if err != nil || out.Group.MinInSync != 3 || out.Group.Failover != "off" || out.Group.FailoverAfterMs != 5000 {
			t.Errorf("%+v, %v", out, err)
		}
	})
}

// A group's status combines its record with the leader's in-memory state.
func TestGroupStatus(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, ctx := newTrio(t, 150, 143, 9), t.Context()
		w.reports[2].Live = false
		w.reports[0].Followers = []*atollpb.FollowerReport{{NodeId: "n2", Entries: 6, Bytes: 4096, Ms: 30}}
		w.group = &control.GroupState{
			GroupId: 1, Stuck: "nobody", Members: []*atollpb.MemberState{{NodeId: "n2", Unfit: "its disk is full"}},
			Last: &atollpb.GroupState_Failover{Cause: "gone", From: "n2", To: "n1", NoticedMs: time.Now().UnixMilli(), PromisedUs: 1500, DecidedUs: 7000, Lost: 3},
		}
		for _, in := range []adminapi.UpdateNode{{NeverLeads: new(true)}, {Draining: new(true)}} {
			if _, err := w.client.UpdateNode(ctx, "n3", in); err != nil {
				t.Error(err)
			}
		}
		out, err := w.client.Group(ctx, 1)
		if err != nil || len(out.Members) != 3 || out.Stuck != "nobody" || out.PrimarySince == nil {
			t.Fatalf("%+v, %v", out, err)
		}
		n1, n2, n3 := out.Members[0], out.Members[1], out.Members[2]
		if n1.Role != "primary" || !n1.InSync || *n1.BehindEntries != 0 || *n2.BehindEntries != 6 || *n2.BehindBytes != 4096 || *n2.BehindMs != 30 || n2.Note != "its disk is full" {
			t.Errorf("n1 is %+v, n2 is %+v", n1, n2)
		}
		if n3.InSync || n3.State != "silent" || !n3.NeverLeads || !n3.Draining || n3.BehindEntries != nil {
			t.Errorf("n3 is %+v", n3)
		}
		if f := out.LastFailover; f == nil || f.PromisedMs != 1.5 || f.DecidedMs != 7 || f.LostEntries != 3 {
			t.Errorf("the last failover is %+v", f)
		}
		if node, err := w.client.Node(ctx, "n3"); err != nil || !node.NeverLeads || !node.Draining {
			t.Errorf("n3 alone is %+v, %v", node, err)
		}
	})
}

// If only two nodes are in sync, a drained node stays in the set. The reply counts the namespaces whose writes would
// block while that node is down.
func TestDrainTellsWhatWaits(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, ctx := newTrio(t, 9, 9, 9), t.Context()
		for _, tt := range []struct {
			make string
			want uint64
		}{{"async", 0}, {"durable", 1}, {"replicated", 2}} {
			w.must(&raftfsm.CreateNamespace{Name: tt.make, Durability: must(durabilityOf("", tt.make))})
			if out, err := w.client.UpdateNode(ctx, "n2", adminapi.UpdateNode{Draining: new(true)}); err != nil || out.HoldsUp != tt.want {
				t.Errorf("with one that is %s: %+v, %v", tt.make, out, err)
			}
		}
		w.addInSync("n3")
		if out, err := w.client.UpdateNode(ctx, "n2", adminapi.UpdateNode{Draining: new(true)}); err != nil || out.HoldsUp != 0 {
			t.Errorf("with a third node: %+v, %v", out, err)
		}
	})
}

func must[T any](v T, _ *raftfsm.Error) T { return v }

// The loss is known only if the former primary reported the end of its log. A primary that leads again after its
// machine restarted could not do that, and may have lost entries that were not fsynced.
func TestUnknownLoss(t *testing.T) {
	for _, tt := range []struct {
		name string
		last *atollpb.GroupState_Failover
		want bool
	}{
		{"under way", &atollpb.GroupState_Failover{From: "n1"}, false},
		{"planned", &atollpb.GroupState_Failover{From: "n1", To: "n2", LostExact: true}, false},
		{"killed", &atollpb.GroupState_Failover{From: "n1", To: "n2"}, true},
		{"the same primary", &atollpb.GroupState_Failover{From: "n1", To: "n1", LostExact: true}, false},
		{"the same primary after a reboot", &atollpb.GroupState_Failover{From: "n1", To: "n1"}, true},
	} {
		if got := failoverJSON(tt.last).LostUnknown; got != tt.want {
			t.Errorf("%s: lost_unknown is %v", tt.name, got)
		}
	}
}
