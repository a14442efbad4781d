package admin

import (
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func examplePlanRequest() adminapi.PlanMoves {
	return adminapi.PlanMoves{GroupSelector: map[string]string{"disk": "nvme"}, MovesMax: 100, BytesPerSecond: 20 << 20, Force: true}
}

func examplePlan(change adminapi.Change, reason string) adminapi.MovePlan {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	move := adminapi.Move{
		Namespace: "acme", NamespaceID: 42, Revision: change.Revision, From: 1, To: 2, State: adminapi.MoveQueued, Reason: reason, RequestedAt: at, ChangedAt: at,
	}
	return adminapi.MovePlan{Change: change, Moves: []adminapi.PlannedMove{{Move: move, Bytes: 123456, CommandsPerSecond: 800}}}
}

func exampleReshard(change adminapi.Change, state string) adminapi.ReshardReply {
	m := exampleMove(state)
	return adminapi.ReshardReply{Change: change, Reshard: adminapi.Reshard{
		Namespace: m.Namespace, NamespaceID: m.NamespaceID, Revision: m.Revision, From: 1, To: 2, Shards: 1, State: state,
		BytesPerSecond: m.BytesPerSecond, RequestedAt: m.RequestedAt, ChangedAt: m.ChangedAt,
	}}
}
