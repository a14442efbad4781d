package command

import "github.com/atolldb/atoll/datanode/command/family"

// Transactions in cross-connection batches.
//
// MULTI and the commands that it queues need no lock, so Offer executes them at once, with the same functions as
// Executor.Execute. The queued commands then join a batch as one part, in place of their EXEC. A batch commits all of its parts or
// none, so the transaction is atomic. What must hold:
//
//   - If the server refuses one of the commands, or the batch must be split for another reason, the batch is discarded.
//     Executor.Execute then runs the transaction again, and writes the error if there is one. Only a transaction whose
//     connection is closing gets its error at once (batchPart.finalErr).
//   - A transaction with watched keys never shares a batch, because it wouldn't notice the uncommitted writes of earlier parts.
//   - Its commands are short data commands, and no monitor sees them, so discarding them leaves no trace.

// retainQueued is the number of short commands for which a session keeps the memory between transactions: less than 2 KiB.
const retainQueued = 8

// opensTransaction reports whether the planned command is MULTI.
func (p *planned) opensTransaction() bool { return p.kind == kindStandalone && p.cmd.Name == "multi" }

// executeQueueing executes the part's planned commands if they only open a transaction or are queued in one, and reports whether it
// has done so.
func (b *Batcher) executeQueueing(part *batchPart) bool {
	s := part.session
	switch {
	case s.multi.open:
		for i := range part.plan {
			if kind := part.plan[i].kind; kind != kindQueue && kind != kindRefused {
				return false
			}
		}
	case part.plan[0].opensTransaction():
		part.plan[0].kind = kindPlain
	default:
		return false
	}
	sc := &b.queueing
	sc.crossConnection, sc.parts[0] = true, *part
	b.ex.runBatchTx(sc, sc.parts[:], b.handle, false)
	part.done, sc.parts[0] = sc.parts[0].done, batchPart{}
	s.activity.commands.Add(uint64(part.done))
	return true
}

// planTransaction replaces the part's EXEC with the queued commands, and reports whether they may share a batch.
func (b *Batcher) planTransaction(part *batchPart) bool {
	s, t := part.session, &part.session.multi
	if t.aborted || t.moved || t.watched.Len() > 0 || s.primary.watches > 0 || s.place.watchLost || s.PushQueue() != nil ||
		len(t.cmds) == 0 || len(t.cmds) > b.ex.limits.RunCommands || t.flags&family.FlagScript != 0 ||
		b.ex.sessions.monitors.HasMonitorFor(&s.auth.grant) {
		return false
	}
	part.exec, part.cmds, part.isMulti = part.plan[0], t.cmds, true
	t.running = true // Otherwise the commands would be planned for queueing.
	part.plan = b.ex.plan(part.plan[:0], &b.candidate, s, b.handle, t.cmds, len(t.cmds))
	t.running = false
	for i := range part.plan {
		if part.plan[i].kind != kindData {
			return false
		}
	}
	return len(part.plan) == len(t.cmds)
}

// finishTransaction ends a transaction whose reply is written, and accounts for its EXEC.
func (part *batchPart) finishTransaction(n *nodeStats) {
	s := part.session
	part.plan[0] = part.exec
	part.plan[0].failed = s.Out.Len() > part.replyStart && s.Out.Bytes()[part.replyStart] == '-'
	exec := batchPart{session: s, cmds: part.offered[:1], plan: part.plan[:1], replyStart: part.replyStart, done: 1}
	n.recordSessionCommands(&exec, part.took)
	part.answered = 1
	part.withdraw()
	ended := s.multi
	if s.discardMulti(); cap(ended.cmds) <= retainQueued && cap(ended.args) <= 4*retainQueued && cap(ended.raw) <= 64*retainQueued {
		clear(ended.cmds) // Data commands keep no references to their arguments, so the next transaction can reuse the memory.
		clear(ended.args)
		s.multi.cmds, s.multi.raw, s.multi.args = ended.cmds[:0], ended.raw[:0], ended.args[:0]
	}
}
