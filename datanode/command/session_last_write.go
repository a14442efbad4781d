package command

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/internal/replica/readbarrier"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A session remembers the log position of its last write: reads on a replica wait for that entry, and WAIT counts the
// replicas that have it. A Redis client loses its connection when the primary fails. Here the connection survives a
// failover, which may have truncated the entry from the log and reused its index. So the session also remembers the
// epoch, and the group's table of epochs shows whether the entry still exists.
//
// A client with a pool writes on one connection and reads on another. So a replica also remembers the last write that
// it has forwarded for each namespace. A pipeline looks at that position once, because its reads must only see the
// writes that were acknowledged before they were sent. If it looked again after each wait, a steady writer would starve it.
// The same holds for the last write for which WAIT may have counted this replica (package readbarrier).

const (
	errWriteLost         = Error("MAYBE a failover may have lost earlier writes of this connection")
	errCountedNotApplied = Error("ERR this replica has not applied the namespace's last write before WAIT yet, try again")
)

// sessionWrites are the log positions of a session's recent writes.
type sessionWrites struct {
	awaited       position.Entry // The last forwarded write. Reads on a replica wait until it is applied.
	last          position.Entry // The write that WAIT waits for.
	previousEpoch position.Entry // The last write of an earlier epoch.
	formerIndex   uint64         // The last write to a namespace that the session has left.

	shared      position.Entry // The namespace's last forwarded write when the current pipeline began. Reads wait for it too.
	counted     position.Entry // Likewise, the namespace's read barrier.
	sharedKnown bool           // shared and counted have been set for the current pipeline.
}

// clearReadBarrier makes the reads of a session that leaves its namespace wait for nothing of that namespace.
func (w *sessionWrites) clearReadBarrier() {
	w.clearAwaited()
	w.sharedKnown = false
	w.formerIndex = w.last.Index
}

func (w *sessionWrites) clearAwaited() {
	w.awaited = position.Entry{}
	w.shared = position.Entry{}
	w.counted = position.Entry{}
}

// recordWrite records the session's latest write. WAIT also covers all earlier writes, so the session remembers its
// last write of the previous epoch too. If a failover has lost that earlier write, it is not overwritten until WAIT has
// reported the loss.
func (s *Session) recordWrite(w position.Entry) {
	if w.Epoch != s.writes.last.Epoch && !s.writes.previousEpoch.IsLost(s.group()) {
		s.writes.previousEpoch = s.writes.last
	}
	s.writes.last = s.writes.last.Merge(w)
}

// noteForwardedReply makes the session's next reads wait until this replica has applied what a forwarded command read
// or wrote on the primary. After a write, the reads of the namespace's other sessions wait too.
func (s *Session) noteForwardedReply(r *ForwardReply, g *atollpb.Group, writes bool) {
	if r.Index == 0 {
		return
	}
	w := position.Entry{Index: r.Index, Epoch: r.Epoch, History: g.GetHistoryId()}
	if s.writes.awaited = s.writes.awaited.MergeUnordered(w, g); writes {
		s.recordWrite(w)
		s.ns.state.forwarded.Record(w, g)
	}
}

// awaitApplied waits until this replica has applied the entry at index, for at most ApplyTimeout. It first waits until
// the replica has dropped any lost entries, since one of them could have the same index.
func (e *Executor) awaitApplied(ctx context.Context, s *Session, index uint64) error {
	ctx, done := s.conn.withTimeout(ctx, e.limits.ApplyTimeout)
	defer done()
	for {
		handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
		if err != nil {
			return err
		}
		forked := position.Applied(handle.Store()).IsLost(handle.Group())
		handle.Release()
		if !forked {
			return e.node.WaitApplied(ctx, index)
		}
		if sleep(ctx, retryBackoffMin, nil, nil) != nil || s.conn.hurried.Load() {
			return errNotApplied
		}
	}
}

// hasUnappliedWrite reports whether this node has yet to apply a write that the current pipeline's reads must see.
func (s *Session) hasUnappliedWrite(handle StoreHandle, barriers *readbarrier.Set) bool {
	w := &s.writes
	if !w.sharedKnown && s.ns.state != nil {
		w.shared, w.sharedKnown = s.ns.state.forwarded.Unapplied(handle), true
		w.counted = position.Entry(barriers.Of(s.ns.state.id))
	}
	own, shared := position.IsUnapplied(&w.awaited, handle), position.IsUnapplied(&w.shared, handle)
	counted := position.IsUnapplied(&w.counted, handle)
	return own || shared || counted
}

// failWaitIfWritesLost replaces the reply to WAIT or WAITAOF with a MAYBE error if a failover has lost one of the session's
// writes. start is the offset at which the reply begins. The check uses a view acquired after the reply was made, so
// the view includes any failover before the reply. For a command that a replica has forwarded, the replica makes this
// check.
func (e *Executor) failWaitIfWritesLost(s *Session, p *planned, start int) {
	if !p.cmd.isWait() || s.kind.has(servesReplica) || p.failed || s.Out.Len() == start {
		return
	}
	g := s.group()
	if handle, err := e.node.Acquire(s.auth.grant.NamespaceID); err == nil {
		g = handle.Group()
		handle.Release()
	}
	if s.writes.previousEpoch.IsLost(g) || s.writes.last.IsLost(g) {
		s.writes.previousEpoch, s.writes.last.Index = position.Entry{}, s.writes.last.SurvivingIndex(g)
		s.Out.Truncate(start)
		s.Out.Error(string(errWriteLost))
		p.failed = true
	}
}

// awaitForwardedWrites waits until this replica has applied the writes that hasUnappliedWrite has found, and then returns 0 so
// that the commands are planned again. If the wait fails, it refuses all planned commands, and returns their number.
func (e *Executor) awaitForwardedWrites(ctx context.Context, s *Session) int {
	w, plan := &s.writes, s.scratch.get().parts[0].plan
	err := e.wait(ctx, s, waitOwnWrite, 0, func(ctx context.Context) error {
		for { // A new view may show that a failover has lost the writes, whose indexes an idle group would never reach.
			changed := e.node.Changed()
			handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
			if err != nil {
				return err
			}
			unapplied := s.hasUnappliedWrite(handle, e.barriers)
			handle.Release()
			if !unapplied {
				return nil
			}
			err = position.WaitInView(ctx, changed, func(ctx context.Context) error {
				return e.awaitApplied(ctx, s, max(w.awaited.Index, w.shared.Index, w.counted.Index))
			})
			if !errors.Is(err, position.ErrNewView) {
				return err
			}
		}
	})
	if s.conn.drop {
		return 0
	}
	// A primary that is gone may never send the write. The replica must then serve its data to the other connections,
	// which would otherwise fail until an operator chooses a new primary. A read barrier stays, because WAIT has promised its write.
	if err == nil || !s.conn.hurried.Load() && !e.node.Facts().SourceUp {
		s.ns.state.forwarded.Forget(w.shared)
	}
	if err == nil {
		w.clearAwaited()
		return 0
	}
	refusal := waitRules[waitOwnWrite].refusal(err)
	if w.awaited.Index == 0 && w.counted.Index != 0 {
		refusal = errCountedNotApplied
	}
	start := s.Out.Len()
	for i := range plan {
		if plan[i].kind != kindRefused {
			plan[i].refusal = string(refusal)
		}
		s.replyRefusal(&plan[i])
	}
	s.finishReplies(start, plan[0].flags)
	return len(plan)
}
