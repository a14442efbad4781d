package admin

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// addMoveTarget adds group 2 with the primary p2, and returns the reports of both groups' primaries.
func (w *world) addMoveTarget() (source, target *control.Report) {
	w.must(&raftfsm.CreateGroup{ID: 2})
	w.must(&raftfsm.RegisterNode{NodeID: "p2", Incarnation: "i1", RESPAddr: "h:1", ClusterAddr: "h:2", NewHistoryID: "g2", FormatVersion: rpc.FormatNewest, Boot: "b1", Group: 2})
	w.reports = nil
	for _, id := range []string{"n1", "p2"} {
		w.reports = append(w.reports, control.Report{Live: true, NodeReport: &atollpb.NodeReport{NodeId: id, State: atollpb.NodeState_NODE_STATE_SERVING, ViewRevision: 1000}})
	}
	return &w.reports[0], &w.reports[1]
}

// prepareMove sets up what the example of an operation on moves needs.
func (w *world) prepareMove(operation string) {
	w.addMoveTarget()
	if strings.HasSuffix(operation, "-reshard") {
		w.must(&raftfsm.RequestReshard{NamespaceID: w.State().NamespaceByName("acme").Id, From: 1, Groups: []uint32{1, 2}})
	} else if operation != "move-namespace" && operation != "reshard-namespace" {
		w.must(&raftfsm.RequestMoves{Moves: []raftfsm.MoveOrder{{NamespaceID: w.State().NamespaceByName("acme").Id, Target: 2}}, Force: true})
	}
}

// refusedWith checks that a call is refused with a message that has the given text, and changes nothing.
func (w *world) refusedWith(text string, call func() error) {
	w.t.Helper()
	before := w.State().Revision()
	err := call()
	if p, ok := errors.AsType[*adminapi.Problem](err); !ok || p.Status >= 500 || !strings.Contains(err.Error(), text) || w.State().Revision() != before {
		w.t.Errorf("got %v at revision %d, want a refusal with %q at revision %d", err, w.State().Revision(), text, before)
	}
}

func TestMoveRefusals(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		id := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		source, target := w.addMoveTarget()
		move := func(name string, in adminapi.MoveNamespace) func() error {
			return func() error { _, err := w.client.MoveNamespace(t.Context(), name, in); return err }
		}
		to2 := move("acme", adminapi.MoveNamespace{To: 2})
		w.refusedWith("group 9 was not found", move("acme", adminapi.MoveNamespace{To: 9}))
		w.refusedWith("already in group 1", move("acme", adminapi.MoveNamespace{To: 1}))
		w.refusedWith("at least 65536", move("acme", adminapi.MoveNamespace{To: 2, BytesPerSecond: 5}))
		w.refusedWith("default namespace can't be moved", move("default", adminapi.MoveNamespace{To: 2}))
		w.refusedWith("was not found", move("nobody", adminapi.MoveNamespace{To: 2}))
		w.must(&raftfsm.CreateGroup{ID: 3})
		w.refusedWith("no primary has registered", move("acme", adminapi.MoveNamespace{To: 3}))

		source.NamespaceUses, target.Disk = []*atollpb.NamespaceUse{{NamespaceId: id, Bytes: 600}}, &atollpb.DiskUse{CapacityBytes: 9000, FreeBytes: 1000}
		w.refusedWith("group 2 is full", to2)
		target.Disk, target.Live = nil, false
		w.refusedWith(`node "p2", is not serving`, to2)
		target.Live, source.StrayCopies = true, []*atollpb.CopyReport{{NamespaceId: id}}
		w.refusedWith("doesn't have the namespace's data", to2)
		source.StrayCopies = nil
		w.must(&raftfsm.RegisterNode{NodeID: "p3", Incarnation: "i1", RESPAddr: "h:3", ClusterAddr: "h:4", NewHistoryID: "g3", FormatVersion: rpc.FormatNewest, Boot: "b1", Group: 3})
		w.reports = append(w.reports, control.Report{Live: true, NodeReport: &atollpb.NodeReport{NodeId: "p3", StrayCopies: []*atollpb.CopyReport{{NamespaceId: id, Move: 3}}}})
		w.refusedWith("group 3 is not ready: it has a copy of the namespace that the metadata doesn't list", to2)
		w.reports = w.reports[:2]
		w.addInSync("n2")
		w.refusedWith("min_insync 2", to2)

		forced := adminapi.MoveNamespace{To: 2, Force: true}
		if out, err := w.client.MoveNamespace(t.Context(), "acme", forced, adminapi.DryRun()); err != nil || out.Bytes != 600 || w.State().Namespace(id).Placement != nil {
			t.Fatalf("dry run: %+v, %v", out, err)
		}
		for _, repeated := range []bool{false, true} {
			out, err := w.client.MoveNamespace(t.Context(), "acme", forced, adminapi.WithIdempotencyKey("the-same-key-twice"))
			if err != nil || out.Move.State != adminapi.MoveQueued || out.Repeated != repeated {
				t.Fatalf("%+v, %v", out, err)
			}
		}
		w.refusedWith("already moving from group 1 to group 2", move("acme", forced))
	})
}

