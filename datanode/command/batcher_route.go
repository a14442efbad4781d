package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/tidwall/redcon"
)

// An event loop sends commands to other shards itself, and offers them again when replies arrive. In between, waitShard is
// the session's outcome. If the round has to wait for more than its replies, Executor.Execute finishes it on a goroutine.

// mayRouteInLoop reports whether an event loop may route the part's commands. Tracking clients need routeClient.run.
func (part *batchPart) mayRouteInLoop() bool {
	s := part.session
	if part.plan[0].kind != kindRouted || len(part.plan) > retainCommands {
		return false
	}
	if !s.kind.has(servesClient) || s.PushQueue() != nil {
		return false
	}
	for i := range part.plan {
		p := &part.plan[i]
		if p.needsOwnRound() || p.flags&family.FlagBlocking != 0 {
			return false
		}
		if p.flags&family.FlagScript != 0 && p.script == nil { // It may have to be compiled first.
			return false
		}
	}
	return true
}

// AwaitShards calls done when other shards or the primary have replied to a session for which Offer has returned Routed, possibly
// before it returns. done must not block. The caller offers the commands again in a later iteration.
func (b *Batcher) AwaitShards(s *Session, done func()) {
	if s.outcome.reason == waitForwarded {
		s.writeStream.stream.Notify(done)
		return
	}
	s.route.router.Notify(done)
}

// startRouted implements Offer for a part for which mayRouteInLoop is true.
func (b *Batcher) startRouted(part *batchPart) Verdict {
	s, cmds := part.session, part.cmds
	c := b.ex.routeClientOf(s)
	admitted := c.checkLimits(part.plan, nextRound(cmds[:len(part.plan)]))
	if len(admitted) == 0 {
		return b.addAnswered(s, cmds, 1)
	}
	c.planCopy = append(c.planCopy[:0], part.plan...)
	c.addRequests(admitted, c.planCopy, nil)
	s.conn.awaitsShards.Store(true)
	s.route.router.Start(s.auth.view, c.settings())
	s.stopAttempt(waitShard)
	return b.pollRouted(s, cmds)
}

// pollRouted implements Offer for a session whose commands have been sent.
func (b *Batcher) pollRouted(s *Session, cmds []redcon.Command) Verdict {
	switch progress := s.route.router.Poll(); {
	case progress == route.MayWait || s.PushQueue() != nil:
		return Refused
	case progress == route.Pending:
		return Routed
	}
	s.stopAttempt(proceed)
	s.output.flush = func() error { return nil } // The event loop sends all replies together.
	n := s.route.client.finish(context.Background())
	s.output.flushed = 0
	return b.addAnswered(s, cmds, n)
}

// addAnswered adds a session whose first n commands have their replies.
func (b *Batcher) addAnswered(s *Session, cmds []redcon.Command, n int) Verdict {
	b.ex.finishAttempt(context.Background(), s, cmds, n)
	part := b.nextPart(len(b.groups))
	part.session = s
	part.offered = cmds
	part.answered = n
	b.add(part, groupAnswered)
	return Added
}
