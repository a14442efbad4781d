package control

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// moveWithStandbys moves a namespace from group 1 to group 2, which has standbys with full disks in two more regions.
func (r *moveRig) moveWithStandbys() uint64 {
	for id, region := range map[string]string{"west1": "west", "west2": "west", "north1": "north"} {
		r.apply(&raftfsm.RegisterNode{
			NodeID: id, Incarnation: "i1", RESPAddr: id + ":1", ClusterAddr: id + ":2", NewHistoryID: "h" + id,
			FormatVersion: rpc.FormatNewest, Boot: "b", Group: 2, Region: region,
		})
		r.reports = append(r.reports, Report{Live: true, NodeReport: &atollpb.NodeReport{NodeId: id, State: atollpb.NodeState_NODE_STATE_READ_ONLY}})
	}
	id := r.request(1, 2)
	r.after(0)
	r.want(id, placement.Running, 1, "")
	move := r.fsm.State().Namespace(id).Placement.Move
	r.apply(&raftfsm.ChangeMove{
		NodeID: "n2", GroupID: 2, Epoch: move.TargetEpoch, MetadataHistoryID: "m1", NamespaceID: id, MoveID: move.Id,
		Change: atollpb.MoveChange_MOVE_CHANGE_SWITCH,
	})
	return id
}

func TestMoveBackWaitsForEveryRegion(t *testing.T) {
	r := newMoveRig(t)
	id := r.moveWithStandbys()
	r.apply(&raftfsm.RequestMoves{Moves: []raftfsm.MoveOrder{{NamespaceID: id, Target: 1}}})
	answers := nodeArrivals{}
	for _, node := range []string{"n2", "west1", "north1"} {
		r.after(2 * moveBlockedMax)
		r.want(id, placement.Queued, 0, "")
		answers[node] = map[placement.ShardID]bool{placement.ShardID(id): true}
		state := r.fsm.State()
		r.apply(planConfirmation(state, slices.Collect(state.UnconfirmedNamespaces()), answers))
	}
	r.after(0)
	r.want(id, placement.Running, 1, "")
}

func TestStandbyGivesUpTheBackups(t *testing.T) {
	r := newMoveRig(t)
	r.moveWithStandbys()
	r.reports[len(r.reports)-1].Backup = &atollpb.BackupState{Tends: true}
	state := r.fsm.State()
	if node := BackupNode(state, ReportsByGroup(state, r.reports)[2]); node.GetId() != "n2" {
		t.Errorf("the backups are assigned to %v", node)
	}
}
