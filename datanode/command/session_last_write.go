package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A session remembers the log position of its last write: reads on a replica wait for that entry, and WAIT counts the
// replicas that have it. A Redis client loses its connection when the primary fails. Here the connection survives a
// failover, which may have truncated the entry from the log and reused its index. So the session also remembers the
// epoch, and the group's table of epochs shows whether the entry still exists.

const errWriteLost = Error("MAYBE a failover may have lost earlier writes of this connection")

// sessionWrites are the log positions of a session's recent writes.
type sessionWrites struct {
	awaited       logPosition // The last forwarded write. Reads on a replica wait until it is applied.
	last          logPosition // The write that WAIT waits for.
	previousEpoch logPosition // The last write of an earlier epoch.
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
// or wrote on the primary.
func (s *Session) noteForwardedReply(r *ForwardReply, g *atollpb.Group, writes bool) {
	if r.Index == 0 {
		return
	}
	w := logPosition{r.Index, r.Epoch, g.GetHistoryId()}
	if s.writes.awaited = s.writes.awaited.merge(w); writes {
		s.recordWrite(w)
	}
}

// appliedPosition returns the last entry that this node has applied. On a former primary that may be an entry which the
// group has lost, until the node's full sync ends.
func appliedPosition(handle StoreHandle) logPosition {
	at := handle.Store().Applied()
	return logPosition{at.Index, at.Epoch, at.History}
}

// awaitApplied waits until this replica has applied the session's last forwarded write. It first waits until the
// replica has dropped any lost entries, since one of them could have the same index.
func (e *Executor) awaitApplied(ctx context.Context, s *Session) error {
	for {
		handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
		if err != nil {
			return err
		}
		forked := appliedPosition(handle).lost(handle.Group())
		handle.Release()
		if !forked {
			return e.node.WaitApplied(ctx, s.writes.awaited.index)
		}
		if s.conn.sleep(ctx, retryBackoffMin); ctx.Err() != nil || s.conn.hurried.Load() {
			return errNotApplied
		}
	}
}

// mustWait reports whether this node has yet to apply the session's last forwarded write. There is no wait on the
// primary, which has every write of its history, or for a write that a failover has lost.
func (w *sessionWrites) mustWait(handle StoreHandle) bool {
	if w.awaited.index == 0 {
		return false
	}
	if handle.Primary() || handle.Group().GetHistoryId() != w.awaited.history {
		w.awaited = logPosition{}
	}
	w.awaited.index = w.awaited.survivingIndex(handle.Group())
	return appliedPosition(handle).survivingIndex(handle.Group()) < w.awaited.index
}

// checkWaitReply replaces the reply to WAIT or WAITAOF with a MAYBE error if a failover has lost one of the session's
// writes. start is the offset at which the reply begins. The check uses a view acquired after the reply was made, so
// the view includes any failover before the reply. For a command that a replica has forwarded, the replica makes this
// check.
func (e *Executor) checkWaitReply(s *Session, p *planned, start int) {
	if p.cmd.Name != "wait" && p.cmd.Name != "waitaof" || s.isForwarded || p.failed || s.Out.Len() == start {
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

// awaitOwnWrite waits until this replica has applied the session's last forwarded write, and then returns 0 so that the
// commands are planned again. After ApplyTimeout it fails all planned commands, and returns their number. The caller
// must hold no lock.
func (e *Executor) awaitOwnWrite(ctx context.Context, s *Session, plan []planned) int {
	ctx, done := s.conn.withTimeout(ctx, e.limits.ApplyTimeout)
	defer done()
	if err := e.awaitApplied(ctx, s); err == nil {
		s.writes.awaited = logPosition{}
		return 0
	}
	for i := range plan {
		if plan[i].kind != kindRefused {
			plan[i].refusal = string(errNotApplied)
		}
		s.refuse(&plan[i])
	}
	return len(plan)
}
