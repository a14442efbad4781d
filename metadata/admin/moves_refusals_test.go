package admin

import (
	"testing"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Force waives only min-insync. Each refusal names the reason, and the group that the namespace stays in.
func TestForcedMoveRefusals(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		id := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		_, target := w.addMoveTarget()
		move := func() error {
			_, err := w.client.MoveNamespace(t.Context(), "acme", adminapi.MoveNamespace{To: 2, Force: true})
			return err
		}
		const stays = `namespace "acme" stays in group 1: `
		w.must(&raftfsm.ConfigureGroup{GroupID: 2, Draining: raftfsm.On})
		w.refusedWith(stays+"group 2 is being evacuated", move)
		w.must(&raftfsm.ConfigureGroup{GroupID: 2, Draining: raftfsm.Off})

		target.Health = &atollpb.DataHealth{DiskFull: true}
		w.refusedWith(stays+`group 2 is full: node "p2" refuses writes`, move)
		target.Health, target.State = nil, atollpb.NodeState_NODE_STATE_READ_ONLY
		w.refusedWith(stays+`group 2 is full: node "p2" refuses writes`, move)
		target.State = atollpb.NodeState_NODE_STATE_SERVING

		restored := id
		w.lost.restore = func(*atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
			return &atollpb.RestoreResponse{Id: "r1", State: atollpb.RestoreState_RESTORE_STATE_RUNNING, TargetId: restored}, nil
		}
		w.refusedWith(stays+"restore r1 is writing to it", move)
		restored++
		if err := move(); err != nil {
			t.Errorf("during the restore of another namespace: %v", err)
		}
	})
}
