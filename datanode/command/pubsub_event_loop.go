package command

import (
	"context"
	"fmt"
	"runtime/debug"

	"github.com/tidwall/redcon"
)

// loopPublishCostMax limits the work that one session's PUBLISH commands may cause in an iteration of an event loop. The unit
// is that of Hub.DeliveryCost.
const loopPublishCostMax = 512

// Publish executes a session's leading PUBLISH and SPUBLISH commands, and returns their number and their cost, roughly in
// microseconds. It stops before a command that must wait, is refused, or would delay the event loop; the caller must pass the
// rest to Executor.Execute. The caller must already have waited for other connections' SUBSCRIBE commands (see
// Session.SetSubscribeBarrier). Several goroutines may call Publish between Begin and End. Publish calls stalls if it is about
// to wait for another goroutine's delivery.
//
// The commands join no batch, because a batch may be executed again, and a message can't be taken back.
func (b *Batcher) Publish(s *Session, cmds []redcon.Command, stalls func()) (n, cost int) {
	e := b.ex
	s.pubsub.synced, s.writes.sharedKnown = true, false
	defer func() {
		s.pubsub.synced, s.batcher.planning = false, false
		s.activity.commands.Add(uint64(n))
		if r := recover(); r != nil {
			e.log.Error("batch panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
			s.conn.drop = true
		}
	}()
	for ; n < len(cmds) && b.mayShareBatch(s); n++ {
		cmd, part := cmds[n:n+1], &s.scratch.get().parts[0]
		s.batcher.planning = true
		part.plan = e.plan(part.plan[:0], &s.scratch.get().candidate, s, b.handle, cmd, 1)
		p := &part.plan[0]
		if p.kind != kindStandalone || p.flags&publishes != publishes {
			break
		}
		if s.ns.state.hub.Busy() {
			stalls()
		}
		cost += s.ns.state.hub.DeliveryCost(cmd[0].Args[1], cmd[0].Args[2])
		// Admission may turn the command into a refusal, which only Executor.Execute clears from the session's request state.
		if cost > loopPublishCostMax || e.countRunnableOrDelay(s, b.handle, part.plan, cmd) == 0 || p.kind != kindStandalone {
			s.stopAttempt(proceed) // Executor.Execute admits the command again.
			break
		}
		start := s.Out.Len()
		e.executeStandalone(context.Background(), s, b.retainHandle(), cmd, part.plan)
		s.finishReplies(start, p.flags)
		e.stats.countErrors(s)
	}
	e.logOverflowed(s)
	return n, cost
}
