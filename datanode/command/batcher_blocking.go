package command

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/command/internal/notify/blocking"
	"github.com/tidwall/redcon"
)

// Blocked clients without a goroutine.
//
// A command such as BLPOP runs in a cross-connection batch like any other. If it blocks, it stays unanswered, with waitKeys as its
// session's outcome, and the event loop offers it again whenever its waiter signals. The Batcher answers the two ordinary ends of
// a wait: the command was served, or it has timed out. For every other end it refuses the offer, and Executor.Execute continues
// the same wait on a goroutine.
//
// While the waiter is queued, other goroutines may serve it, and read the session's grant and namespace to do so. These must
// therefore not be renewed until the wait has ended.

// suspendAfter is how long a command blocks on its connection's goroutine before Executor.Execute returns without a reply. It is
// long enough that moving the connection to an event loop and back costs little in comparison.
const suspendAfter = 100 * time.Millisecond

// Suspension lets a session's blocked command wait without a goroutine.
type Suspension struct {
	// Wake is called when a command for which Offer has returned Blocked must be offered again. It runs under locks, so it must
	// not block. If Wake is nil, commands only wait inside Executor.Execute.
	Wake func()
	// Immediate makes Executor.Execute return as soon as a command has blocked, instead of after suspendAfter.
	Immediate bool
	cmds      []redcon.Command
}

// Take returns the commands that Executor.Execute has left unanswered because the first is blocked. The caller offers them to a
// Batcher, or passes them to Execute again, which then waits to the end.
func (p *Suspension) Take() (cmds []redcon.Command) {
	cmds = p.cmds
	p.cmds = nil
	return cmds
}

// CopyOfBlocked returns a copy of cmds that doesn't refer to the connection's buffer, if they consist of the session's blocked
// command and that is short. Otherwise it returns nil.
func CopyOfBlocked(s *Session, cmds []redcon.Command) []redcon.Command {
	if call := &s.block.waiter.Load().Call; len(cmds) == 1 && call.copied != nil {
		return []redcon.Command{{Raw: call.copied, Args: call.args}}
	}
	return nil
}

// offerBlocked implements Offer for a session whose first command is blocked.
func (b *Batcher) offerBlocked(s *Session, cmds []redcon.Command) Verdict {
	w := s.block.waiter.Load()
	if s.conn.ending() || s.conn.closed.Load() || s.conn.hurried.Load() {
		return Refused
	}
	if s.PushQueue() != nil || s.Suspension.Wake == nil {
		return Refused
	}
	if w.Watch(s.Suspension.Wake, b.ex.env.Clock) {
		w.Call.suspended = true
		return Blocked
	}
	call := &w.Call
	start := s.Out.Len()
	kind := groupAnswered
	switch state, refusal := w.State(); {
	case state == blocking.Served && call.servedInEpochOf(b.handle):
		call.writeReply(b.ex)
		kind = groupServed
		s.batcher.served = true
	case state == blocking.Ended && refusal == noRefusal && w.ArgsAfterTimeout() == 0:
		s.Out.NullArray()
	default:
		return Refused
	}
	s.stopAttempt(proceed)
	call.finishReply(b.ex, start)
	b.ex.finishAttempt(context.Background(), s, cmds, 1)
	part := b.nextPart(len(b.groups))
	part.session = s
	part.offered = cmds
	part.answered = 1
	s.batcher.writes = append(s.batcher.writes, false)
	g := b.add(part, kind)
	g.awaitIndex = max(g.awaitIndex, call.dependsOn)
	return Added
}

// servedInEpochOf reports whether the handle's store has served the command as the primary, and is still in that epoch.
func (c *blockedCall) servedInEpochOf(handle StoreHandle) bool {
	if c.unconfirmed || !handle.Primary() {
		return false
	}
	data := handle.Store()
	return c.session.ns.store == data && c.entry == position.In(data, c.entry.Index)
}

// withdrawBlocked is called for a cross-connection batch that has failed. Its blocked commands must not be executed again, because
// another batch may be serving them by now. But they may have missed elements that the failed batch had taken, so they retry.
func (e *Executor) withdrawBlocked(parts []batchPart) {
	for i := range parts {
		part := &parts[i]
		w := part.session.block.waiter.Load()
		if w == nil || !part.hasCommandsLeft() { // An earlier attempt of the batch may have withdrawn the part.
			continue
		}
		w.RequestRetry()
		part.done = 1                          // The command may have been interrupted after it has blocked.
		e.stats.recordSessionCommands(part, 0) // A retry isn't counted.
		part.withdraw()
	}
}