func TestUpdateMove(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		id := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		w.addMoveTarget()
		update := func(name string, rate uint64, opts ...adminapi.Option) func() error {
			return func() error {
				_, err := w.client.UpdateMove(t.Context(), name, adminapi.UpdateMove{BytesPerSecond: rate}, opts...)
				return err
			}
		}
		w.refusedWith("is not moving", update("acme", 1<<20))
		w.refusedWith(`"nobody" was not found`, update("nobody", 1<<20, adminapi.WithIdempotencyKey("the-key-of-nobody")))
		w.must(&raftfsm.RequestMoves{Moves: []raftfsm.MoveOrder{{NamespaceID: id, Target: 2}}, Force: true})
		opened := w.must(&raftfsm.OpenMove{MoveRef: raftfsm.MoveRefOf(w.State().Namespace(id))})
		w.refusedWith("at least 65536", update("acme", 5))
		err := errors.Join(update("acme", 1<<20)(), update("acme", 2<<20, adminapi.DryRun())())
		if p := w.State().Namespace(id).Placement; err != nil || p.Request.BytesPerSecond != 1<<20 || p.Move.GetId() != opened.Revision {
			t.Errorf("%v: %v", err, p)
		}
	})
}

func TestMovesAreListedAndCancelled(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		request := &raftfsm.RequestMoves{}
		for i := range 120 { // more than a page
			request.Moves = append(request.Moves, raftfsm.MoveOrder{NamespaceID: w.must(&raftfsm.CreateNamespace{Name: fmt.Sprint("n", i)}).NamespaceID, Target: 2})
		}
		source, _ := w.addMoveTarget()
		w.must(request)
		last := w.State().NamespaceByName("n119")
		opened := w.must(&raftfsm.OpenMove{MoveRef: raftfsm.MoveRefOf(last)})
		source.Moves = []*atollpb.MoveProgress{{NamespaceId: last.Id, MoveId: opened.Revision, Phase: atollpb.MovePhase_MOVE_PHASE_CATCHING_UP, BytesCopied: 7}}
		if out, err := w.client.CancelMove(t.Context(), "n0"); err != nil || out.Move.State != adminapi.MoveCancelled {
			t.Fatalf("%+v, %v", out, err)
		}
		moves, err := w.client.Moves(t.Context())
		if err != nil || len(moves) != 119 || moves[118].Progress == nil || *moves[118].Progress != (adminapi.MoveProgress{Phase: "catching-up", BytesCopied: 7}) {
			t.Fatalf("%d moves, %v", len(moves), err)
		}
		if all, err := w.client.Moves(t.Context(), adminapi.AllMoves()); err != nil || len(all) != 120 {
			t.Errorf("%d moves in all, %v", len(all), err)
		}
	})
}

func TestAssign(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		id := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		source, target := w.addMoveTarget()
		var out adminapi.AssignedNamespace
		assign := func(in adminapi.AssignNamespace) func() error {
			return func() (err error) { out, err = w.client.AssignNamespace(t.Context(), "acme", in); return err }
		}
		w.refusedWith("group 1 is serving it", assign(adminapi.AssignNamespace{To: 2, Force: true, BeginEmpty: true}))
		source.Live = false
		w.refusedWith("may be serving it", assign(adminapi.AssignNamespace{To: 2, Force: true, BeginEmpty: true}))
		source.Live, source.StrayCopies = true, slices.Repeat([]*atollpb.CopyReport{{NamespaceId: 1}}, 1024)
		w.refusedWith("has not reported", assign(adminapi.AssignNamespace{To: 1}))
		source.StrayCopies = []*atollpb.CopyReport{{NamespaceId: id, Phase: uint32(placement.Dropped), Move: 3, History: "old"}}
		w.refusedWith("no group has a complete copy", assign(adminapi.AssignNamespace{To: 1, Force: true}))

		// The metadata is older than move 3, which has sealed the copy of group 1.
		source.StrayCopies = []*atollpb.CopyReport{{NamespaceId: id, SealedBy: 3, History: "old"}}
		target.StrayCopies = []*atollpb.CopyReport{{NamespaceId: id, Move: 3, History: "old"}}
		w.refusedWith("group 2 has a newer copy", assign(adminapi.AssignNamespace{To: 1}))
		if err := assign(adminapi.AssignNamespace{To: 2})(); err != nil || out.Empty || !slices.Equal(out.Discarded, []uint32{1}) {
			t.Fatalf("%+v, %v", out, err)
		}
		if p := w.State().Namespace(id).Placement; p.Owner != 2 || !placement.StaleIn(p, 1).GetAnyHistory() {
			t.Errorf("assigned: %v", p)
		}
		w.refusedWith("earlier assignment", assign(adminapi.AssignNamespace{To: 1, Force: true}))
	})
}

