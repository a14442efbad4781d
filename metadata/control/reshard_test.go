package control

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (r *moveRig) reshard(id uint64, count int) []uint32 {
	r.t.Helper()
	n := r.fsm.State().Namespace(id)
	groups, err := PlanReshard(r.fsm.State(), r.reports, n, count, nil, false)
	if err != nil {
		r.t.Fatal(err)
	}
	r.apply(&raftfsm.RequestReshard{NamespaceID: id, From: uint32(len(placement.ActiveShards(n))), Groups: groups})
	return groups
}

// endSplit lets a new leader take one step, and ends the first running split.
func (r *moveRig) endSplit(change atollpb.MoveChange) {
	r.elect()
	var mu sync.Mutex
	if err := requestSplits(r.t.Context(), r.fsm.State(), func(_ context.Context, c raftfsm.Command) (raftfsm.Result, error) {
		mu.Lock()
		defer mu.Unlock()
		return r.apply(c), nil
	}); err != nil {
		r.t.Fatal(err)
	}
	r.after(0)
	s := slices.Collect(r.fsm.State().ShardsByMoveState(placement.Running))[0]
	g := r.fsm.State().Group(s.Owner())
	r.apply(&raftfsm.ChangeMove{NodeID: g.Primary, GroupID: g.Id, Epoch: g.Epoch, MetadataHistoryID: "m1", NamespaceID: uint64(s.ID), MoveID: s.Placement.Move.Id, Change: change})
}

func TestReshardFollowsItsPlan(t *testing.T) {
	for _, counts := range [][]int{{256}, {2, 3, 8, 9, 40}} {
		r := newMoveRig(t)
		id := r.apply(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		for _, count := range counts {
			plan := r.reshard(id, count)
			for placement.Resharding(r.fsm.State().Namespace(id)) {
				r.endSplit(atollpb.MoveChange_MOVE_CHANGE_SWITCH)
			}
			var got []uint32
			perGroup := make([]int, 4)
			for _, s := range placement.ActiveShards(r.fsm.State().Namespace(id)) {
				got = append(got, s.Owner())
				perGroup[s.Owner()-1]++
			}
			if len(got) != count || !slices.Equal(got, plan) || slices.Max(perGroup) > slices.Min(perGroup)+1 {
				t.Fatalf("%d shards are in %v, and were planned in %v", count, got, plan)
			}
		}
	}
}

func TestFailedSplitEndsItsReshard(t *testing.T) {
	r := newMoveRig(t)
	id := r.apply(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
	r.reshard(id, 64)
	r.endSplit(atollpb.MoveChange_MOVE_CHANGE_SWITCH)
	r.endSplit(atollpb.MoveChange_MOVE_CHANGE_FAIL)
	failed := func() int { return len(slices.Collect(r.fsm.State().ShardsByMoveState(placement.Failed))) }
	if n := r.fsm.State().Namespace(id); n.Reshard.State != placement.Failed || failed() != 1 || slices.Collect(r.fsm.State().MovingShards()) != nil {
		t.Fatal(n)
	}
	if r.reshard(id, 64); failed() != 0 {
		t.Error("the next reshard leaves the failed split listed")
	}
}

func TestChildrenLeaveANearlyFullGroup(t *testing.T) {
	r := newMoveRig(t)
	id := r.apply(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
	r.reports[0].NamespaceUses = []*atollpb.NamespaceUse{{NamespaceId: id, Bytes: 900}}
	for i, free := range []uint64{100, 1000, 1000, 1000} {
		r.reports[i].Disk = &atollpb.DiskUse{CapacityBytes: 1000, FreeBytes: free}
	}
	if _, err := PlanReshard(r.fsm.State(), r.reports, r.fsm.State().Namespace(id), 4, []uint32{1}, false); err == nil || !strings.Contains(err.Error(), "group 1 is full") {
		t.Error(err)
	}
	if groups := r.reshard(id, 4); slices.Contains(groups, 1) {
		t.Error(groups)
	}
}
