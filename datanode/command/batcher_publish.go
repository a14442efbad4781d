package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
)

// PUBLISH on an event loop.
//
// The messages of a transaction or a script are delivered after the commit, so these requests share batches like any other. A plain
// PUBLISH joins no batch, because it delivers at once, and a batch may be executed again. Its cost is known in advance, so it is
// never interrupted (pubsub_cost.go).

// isPlainPublish reports whether the planned command is PUBLISH or a variant, outside a transaction.
func (p *planned) isPlainPublish() bool {
	return p.kind == kindStandalone && p.flags&publishes == publishes
}

// publishLeading executes the PUBLISH commands at the start of the part's offer.
func (b *Batcher) publishLeading(sc *scratch, part *batchPart) {
	e, s := b.ex, part.session
	for part.hasCommandsLeft() && !sc.timeSliceIsUp() {
		if !e.affordsPublish(sc, s, part.cmds[0].Args) {
			s.request.ownBatch = true // The next offer is refused.
			break
		}
		start := s.Out.Len()
		e.executeStandalone(context.Background(), s, b.retainHandle(), part.cmds[:1], part.plan)
		s.finishReplies(start, part.plan[0].flags)
		e.stats.countErrors(s)
		part.answered++
		if !b.planNextPublish(sc, part) {
			break
		}
	}
	part.withdraw()
}

// planNextPublish plans the first unanswered command, and reports whether that is a PUBLISH that may run now.
func (b *Batcher) planNextPublish(sc *scratch, part *batchPart) bool {
	s, rest := part.session, part.offered[part.answered:]
	if len(rest) == 0 || !b.mayShareBatch(s) {
		return false
	}
	s.batcher.planning = true
	admitted := b.planAndAdmit(part, &sc.candidate, rest[:1])
	s.batcher.planning = false
	return admitted && part.plan[0].isPlainPublish()
}

// affordsPublish reports whether the messages of a PUBLISH can be delivered within a request's budget.
func (e *Executor) affordsPublish(sc *scratch, s *Session, args [][]byte) bool {
	sc.announceWaitIfBusy(&s.ns.state.hub)
	cost := publishCost(&s.ns.state.hub, args)
	if cost > e.requestBudget() {
		return false
	}
	sc.work.Used += cost
	s.batcher.heavy = cost > heavyCommandTime
	return true
}

// announceWaitIfBusy tells an event loop if the batch is about to wait for another goroutine's delivery.
func (sc *scratch) announceWaitIfBusy(hub *pubsub.Hub) {
	if sc.onWait != nil && hub.Busy() {
		sc.onWait()
	}
}