// The source isn't sealed, so move 3 was either aborted, or its seal was lost.
func TestAssignConflictingCopies(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, to := range []uint32{1, 2} {
			w := newWorld(t)
			id := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
			_, target := w.addMoveTarget()
			target.StrayCopies = []*atollpb.CopyReport{{NamespaceId: id, Move: 3, History: "old"}}
			assign := func(force bool) func() error {
				return func() error {
					_, err := w.client.AssignNamespace(t.Context(), "acme", adminapi.AssignNamespace{To: to, Force: force})
					return err
				}
			}
			if to == 2 {
				w.refusedWith("suspend it first", assign(true))
				suspended := w.must(&raftfsm.UpdateNamespace{ID: id, Suspended: raftfsm.On}).Revision
				w.reports[0].ViewRevision = suspended - 1
				w.refusedWith("may be serving it", assign(true))
				w.reports[0].ViewRevision = suspended
			}
			w.refusedWith("any of the groups [1 2] may have its latest writes", assign(false))
			if err := assign(true)(); err != nil {
				t.Fatal(err)
			}
			if p := w.State().Namespace(id).Placement; placement.Owner(p) != to || placement.StaleIn(p, 3-to) == nil {
				t.Errorf("assigned to group %d: %v", to, p)
			}
		}
	})
}

func TestGroupSelectorTakesAnyLabelKey(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, labels := newWorld(t), map[string]string{"disk-type": "nvme", "example.com": "a", "rack2": "b"}
		w.addMoveTarget()
		w.must(&raftfsm.ConfigureGroup{GroupID: 2, Labels: new(labelsOf(labels))})
		_, created := w.client.CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: "fast", GroupSelector: labels})
		_, updated := w.client.UpdateNamespace(t.Context(), "fast", adminapi.UpdateNamespace{GroupSelector: &labels})
		if n, err := w.client.Namespace(t.Context(), "fast"); created != nil || updated != nil || err != nil || len(n.GroupSelector) != len(labels) {
			t.Errorf("create: %v; update: %v; get: %v, %v", created, updated, n.GroupSelector, err)
		}
	})
}

func TestDrainIsOneChangeAndObeysSelectors(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, nvme := newWorld(t), map[string]string{"disk": "nvme"}
		w.addMoveTarget()
		w.must(&raftfsm.ConfigureGroup{GroupID: 2, Labels: new(labelsOf(nvme))})
		for _, in := range []adminapi.CreateNamespace{{Name: "any", Group: 2}, {Name: "fast", GroupSelector: nvme}} {
			if _, err := w.client.CreateNamespace(t.Context(), in); err != nil {
				t.Fatal(err)
			}
		}
		moveFast := func() error {
			_, err := w.client.MoveNamespace(t.Context(), "fast", adminapi.MoveNamespace{To: 1, Force: true})
			return err
		}
		w.refusedWith("lacks the labels that the namespace's group selector requires", moveFast)

		plan, err := w.client.DrainGroup(t.Context(), 2, adminapi.PlanMoves{})
		if err != nil || len(plan.Moves) != 1 || plan.Moves[0].Namespace != "any" || len(plan.Skipped) != 1 || !strings.Contains(plan.Skipped[0].Reason, "group selector") {
			t.Fatalf("%+v, %v", plan, err)
		}
		if g := w.State().Group(2); !g.Draining || g.ModifiedRevision != plan.Moves[0].Revision {
			t.Errorf("the move was queued at revision %d, and the group is %v", plan.Moves[0].Revision, g)
		}
		// A plan that was made before "fast" came to the group.
		early := &movePlan{command: &raftfsm.RequestMoves{Drain: 2}}
		if missed := early.unplannedShards(w.State()); len(missed) != 1 || missed[0].Namespace != "fast" {
			t.Errorf("missed: %+v", missed)
		}

		if _, err := w.client.UpdateNamespace(t.Context(), "fast", adminapi.UpdateNamespace{GroupSelector: &map[string]string{}}); err != nil {
			t.Fatal(err)
		}
		if err := moveFast(); err != nil {
			t.Error(err)
		}
	})
}
