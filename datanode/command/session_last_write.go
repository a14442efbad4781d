package command

import (
	"context"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store"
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

const errWriteLost = Error("MAYBE a failover may have lost earlier writes of this connection")

// sessionWrites are the log positions of a session's recent writes.
type sessionWrites struct {
	awaited       logPosition // The last forwarded write. Reads on a replica wait until it is applied.
	last          logPosition // The write that WAIT waits for.
	previousEpoch logPosition // The last write of an earlier epoch.

	shared      logPosition // The namespace's last forwarded write when the current pipeline began. Reads wait for it too.
	sharedKnown bool        // shared has been set for the current pipeline.
}

// forgetAwaited makes the reads of a session that leaves its namespace wait for nothing of that namespace.
func (w *sessionWrites) forgetAwaited() {
	w.awaited, w.shared, w.sharedKnown = logPosition{}, logPosition{}, false
}

// forwardedWrite is the last write that this node has forwarded for a namespace, on any connection.
type forwardedWrite struct {
	at atomic.Pointer[logPosition] // Nil once the write is known to be applied, and so nearly always on a primary.
}

// note records a forwarded write. Replies arrive in any order, also across a failover.
func (f *forwardedWrite) note(w logPosition, g *atollpb.Group) {
	for {
		old, merged := f.at.Load(), w
		if old != nil {
			merged = old.cover(w, g)
		}
		if f.at.CompareAndSwap(old, &merged) {
			return
		}
	}
}

// forget ends the waiting for write w, unless a later write has been forwarded.
func (f *forwardedWrite) forget(w logPosition) {
	if at := f.at.Load(); at != nil && *at == w {
		f.at.CompareAndSwap(at, nil)
	}
}

// unapplied returns the write if this node has yet to apply it, and otherwise the zero position.
func (f *forwardedWrite) unapplied(handle StoreHandle) logPosition {
	at := f.at.Load()
	if at == nil {
		return logPosition{}
	}
	if w := *at; w.unapplied(handle) {
		return w
	}
	if at.epoch <= handle.Group().GetEpoch() { // An older view can't judge the write for sessions that have a newer one.
		f.at.CompareAndSwap(at, nil)
	}
	return logPosition{}
}

// logPosition is the position of a write in the log. history identifies the log itself: a forced promotion, for
// example, begins a new history. Indexes of different histories can't be compared.
type logPosition struct {
	index   uint64 // 0 means that there is no write.
	epoch   uint64 // The epoch of the primary that replied.
	history string
}

// positionIn returns the position of the entry at index in a primary's store. The caller must hold a store handle, so
// that the epoch can't change.
func positionIn(data *store.Store, index uint64) logPosition {
	at := data.Applied()
	return logPosition{index, at.Epoch, at.History}
}

// survivingIndex returns w.index if the write is still in the group's log. If a failover has truncated the write, it
// returns the last earlier index that has survived.
func (w logPosition) survivingIndex(g *atollpb.Group) uint64 {
	epochs := g.GetEpochs()
	for i, e := range epochs {
		switch {
		case e.GetEpoch() <= w.epoch:
		case i > 0 && epochs[i-1].GetEpoch() != w.epoch: // No entry of the write's epoch has survived.
			return 0
		default:
			return min(w.index, e.GetStartIndex()-1)
		}
	}
	return w.index
}

func (w logPosition) lost(g *atollpb.Group) bool { return w.survivingIndex(g) < w.index }

// merge returns a position that covers both w and the next write. The next write's index may be lower, because a write
// that changes nothing reports the entry that it depends on.
func (w logPosition) merge(next logPosition) logPosition {
	if w.epoch == next.epoch {
		next.index = max(next.index, w.index)
	}
	return next
}

// cover is like merge, for writes in any order. If their epochs differ, the result also covers what has survived of the
// earlier write, provided that g knows the later epoch.
func (w logPosition) cover(other logPosition, g *atollpb.Group) logPosition {
	if other.epoch < w.epoch {
		w, other = other, w
	}
	if w.history == other.history && w.epoch < other.epoch && other.epoch <= g.GetEpoch() {
		other.index = max(other.index, w.survivingIndex(g))
	}
	return w.merge(other)
}

// recordWrite records the session's latest write. WAIT also covers all earlier writes, so the session remembers its
// last write of the previous epoch too. If a failover has lost that earlier write, it is not overwritten until WAIT has
// reported the loss.
func (s *Session) recordWrite(w logPosition) {
	if w.epoch != s.writes.last.epoch && !s.writes.previousEpoch.lost(s.group()) {
		s.writes.previousEpoch = s.writes.last
	}
	s.writes.last = s.writes.last.merge(w)
}

// noteForwardedReply makes the session's next reads wait until this replica has applied what a forwarded command read
// or wrote on the primary. After a write, the reads of the namespace's other sessions wait too.
func (s *Session) noteForwardedReply(r *ForwardReply, g *atollpb.Group, writes bool) {
	if r.Index == 0 {
		return
	}
	w := logPosition{r.Index, r.Epoch, g.GetHistoryId()}
	if s.writes.awaited = s.writes.awaited.cover(w, g); writes {
		s.recordWrite(w)
		s.ns.state.forwarded.note(w, g)
	}
}

// appliedPosition returns the last entry that this node has applied. On a former primary that may be an entry which the
// group has lost, until the node's full sync ends.
func appliedPosition(handle StoreHandle) logPosition {
	at := handle.Store().Applied()
	return logPosition{at.Index, at.Epoch, at.History}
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
		forked := appliedPosition(handle).lost(handle.Group())
		handle.Release()
		if !forked {
			return e.node.WaitApplied(ctx, index)
		}
		if sleep(ctx, retryBackoffMin, nil, nil) != nil || s.conn.hurried.Load() {
			return errNotApplied
		}
	}
}

