package diagnosis

import (
	"fmt"

	"github.com/atolldb/atoll/metadata/control"
)

// checkMoveDelays reports the moves that won't end without help. Waiting for its turn is no problem of a move, since
// most moves of a drain do that for long.
func (f *finder) checkMoveDelays() {
	delays := control.NewMoveDelays(f.State)
	for n := range f.State.MovingNamespaces() {
		why, kind := delays.Reason(n, f.Reports)
		summary := fmt.Sprintf("its move to group %d %s", n.Placement.Request.Target, why)
		switch kind {
		case control.MoveBehind:
			f.addProblem(moveBehind, "namespace "+n.Name, summary,
				fmt.Sprintf("raise the rate with atoll ns move %s --rate RATE, or lower the namespace's writes; otherwise the attempt may be aborted after 5 minutes", n.Name))
		case control.MoveBlocked:
			f.addProblem(moveBlocked, "namespace "+n.Name, summary, fmt.Sprintf("fix the cause, or cancel the move with atoll ns move %s --cancel", n.Name))
		case control.MoveWaits:
		}
	}
}
