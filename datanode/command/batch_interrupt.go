package command

import (
	"fmt"
	"time"
)

// Requests that use up their budget.
//
// A request on an event loop runs under a budget of work (package work). So does one that runs without a turn under a limit on
// execution time. When the budget is spent, the batch is discarded, because its transaction has a part of the request's writes.
// The requests before the interrupted one run again at once, and are committed. They therefore pay for one interruption at most.
// The interrupted request gets the outcome overBudget, and Executor.Execute runs it without a budget. Package attempt keeps the
// discarded batch from being noticed.
//
// The alternative is to let the request go on, while another worker takes over the loop. That wastes nothing, but the request
// would hold the locks and the replies of its whole batch for as long as it runs.

// errInterrupted is the error of a batch in which a request has used up its budget.
var errInterrupted = fmt.Errorf("a request has used up its budget: %w", errSplit)

// repeatedBudgets is the number of budgets for a request that has already finished in a discarded batch. Only a value that has
// grown in between can interrupt it then.
const repeatedBudgets = 4

// budgetFor returns the budget of the next request.
func (e *Executor) budgetFor(repeated bool) time.Duration {
	if repeated {
		return repeatedBudgets * e.limits.LoopBudget
	}
	return e.requestBudget()
}

// lacksTurn reports whether the batch runs without a turn under a limit on execution time. It then doesn't wait for locks, which a
// long request may hold.
func (sc *scratch) lacksTurn() bool { return sc.work != nil && !sc.crossConnection }

// dropUnfinishedReply removes what the part's interrupted request has replied so far.
func (part *batchPart) dropUnfinishedReply() {
	if part.isMulti {
		part.done = 0
	}
	end := part.replyStart
	if part.done > 0 {
		end = part.plan[part.done-1].end
	}
	part.session.Out.Truncate(end)
}

// rerunBeforeInterruption executes the requests again that precede the interrupted one in a discarded batch.
func (e *Executor) rerunBeforeInterruption(sc *scratch, parts []batchPart, handle StoreHandle) {
	sc.discardEffects()
	parts = parts[:sc.currentPart+1]
	interrupted := &parts[sc.currentPart]
	before := interrupted.done
	request := interrupted.plan[before:]
	if !interrupted.isMulti && len(request) > 1 {
		request = request[:1]
	}
	sc.noteDiscardedScripts(interrupted.session, request, false)
	calls := 0
	for i := range parts {
		calls += parts[i].done
		parts[i].rewind()
	}
	if before == 0 {
		parts = parts[:len(parts)-1]
	}
	if calls > 0 {
		timeSlice, plan := sc.timeSlice, interrupted.plan
		sc.timeSlice = 0 // These requests have fitted into it.
		interrupted.plan = plan[:before]
		e.runBatchTx(sc, parts, handle, true)
		interrupted.plan = plan
		sc.timeSlice = timeSlice
	}
	if interrupted.done == before && !interrupted.session.attemptStopped() {
		interrupted.session.stopAttempt(overBudget)
	}
}
