package control

import (
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestAssignmentWaitsForTheDropOfForeignRows(t *testing.T) {
	state := newMoveRig(t).fsm.State()
	at := placement.Moment{Revision: 100, TimeMs: 1000}
	listed := placement.Discard(nil, []uint32{2}, 0, at)
	queued, _ := placement.Request(listed, &atollpb.MoveRequest{Target: 2}, at)
	moving, _ := placement.Open(queued, 1, 1, at)
	for _, c := range []struct {
		name      string
		placement *atollpb.Placement
		allowed   bool
	}{
		{"listed by a recovery", listed, false},
		{"during a move", moving, false},
		{"after a cancelled move", placement.End(moving, placement.Cancelled, "", at), false},
		{"dropped", placement.Unlist(listed, 2, at.Revision), true},
		{"listed by an assignment", placement.Discard(nil, []uint32{2}, 2000, at), true},
	} {
		shard := raftfsm.RootShard(&atollpb.Namespace{Id: 50, Placement: c.placement})
		if _, err := PlanShardAssignment(state, shard, Copies{Refused: true}, 2, true, true); (err == nil) != c.allowed {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
