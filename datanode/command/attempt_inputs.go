package command

import (
	"math"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// This file keeps a discarded attempt from changing the probability of a script's outcomes. Package attempt explains how.

// Seed implements attempt.ScriptInputs.
func (h *scriptCall) Seed() int32 { return int32(h.ctx.Sequence.Int64N(math.MaxInt32)) }

// IgnoreNextReply implements attempt.ScriptInputs.
func (h *scriptCall) IgnoreNextReply() { h.ignoresReply = true }

// BeforeVolatileRead implements attempt.ScriptInputs.
func (h *scriptCall) BeforeVolatileRead() error {
	if h.outer.planned.readVolatile {
		return nil
	}
	if err := h.requireRoom(); err != nil {
		return err
	}
	pastCalls := &h.script.History
	if !pastCalls.MayReadInAnyBatch() {
		if err := h.requireAlone(); err != nil {
			return err
		}
		pastCalls.NoteReadAlone()
	}
	h.outer.planned.readVolatile = true
	return nil
}

// requireAlone returns an error that restarts the script, unless it has a batch of its own and no budget.
func (h *scriptCall) requireAlone() error {
	switch {
	case h.outer.scratch.work.Limited():
		return work.ErrSpent
	case h.outer.shared:
		h.restart = true
		return errRestartBatch
	}
	return nil
}

// noteDiscarded is called if the script has got its own attempt discarded. If it has read a volatile input, its next calls avoid the cause.
func (h *scriptCall) noteDiscarded() {
	switch {
	case !h.outer.planned.readVolatile, h.causeRemembered:
	case h.panicked == store.Refusal{Err: store.ErrLockTaken}:
		h.script.Undeclared.Store(true)
	case !h.outer.scratch.requestIsAlone():
		h.script.History.NoteDiscarded()
	}
}

// noteDiscardedScripts is like scriptCall.noteDiscarded, for scripts that had ended when their request got its batch discarded. They
// may have used most of its budget or its quota, or have written keys that blocked clients wait for.
func (sc *scratch) noteDiscardedScripts(s *Session, plan []planned, wasAlone bool) {
	for i := range plan {
		switch p := &plan[i]; {
		case !p.readVolatile || p.script == nil:
		case !wasAlone:
			p.script.History.NoteDiscarded()
		case s.outcome.reason == waitRoom:
			sc.noteShortage(s, &p.script.History)
		}
	}
}