// unapplied reports whether this node has yet to apply the write, and resets w if not. There is no wait on the primary,
// which has every write of its history, or for a write that a failover has lost.
func (w *logPosition) unapplied(handle StoreHandle) bool {
	if w.index == 0 {
		return false
	}
	g := handle.Group()
	w.index = w.survivingIndex(g)
	if handle.Primary() || g.GetHistoryId() != w.history || appliedPosition(handle).survivingIndex(g) >= w.index {
		*w = logPosition{}
	}
	return w.index != 0
}

// mustWait reports whether this node has yet to apply a forwarded write that the current pipeline's reads must see.
func (s *Session) mustWait(handle StoreHandle) bool {
	w := &s.writes
	if !w.sharedKnown && s.ns.state != nil {
		w.shared, w.sharedKnown = s.ns.state.forwarded.unapplied(handle), true
	}
	own, shared := w.awaited.unapplied(handle), w.shared.unapplied(handle)
	return own || shared
}

// checkWaitReply replaces the reply to WAIT or WAITAOF with a MAYBE error if a failover has lost one of the session's
// writes. start is the offset at which the reply begins. The check uses a view acquired after the reply was made, so
// the view includes any failover before the reply. For a command that a replica has forwarded, the replica makes this
// check.
func (e *Executor) checkWaitReply(s *Session, p *planned, start int) {
	if p.cmd.Name != "wait" && p.cmd.Name != "waitaof" || s.kind == sessionForwarded || p.failed || s.Out.Len() == start {
		return
	}
	g := s.group()
	if handle, err := e.node.Acquire(s.auth.grant.NamespaceID); err == nil {
		g = handle.Group()
		handle.Release()
	}
	if s.writes.previousEpoch.lost(g) || s.writes.last.lost(g) {
		s.writes.previousEpoch, s.writes.last.index = logPosition{}, s.writes.last.survivingIndex(g)
		s.Out.Truncate(start)
		s.Out.Error(string(errWriteLost))
		p.failed = true
	}
}

// awaitForwardedWrites waits until this replica has applied the writes that mustWait has found, and then returns 0 so
// that the commands are planned again. If the wait fails, it refuses all planned commands, and returns their number.
func (e *Executor) awaitForwardedWrites(ctx context.Context, s *Session) int {
	w, plan := &s.writes, s.scratch.parts[0].plan
	err := e.wait(ctx, s, waitOwnWrite, 0, func(ctx context.Context) error {
		return e.awaitApplied(ctx, s, max(w.awaited.index, w.shared.index))
	})
	if s.conn.drop {
		return 0
	}
	// A primary that is gone may never send the write. The replica must then serve its data to the other connections,
	// which would otherwise fail until an operator promotes a node.
	if err == nil || !s.conn.hurried.Load() && !e.node.Facts().SourceUp {
		s.ns.state.forwarded.forget(w.shared)
	}
	if err == nil {
		w.awaited, w.shared = logPosition{}, logPosition{}
		return 0
	}
	start := s.Out.Len()
	for i := range plan {
		if plan[i].kind != kindRefused {
			plan[i].refusal = string(waitRules[waitOwnWrite].refusal(err))
		}
		s.refuse(&plan[i])
	}
	s.finishReplies(start, plan[0].flags)
	return len(plan)
}
