package control

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// restore replaces the cluster with one that was restored from its backups, and brings back group 1 and the given groups.
func (r *moveRig) restore(groups ...uint32) {
	r.t.Helper()
	s := r.fsm.State()
	fsm, err := raftfsm.FromView(slices.Values([]*atollpb.ViewFrame{{
		Revision: s.Revision(), Full: true, Last: true, Cluster: s.Cluster(),
		Groups: slices.Collect(s.Groups()), Namespaces: slices.Collect(s.AllNamespaces()),
	}}))
	if err != nil {
		r.t.Fatal(err)
	}
	r.fsm = fsm
	r.apply(&raftfsm.BeginFromSave{
		ClusterID: "c2", MetadataHistoryID: "m2", MetadataNode: raftfsm.MetadataNode{ID: "m1", Incarnation: "i1", ClusterAddr: "h:1"},
		AdminToken: raftfsm.NewToken{ID: "rescue", Hash: bytes.Repeat([]byte{1}, raftfsm.HashBytes), Role: atollpb.Role_ROLE_ADMIN},
		NodeID:     "n1", Incarnation: "i1", DataHistoryID: "hn1", NewHistoryID: "newn1", FormatVersion: rpc.FormatNewest,
	})
	r.reports = nil
	for _, g := range append([]uint32{1}, groups...) {
		r.bringBack(g)
	}
}

func (r *moveRig) bringBack(group uint32) {
	r.t.Helper()
	id := fmt.Sprint("n", group)
	r.apply(&raftfsm.RegisterNode{
		NodeID: id, Incarnation: "i1", RESPAddr: id + ":1", ClusterAddr: id + ":2", FormatVersion: rpc.FormatNewest, Boot: "b", Group: group,
		HasData: true, DataHistoryID: "h" + id, NewHistoryID: "new" + id,
	})
	r.reports = append(r.reports, Report{Live: true, NodeReport: &atollpb.NodeReport{NodeId: id, State: atollpb.NodeState_NODE_STATE_SERVING, ViewRevision: math.MaxUint64}})
}

// holds gives a group a copy of a namespace. Its primary reports the copy if that is stray.
func (r *moveRig) holds(group uint32, id uint64, c placement.Copy, keys uint64) {
	s := r.fsm.State()
	if placement.Stray(placement.Admission{Group: group, History: s.Cluster().MetadataHistoryId, Placement: s.Namespace(id).Placement}, c) {
		primaryReport(s.Group(group), r.reports).StrayCopies = []*atollpb.CopyReport{
			{NamespaceId: id, Phase: uint32(c.Phase), Move: c.Move, SealedBy: c.SealedBy, History: c.History, Keys: keys},
		}
	}
}

func (r *moveRig) openMove(id uint64) raftfsm.MoveRef {
	r.after(moveBackoffMax)
	r.after(moveBackoffMax)
	return raftfsm.MoveRefOf(r.fsm.State().Namespace(id))
}

func (r *moveRig) switchMove(id uint64) {
	m := r.fsm.State().Namespace(id).Placement.Move
	r.apply(&raftfsm.ChangeMove{
		NodeID: fmt.Sprint("n", m.Target), GroupID: m.Target, Epoch: m.TargetEpoch, MetadataHistoryID: "m1",
		NamespaceID: id, MoveID: m.Id, Change: atollpb.MoveChange_MOVE_CHANGE_SWITCH,
	})
}

// wantConflict checks that the leader leaves a namespace and its copies to the operator.
func (r *moveRig) wantConflict(id uint64, groups ...uint32) {
	r.t.Helper()
	s := r.fsm.State()
	for _, command := range settleRestored(s, r.reports, []uint64{id}, r.now) {
		r.t.Errorf("the leader proposes %T %+[1]v", command)
	}
	if _, conflict := placement.Newest(CopiesOf(s, r.reports, s.Namespace(id)).ByGroup); groups != nil && !slices.Equal(conflict, groups) {
		r.t.Errorf("the groups %v are in conflict, want %v", conflict, groups)
	}
}

// The target's archive ends with the complete copy of an aborted attempt. The source's ends before that attempt's seal, or
// after the abort, and nothing shows which.
func TestRestoreKeepsCopyOfAbortedAttempt(t *testing.T) {
	r := newMoveRig(t)
	id := r.request(1, 2)
	aborted := r.openMove(id)
	move := r.fsm.State().Namespace(id).Placement.Move.Id
	r.apply(&raftfsm.AbortMove{MoveRef: aborted, Reason: "a failover"})
	r.openMove(id)
	r.switchMove(id)
	r.restore(2, 3, 4)
	r.holds(1, id, placement.Copy{}, 10)
	r.holds(2, id, placement.Copy{Move: move, History: "m1"}, 20)
	r.wantConflict(id, 1, 2)
}

// An assignment doesn't bring the previous owner's writes along, as a move does.
func TestRestoreKeepsCopyFromBeforeAssignment(t *testing.T) {
	r := newMoveRig(t)
	id := r.apply(&raftfsm.CreateNamespace{Name: "acme", Group: 2}).NamespaceID
	r.apply(&raftfsm.AssignNamespace{ID: id, Group: 1, BeginEmpty: true})
	r.restore(2, 3, 4)
	r.holds(2, id, placement.Copy{}, 10)
	r.wantConflict(id, 1, 2)
}

// A namespace that has never moved is begun empty while its group is missing, and that group then comes back.
func TestLateGroupKeepsItsCopy(t *testing.T) {
	r := newMoveRig(t)
	id := r.apply(&raftfsm.CreateNamespace{Name: "acme", Group: 2}).NamespaceID
	r.restore()
	s := r.fsm.State()
	copies := CopiesOf(s, r.reports, s.Namespace(id))
	if _, err := PlanAssignment(s, s.Namespace(id), copies, 1, false, false); err == nil || strings.Contains(err.Error(), "no group has") {
		t.Errorf("while the owner waits for its data, an assignment ends with: %v", err)
	}
	assign, err := PlanAssignment(s, s.Namespace(id), copies, 1, true, false)
	if err != nil {
		t.Fatal(err)
	}
	r.apply(assign)
	r.bringBack(2)
	r.holds(2, id, placement.Copy{}, 10)
	r.wantConflict(id, 1, 2)
	s = r.fsm.State()
	if err := CheckMove(s, r.reports, s.Namespace(id), &atollpb.MoveRequest{Target: 2, Force: true}, nil); err == nil || !strings.Contains(err.Error(), "ns assign") {
		t.Errorf("the check of a move that would replace the copy ends with: %v", err)
	}
}

// A primary whose view lacks the undeletion of a namespace hasn't looked for its copy yet.
func TestSettleWaitsForViews(t *testing.T) {
	r := newMoveRig(t)
	id := r.request(1, 2)
	r.openMove(id)
	r.switchMove(id)
	r.apply(&raftfsm.DeleteNamespace{ID: id, PurgeAtMs: 1 << 50})
	r.restore(2, 3, 4)
	r.reports[1].ViewRevision = r.fsm.State().Revision()
	r.apply(&raftfsm.UndeleteNamespace{ID: id})
	r.wantConflict(id)
	r.reports[1].ViewRevision = r.fsm.State().Revision()
	if got := settleRestored(r.fsm.State(), r.reports, []uint64{id}, r.now); len(got) != 1 {
		t.Errorf("once all views have it, the leader proposes %v", got)
	}
}
