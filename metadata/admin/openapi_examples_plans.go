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
