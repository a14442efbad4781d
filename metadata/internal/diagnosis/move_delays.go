package diagnosis

import (
	"fmt"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
)

// checkMoveDelays reports the moves that won't end without help. Waiting for its turn is no problem of a move, since
// most moves of an evacuation do that for long.
func (f *finder) checkMoveDelays() {
	delays := control.NewMoveDelays(f.State)
	for s := range f.State.MovingShards() {
		why, kind := delays.Reason(s, f.Reports)
		summary := fmt.Sprintf("its move to group %d %s", s.Placement.Request.Target, why)
		verb, arguments := "move", shardArguments(s)
		if placement.Splitting(s.Placement) {
			summary, verb, arguments = "its split "+why, "reshard", s.Tenant.Name
		}
		switch kind {
		case control.MoveBehind:
			f.addProblem(trouble.MoveBehind, shardSubject(s), summary,
				fmt.Sprintf("raise the rate with atoll ns %s %s --rate RATE, or lower the namespace's writes; otherwise the attempt may be aborted after 5 minutes", verb, arguments))
		case control.MoveBlocked:
			f.addProblem(trouble.MoveBlocked, shardSubject(s), summary, fmt.Sprintf("fix the cause, or cancel the %s with atoll ns %[1]s %s --cancel", verb, arguments))
		case control.MoveWaits:
		}
	}
}
