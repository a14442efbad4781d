package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/tidwall/redcon"
)

// Transactions in cross-connection batches.
//
// MULTI and the commands that it queues need no lock, so Offer executes them at once, with the same functions as
// Executor.Execute. The queued commands then join a batch as one part, in place of their EXEC. A batch commits all of its parts or
// none, so the transaction is atomic. What must hold:
//
//   - If the server refuses one of the commands, or the batch must be split for another reason, the batch is discarded.
//     Executor.Execute then runs the transaction again, and writes the error if there is one. Only a transaction whose
//     connection is closing gets its error at once (batchPart.finalErr).
//   - Watches notice only committed writes. So a batch ends before a transaction if it has already used a watched key.
//   - The commands don't change the session, and no monitor sees them, so discarding them leaves no trace.

// retainQueued is the number of short commands for which a session keeps the memory between transactions: less than 2 KiB.
const retainQueued = 8

// changesOnlySession reports whether the part's planned commands need no lock, because they are queued in a transaction or have
// FlagOwnSession.
func (part *batchPart) changesOnlySession() bool {
	s, first := part.session, &part.plan[0]
	if first.kind == kindStandalone {
		return first.flags&family.FlagOwnSession != 0 && s.primary.session == nil // Closing that session may wait.
	}
	if !s.multi.open {
		return false
	}
	for i := range part.plan {
		p := &part.plan[i]
		if p.kind != kindQueue && p.kind != kindRefused {
			return false
		}
		if p.kind == kindQueue && p.cmd.Traits&family.TraitReplyMode != 0 { // Its EXEC needs a goroutine: see holdsQueuedReplies.
			return false
		}
	}
	return true
}

// executeSessionCommands executes a part for which changesOnlySession is true, and returns the number of commands answered.
func (b *Batcher) executeSessionCommands(part *batchPart) int {
	if part.plan[0].kind == kindStandalone {
		part.plan[0].kind = kindPlain
	}
	sc := &b.queueing
	sc.crossConnection = true
	sc.parts[0] = *part
	b.ex.runBatchTx(sc, sc.parts[:], b.handle, false)
	answered := sc.parts[0].done
	sc.parts[0] = batchPart{}
	part.session.activity.commands.Add(uint64(answered))
	return answered
}

// planTransaction replaces the part's EXEC with the queued commands, and reports whether they may share a batch.
func (b *Batcher) planTransaction(part *batchPart) bool {
	s, t := part.session, &part.session.multi
	switch {
	case t.aborted, t.moved, s.primary.watches > 0, s.place.watchLost: // EXEC executes nothing.
		return false
	case len(t.cmds) > b.ex.limits.RunCommands, t.watched.Len() > b.ex.limits.RunCommands:
		return false
	case s.PushQueue() != nil, b.ex.sessions.monitors.HasMonitorFor(&s.auth.grant):
		return false
	}
	part.exec = part.plan[0]
	part.cmds = t.cmds
	part.isMulti = true
	t.running = true // Otherwise the commands would be planned for queueing.
	part.reservePlan(len(t.cmds))
	part.plan = b.ex.plan(part.plan[:0], &b.candidate, s, b.handle, t.cmds, len(t.cmds))
	t.running = false
	for i := range part.plan {
		if !part.plan[i].takesEffectAtCommit() {
			return false
		}
	}
	return len(part.plan) == len(t.cmds) && usesData(part.plan)
}

// takesEffectAtCommit reports whether a transaction's planned command leaves no trace if its batch is discarded.
func (p *planned) takesEffectAtCommit() bool {
	if p.kind != kindPlain {
		return p.kind == kindData
	}
	return p.flags&publishes == publishes || p.flags&(family.FlagSession|family.FlagNetwork) == 0
}

// skipTransaction answers an EXEC whose watched keys have changed.
func (part *batchPart) skipTransaction() {
	part.session.Out.NullArray()
	part.watchChanged = true
	part.plan = append(part.plan[:0], planned{end: part.session.Out.Len()}) // The statistics count no command for it.
	part.done = 1
}

// finishTransaction ends a transaction whose reply is written, and accounts for its EXEC.
func (part *batchPart) finishTransaction(n *nodeStats) {
	s := part.session
	part.plan[0] = part.exec
	part.plan[0].failed = s.hasErrorAt(part.replyStart)
	exec := batchPart{session: s, cmds: part.offered[:1], plan: part.plan[:1], replyStart: part.replyStart, done: 1}
	n.recordSessionCommands(&exec, part.took)
	part.answered = 1
	part.withdraw()
	ended := s.multi
	s.discardMulti()
	if cap(ended.cmds) <= retainQueued && cap(ended.args) <= 4*retainQueued && cap(ended.raw) <= 64*retainQueued {
		clear(ended.cmds) // Data commands keep no references to their arguments, so the next transaction can reuse the memory.
		clear(ended.args)
		s.multi.cmds = ended.cmds[:0]
		s.multi.raw = ended.raw[:0]
		s.multi.args = ended.args[:0]
	}
}

// offerAfterSessionCommands executes the leading commands that change only the session, and adds the part. The commands that
// follow join a batch if they can do so at once. Otherwise the caller offers them again.
func (b *Batcher) offerAfterSessionCommands(part *batchPart, cmds []redcon.Command) {
	s := part.session
	admitted := true
	for admitted && part.changesOnlySession() {
		cmds = cmds[b.executeSessionCommands(part):]
		admitted = len(cmds) > 0 && !s.conn.ending() && b.planAndAdmit(part, &b.candidate, cmds)
	}
	if admitted && !s.namespaceIn(b.handle.Store()).WantsPreload() {
		if kind, ok := b.chooseGroup(part); ok {
			b.addPlanned(part, cmds, kind)
			return
		}
	}
	part.withdraw()
	b.addPlanned(part, cmds, groupAnswered)
}
