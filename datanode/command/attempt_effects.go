package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/attempt"
	"github.com/atolldb/atoll/datanode/store"
)

// This file holds back what a batch shows outside the store, until it is known that its requests won't run again. A batch that has
// called commands ends with either showEffects or discardEffects. Requests that fail for good have run once, so they are shown too.

// batchEffects is what a batch has yet to show.
type batchEffects struct {
	own     attempt.Journal
	outer   *attempt.Journal // In a batch over several shards, the journal that all shards use, so that it keeps the commands' order.
	scripts scriptStats
}

func (sc *scratch) journal() *attempt.Journal {
	if sc.effects.outer != nil {
		return sc.effects.outer
	}
	return &sc.effects.own
}

// requestIsAlone reports whether the running request has a batch of its own and no budget.
func (sc *scratch) requestIsAlone() bool { return !sc.ctx.shared && !sc.work.Limited() }

// addEffect holds an effect until the batch ends. sc is nil for a call outside any batch, whose effects are shown at once.
func (sc *scratch) addEffect(effect attempt.Effect) {
	if sc == nil {
		effect.Show()
		return
	}
	journal := sc.journal()
	journal.Add(effect)
	if journal.IsFull() && sc.requestIsAlone() { // Any other batch ends, or restarts its script.
		journal.ShowEarly()
	}
}

// mayReadEffects reports whether the command, such as INFO or SLOWLOG, must see what its transaction or script has done before.
func (p *planned) mayReadEffects() bool {
	return p.flags&family.FlagSession != 0 && p.cmd.Group == "server"
}

// showEffectsEarly shows what the running request has done so far, if it is alone.
func (sc *scratch) showEffectsEarly() {
	if sc.requestIsAlone() {
		sc.effects.own.ShowEarly()
		sc.effects.scripts.count(&sc.ctx.ex.stats)
	}
}

// showEffectsBeforeCommit is called when the batch's commands have ended with err. It handles the effects that must precede the commit.
func (sc *scratch) showEffectsBeforeCommit(s *Session, err error) {
	if sc.multiShard != nil {
		for _, sb := range sc.multiShard.shards {
			sb.own.showEffectsBeforeCommit(s, err)
		}
		return
	}
	if err == nil && sc.ctx.changes != nil {
		sc.changes.SendHeld()
	}
	// A request that waits for room shouldn't get the keys evicted that it has just used.
	if sc.ctx.Tx != nil && (err == nil || s.outcome.reason == waitRoom) {
		store.RecordAccesses(&sc.tx)
	}
}

// showEffectsUnderLocks is called after the commit, so that MONITOR shows the commands on a key in the order of their execution. It
// leaves out a batch without writes that may still be repeated, because of another shard or a missing lease.
func (sc *scratch) showEffectsUnderLocks() {
	if sc.tx.Wrote() || sc.effects.outer == nil && sc.ctx.handle.Store().IsDurable(0, store.Async) {
		sc.journal().Show()
	}
}

func (e *Executor) showEffects(sc *scratch) {
	sc.effects.own.Show()
	if len(sc.effects.scripts) > 0 {
		sc.effects.scripts.count(&e.stats)
		clear(sc.effects.scripts)
		sc.effects.scripts = sc.effects.scripts[:0]
	}
}

func (sc *scratch) discardEffects() {
	sc.effects.own.Discard()
	sc.effects.scripts.discard()
}
