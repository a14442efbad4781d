package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/searchcmd"
	"github.com/atolldb/atoll/datanode/internal/search"
)

// Commands that take several transactions.
//
// A step of FT.DROPINDEX DD leaves its command unanswered, and ends the attempt with nextStep. Its batch commits, and the
// command is admitted and called again. Once a step may have been committed, two things must hold:
//
//   - Any error reply begins with MAYBE.
//   - The command doesn't continue on another node, where its name could stand for another index by then.

const errStepsInterrupted = Error("the command was interrupted, for example by a change of the primary; repeat it")

func (h *searchHost) Steps() *searchcmd.Steps {
	if h.Session.multi.running || h.Scripted {
		return nil
	}
	if h.scratch.parts[0].done > 0 { // The session's state belongs to the first command of the batch.
		return new(searchcmd.Steps)
	}
	return &h.Session.request.steps
}

func (h *searchHost) EndStep() {
	if h.Session.conn.hurried.Load() {
		search.Abort(errClosingSoon)
	}
	h.planned.monitored = true // MONITOR shows only the last step.
	h.Session.stopAttempt(nextStep)
}

func (r *requestState) mayHaveCommittedStep() bool { return r.steps.Deleted > 0 }

// markPartialFailure turns the error reply at start into MAYBE, if earlier steps of its command may have been committed.
func (r *requestState) markPartialFailure(out *family.Reply, start int) {
	if !r.mayHaveCommittedStep() || start >= out.Len() || out.Bytes()[start] != '-' {
		return
	}
	end := out.Len()
	out.Raw([]byte("MAYBE only some of the index's documents were deleted: "))
	out.MoveTailBefore(start+1, end)
}

// interruptsSteps reports whether an outcome could take a command that has begun its steps to another node.
func (r *requestState) interruptsSteps(reason stopReason) bool {
	return r.mayHaveCommittedStep() && (reason == handOff || reason.leavesWaitToReplica())
}

// answerInterruptedSteps ends such a command.
func (s *Session) answerInterruptedSteps() {
	start := s.Out.Len()
	s.Out.Error(string(errStepsInterrupted))
	s.finishReplies(start, family.FlagWrite)
}
