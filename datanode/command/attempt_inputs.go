package command

import (
	"math"

	"github.com/atolldb/atoll/datanode/internal/work"
	"github.com/atolldb/atoll/datanode/store"
)

// This file keeps a discarded attempt from changing the probability of a script's outcomes. Package attempt explains how.

// Seed implements attempt.ScriptInputs.
func (h *scriptCall) Seed() int32 { return int32(h.ctx.Sequence.Int64N(math.MaxInt32)) }

// IgnoreNextReply implements attempt.ScriptInputs.
func (h *scriptCall) IgnoreNextReply() { h.ignoresReply = true }

// BeforeVolatileRead implements attempt.ScriptInputs.
func (h *scriptCall) BeforeVolatileRead() error {
	history := &h.script.History
	if !h.outer.planned.readVolatile && !history.MayReadInAnyBatch() {
		if err := h.requireAlone(); err != nil {
			return err
		}
		history.NoteReadAlone()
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

// noteTransactionDiscarded is like scriptCall.noteDiscarded, for the scripts of a transaction that a later command has ended. They
// may have used most of its budget or its quota.
func (part *batchPart) noteTransactionDiscarded() {
	for i := range part.plan {
		if p := &part.plan[i]; p.readVolatile && p.script != nil {
			p.script.History.NoteDiscarded()
		}
	}
}
