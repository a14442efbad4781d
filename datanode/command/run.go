package command

import (
	"time"

	"github.com/tidwall/redcon"
)

// The way of a SET.
//
// The simple way is to execute one command at a time: lock the key, write, commit, reply. But the locks, the log entry and the commit
// cost more than the SET itself. So an event loop of package resp reads what has arrived on all its connections, and a Batcher
// (batcher.go) combines the commands into batches. A batch has one set of locks, one store transaction and one commit, and one part
// for each session. The functions below are in the order in which a SET passes them:
//
//  1. Offer takes the commands of one connection.
//  2. Route. planAndAdmit has each command looked up and checked (precheck.go), and asks where it runs (route.go). On the primary of
//     the key's shard, the SET runs here.
//  3. Admit. planAndAdmit then asks whether the commands must wait (admission.go). If not, offerPart adds them to their namespace's
//     group of writes.
//  4. Execute. When the loop has offered all connections, Batcher.Execute runs the groups. runFirstBatch locks the keys (batch.go), and
//     calls each command under a budget of work (batch_call.go). SET's function is in family/string.go. It writes rows into the
//     transaction and +OK into the session's reply buffer. The end of the round commits (batcher_round.go).
//  5. Outcome. The loop gets a BatchResult (batcher_result.go), and sends the replies once the log entry is as durable as the
//     namespace requires. If a request has no reply, its session's outcome says why (outcome.go).
//
// A request also stays on the loop while it waits for keys, for a preload, for other shards or for the primary. The exception is one
// that must wait for anything else, or has used up its budget (batch_interrupt.go). Offer refuses it, and Executor.Execute takes it
// through the same steps on a goroutine (run_goroutine.go).
//
// What must hold:
//
//   - No reply is sent before its batch is committed. If the commit fails, the error replaces the buffered replies of
//     the batch's data commands (batch_failure.go).
//   - A batch takes its locks before its first command, and later only free ones (store.LockKey), so no command waits for a lock.
//   - A batch sees one store and one view, and the view is at least as new as the data. The grant is checked against
//     that view, so a revoked token fails at the next batch.
//   - Every path releases the store handle exactly once, and before it waits for a client, a pause or a new primary. A change
//     of the node's role waits for all handles.
//   - A command is only tried again if it has certainly changed nothing.

// Offer adds a session's commands to the iteration, unless they have to wait for the disk or another process. It may add only the
// first of them (see BatchResult.Rests). With any other verdict than Added, none of the commands is answered.
func (b *Batcher) Offer(s *Session, cmds []redcon.Command) Verdict {
	preloads := s.batcher.preloads
	s.batcher = batcherState{writes: s.batcher.writes[:0], replyStart: s.Out.Len()}
	if s.outcome.reason == waitKeys {
		return b.offerBlocked(s, cmds)
	}
	if s.outcome.reason == waitShard {
		return b.pollRouted(s, cmds)
	}
	if s.outcome.reason == waitForwarded {
		return b.pollForwarded(s, cmds)
	}
	if s.streamed != nil {
		cmds = s.takeCallHeader(cmds)
	}
	if len(cmds) == 0 || !b.mayShareBatch(s) {
		return Refused
	}
	part := b.nextPart(len(b.groups)) // The plan decides the group, so the part begins in an unused one.
	part.session = s
	s.writes.sharedKnown = false
	s.batcher.planning = true
	verdict := b.offerPart(part, cmds, preloads)
	s.batcher.planning = false
	if verdict != Added {
		part.reset()
	}
	return verdict
}

// offerPart plans a session's commands into part, and adds it to its group. preloads is the number of preloads that were started for
// the commands.
func (b *Batcher) offerPart(part *batchPart, cmds []redcon.Command, preloads int) Verdict {
	s := part.session
	if !b.planAndAdmit(part, &b.candidate, cmds) {
		return Refused
	}
	if s.kind.has(onlyWrites) && s.countForwardable(part.plan) < len(part.plan) {
		return Refused
	}
	if b.mayForwardInLoop(part) {
		return b.startForwarded(part)
	}
	if part.mayRouteInLoop() {
		return b.startRouted(part)
	}
	if part.changesOnlySession() {
		if b.DeferWrites && len(part.plan) < len(cmds) { // The rest may be the EXEC of a transaction.
			return Deferred
		}
		b.offerAfterSessionCommands(part, cmds)
		return Added
	}
	kind, ok := b.chooseGroup(part)
	if !ok {
		return Refused
	}
	if b.DeferWrites && kind == groupWrites {
		return Deferred
	}
	if b.preloader.collect(b.ex, part, b.handle.Store(), preloads) {
		s.batcher.preloads = preloads + 1
		return OnDisk
	}
	b.addPlanned(part, cmds, kind)
	return Added
}

