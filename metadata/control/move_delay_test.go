package control

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (r *moveRig) wantDelay(id uint64, text string, kind MoveDelayKind) {
	r.t.Helper()
	state := r.fsm.State()
	if why, got := NewMoveDelays(state).Reason(state.Shard(placement.ShardID(id)), r.reports); got != kind || !strings.Contains(why, text) || text == "" && why != "" {
		r.t.Errorf("the delay is %q of kind %d, want %q of kind %d", why, got, text, kind)
	}
}

// Each move that the scheduler leaves queued has a reason.
func TestDelaysOfQueuedMoves(t *testing.T) {
	r := newMoveRig(t)
	first, tooLarge, second, third := r.request(1, 2), r.request(3, 2), r.request(1, 4), r.request(1, 4)
	r.reports[0].NamespaceUses = []*atollpb.NamespaceUse{{NamespaceId: first, Bytes: 400}}
	r.reports[2].NamespaceUses = []*atollpb.NamespaceUse{{NamespaceId: tooLarge, Bytes: 400}}
	r.reports[1].Disk = &atollpb.DiskUse{CapacityBytes: 5000, FreeBytes: 1000}
	r.after(0)
	r.wantDelay(first, "", MoveWaits)
	r.wantDelay(tooLarge, "is waiting until the other move to group 2 has ended, because group 2 is full", MoveWaits)
	r.wantDelay(third, "is queued: 2 moves are running from or to group 1", MoveWaits)
	if got := NewMoveDelays(r.fsm.State()).WatchedNamespaces(); !slices.Equal(got, []uint64{first, tooLarge}) {
		t.Errorf("watches %v, want %d and %d", got, first, tooLarge)
	}

	r.apply(&raftfsm.CancelMoves{NamespaceIDs: []uint64{third}})
	r.apply(&raftfsm.AbortMove{MoveRef: raftfsm.MoveRefOf(r.fsm.State().Namespace(second))})
	r.after(0)
	r.wantDelay(second, "is waiting for its next attempt", MoveWaits)
	r.reports[3].Live = false
	r.wantDelay(second, `can't start, because group 4 is not ready: its primary, node "n4", is not serving`, MoveBlocked)
}
