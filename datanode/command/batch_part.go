package command

import (
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/tidwall/redcon"
)

// batchPart holds one session's commands in a batch, including commands that will only get an error reply.
type batchPart struct {
	session    *Session
	cmds       []redcon.Command
	plan       []planned // The plan for a prefix of cmds.
	keys       int       // Number of keys in the planned commands, counted by buildTxOptions.
	replyStart int       // Offset in the session's reply buffer at which the part's replies begin.
	done       int       // Number of planned commands that have been called.
	// isMulti is true if the commands are a MULTI/EXEC transaction. They then take effect together or not at all, and
	// their replies form one array.
	isMulti bool
	caching bool          // Whether CLIENT CACHING was in effect when the batch began.
	took    time.Duration // The part's share of the batch's duration.

	// The remaining fields are only used by a Batcher.
	number       int              // The session's position in the order of the iteration's offers.
	offered      []redcon.Command // All commands that were offered, beginning with those in cmds, or with their EXEC.
	answered     int              // The number of commands in offered that have their replies.
	exec         planned          // The plan for EXEC, if isMulti is true.
	watchChanged bool             // The transaction executes nothing, because a watched key has changed.
	finalErr     error            // The error of a transaction that can't be tried again, because its connection is closing.
}

func (part *batchPart) hasCommandsLeft() bool { return len(part.plan) > 0 }

// withdraw leaves the part's remaining commands to the Batcher's caller.
func (part *batchPart) withdraw() {
	if part.isMulti {
		part.session.multi.running = false
	}
	part.cmds = nil
	part.plan = part.plan[:0]
	part.isMulti = false
	part.done = 0
	part.finalErr = nil
}

// longPlans holds the memory of plans that are too large for each of a Batcher's parts to retain one.
var longPlans sync.Pool // Of *[]planned.

// longPlanMax is the capacity of the largest plan in longPlans. Shorter pipelines could keep a larger one in use forever.
const longPlanMax = 8 * retainCommands

// reset empties a part for reuse. It keeps the memory of the plan unless that is large.
func (part *batchPart) reset() {
	*part = batchPart{plan: part.plan[:0]}
	if cap(part.plan) <= retainCommands {
		return
	}
	if cap(part.plan) <= longPlanMax {
		longPlans.Put(new(part.plan))
	}
	part.plan = nil
}

// reservePlan gives an empty part the memory of an earlier long plan, if it may need that for the given number of commands. Append
// doubles a plan's capacity, so it can exceed retainCommands with half as many.
func (part *batchPart) reservePlan(commands int) {
	if commands <= max(cap(part.plan), retainCommands/2) {
		return
	}
	if plan, ok := longPlans.Get().(*[]planned); ok {
		part.plan = *plan
	}
}

// rewind discards the part's replies, so that its commands can be called again.
func (part *batchPart) rewind() {
	s := part.session
	if part.done > 0 {
		s.tracking.Caching = part.caching
	}
	part.done = 0
	s.Out.Truncate(part.replyStart)
	s.Out.ResetErrorCounts()
}

// undo reverts the effects of a failed batch on one session. It discards the session's replies.
// For a MULTI, it also restores the connection's settings and subscriptions.
func (part *batchPart) undo() {
	s := part.session
	if part.isMulti {
		s.multi.saves = false
		s.multi.undone = true
		s.restoreSettings(s.multi.before)
		s.restoreSubscriptions()
	}
	s.Out.Truncate(part.replyStart)
	s.Out.ResetErrorCounts()
}

// dbAfter returns the database that is selected after command p, given that db was selected before. Within a batch,
// only a SELECT inside MULTI can change the database.
func (part *batchPart) dbAfter(p *planned, db int, args [][]byte) int {
	if part.isMulti && p.kind == kindPlain && p.cmd.Kind == family.KindSelect {
		if n, refusal := part.session.parseSelect(args[1]); refusal == "" {
			return n
		}
	}
	return db
}