// planAndAdmit plans the leading commands that form one batch, and reports whether they may run now.
func (b *Batcher) planAndAdmit(part *batchPart, c *candidate, cmds []redcon.Command) bool {
	s := part.session
	if b.ex.countBeforeScriptWait(s, b.handle, cmds) < len(cmds) {
		return false
	}
	part.cmds = cmds
	part.reservePlan(len(cmds))
	part.plan = b.ex.plan(part.plan[:0], c, s, b.handle, cmds, len(cmds))
	if b.ex.countRunnableOrDelay(s, b.handle, part.plan, cmds) < len(part.plan) {
		s.stopAttempt(proceed) // Executor.Execute admits the commands again.
		return false
	}
	return true
}

// Execute executes the iteration's batches, except those that another goroutine has started. It calls done whenever replies are
// ready in the sessions' buffers. If waits is not nil, it is called before a batch has to wait in the store (see store.TxOptions).
func (b *Batcher) Execute(sc *BatchScratch, waits func(), done func(r BatchResult)) {
	sc.batcher = b
	sc.waits = waits
	sc.done = done
	sc.endRound() // A stalled worker may have left one open.
	for {
		i := int(b.next.Add(1)) - 1
		if i >= len(b.groups) {
			break
		}
		sc.executeGroup(&b.groups[i])
	}
	sc.endRound()
	sc.batcher = nil
	sc.waits = nil
	sc.done = nil
}

// executeGroup executes the commands of a group until its time slice is used up.
func (sc *BatchScratch) executeGroup(g *batchGroup) {
	timeLeft := timeSlice
	if sc.batcher.OneTenant {
		timeLeft = timeSliceOneTenant
	}
	for parts := g.parts; len(parts) > 0; {
		n, cost := g.nextRange(parts)
		for i := range parts[:n] {
			if timeLeft <= 0 || parts[i].session.AwaitsSubscribeBarrier() {
				parts[i].withdraw()
			}
		}
		timeLeft -= sc.start(g, parts[:n], cost, timeLeft)
		parts = parts[n:]
	}
}

// start executes the commands of some of a group's parts, and adds them to the round. It returns the part of timeLeft that
// their first batch has used.
func (sc *BatchScratch) start(g *batchGroup, parts []batchPart, cost int, timeLeft time.Duration) (used time.Duration) {
	b := sc.batcher
	oneShard := g.ns != nil || bindToOneShard(parts)
	if !oneShard { // Such a batch commits by itself, in executeRemaining.
		cost = roundCostMax
	}
	if cost > roundCostMax/2 {
		sc.endRound()
	}
	r := b.takeRange()
	r.assign(g, parts, sc.waits)
	r.limitWork(b.ex)
	r.timeSlice = timeLeft
	switch {
	case r.commands == 0:
	case g.kind == groupPublishes:
		b.ex.runRecovering(r, func() {
			for i := range parts {
				b.publishLeading(&r.scratch, &parts[i])
			}
		})
	case oneShard:
		b.ex.runRecovering(r, func() { sc.runFirstBatch(r) })
	}
	used = r.ownWork.Used
	full := b.addToRound(r, cost+int(used.Microseconds()))
	if full {
		sc.endRound()
	}
	return used
}

// runFirstBatch runs as many of the commands as fit into one batch. It leaves a small commit to the end of the round.
func (sc *BatchScratch) runFirstBatch(r *partRange) {
	e, first := sc.batcher.ex, &r.first
	n := countPartsInBatch(r.parts, e.limits.RunBytes)
	*first = batch{ex: e, sc: &r.scratch, parts: r.parts[:n], handle: sc.batcher.handle, data: true}
	began := e.elapsed()
	if !first.begin(false) {
		sc.endRound()
		began = e.elapsed()
		if !first.begin(true) {
			r.abandon(first.parts)
			return
		}
	}
	inSet := false
	first.err = r.callAndMeasure(first.parts)
	if first.err == nil && !r.hasManyRows(first.parts) { // A commit that is charged must be the batch's own.
		inSet, first.err = prepareForSet(first, roundTxBytesMax)
	}
	r.step = stepCommit
	if !inSet {
		r.step = stepFinish
		first.commitAndUnlock()
	}
	r.took = e.elapsed() - began
}
