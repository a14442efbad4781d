package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A session remembers where its last write is in the log: its reads on a replica wait for that entry, and WAIT counts who has it. A client of Redis loses
// its connection with its primary. Here a connection outlives a failover, which may have cut the entry from the log and given its index to another one.
// So the session remembers the epoch as well, and the group's table of epochs tells whether the entry is still there.

const errWriteLost = Error("MAYBE a failover may have lost earlier writes of this connection")

// sessionWrites are the log positions of a session's recent writes.
type sessionWrites struct {
	awaited       logPosition // The last forwarded write. Reads on a replica wait until it is applied.
	last          logPosition // The write that WAIT waits for.
	previousEpoch logPosition // The last write of an earlier epoch.
}

// logPosition is where a write is in the log. An index means nothing in another history, such as the one that a forced promotion begins.
type logPosition struct {
	index   uint64 // 0: no write
	epoch   uint64 // of the primary that has answered
	history string
}

// positionIn names an entry of a primary's store, for the holder of a lease.
func positionIn(data *store.Store, index uint64) logPosition {
	at := data.Applied()
	return logPosition{index, at.Epoch, at.History}
}

// survivingIndex returns how far the group's log still is the one that the write was in, up to the write's own index.
func (w logPosition) survivingIndex(g *atollpb.Group) uint64 {
	epochs := g.GetEpochs()
	for i, e := range epochs {
		switch {
		case e.GetEpoch() <= w.epoch:
		case i > 0 && epochs[i-1].GetEpoch() != w.epoch: // nothing of the write's epoch has stayed
			return 0
		default:
			return min(w.index, e.GetStartIndex()-1)
		}
	}
	return w.index
}

func (w logPosition) lost(g *atollpb.Group) bool { return w.survivingIndex(g) < w.index }

// merge returns what stands for both w and the next write. A write that changes nothing may rest on an earlier entry than w's.
func (w logPosition) merge(next logPosition) logPosition {
	if w.epoch == next.epoch {
		next.index = max(next.index, w.index)
	}
	return next
}

// recordWrite notes the session's last write. WAIT speaks for all earlier ones too, so the last write of the epoch before is remembered, and one that is lost
// stays until WAIT has told of it.
func (s *Session) recordWrite(w logPosition) {
	if w.epoch != s.writes.last.epoch && !s.writes.previousEpoch.lost(s.group()) {
		s.writes.previousEpoch = s.writes.last
	}
	s.writes.last = s.writes.last.merge(w)
}

// noteForwardedReply has the session's next reads see what its command has found or done at the primary.
func (s *Session) noteForwardedReply(r *ForwardReply, g *atollpb.Group, writes bool) {
	if r.Index == 0 {
		return
	}
	w := logPosition{r.Index, r.Epoch, g.GetHistoryId()}
	if s.writes.awaited = s.writes.awaited.merge(w); writes {
		s.recordWrite(w)
	}
}

// appliedPosition is the last entry that a node shows. A former primary shows entries that are lost, until its full sync has ended.
func appliedPosition(handle StoreHandle) logPosition {
	at := handle.Store().Applied()
	return logPosition{at.Index, at.Epoch, at.History}
}

// awaitApplied returns once this replica shows the session's last forwarded write, and not another entry with its index.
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

// mustWait reports whether the session's last forwarded write isn't to be seen here yet. The primary has every write of its history, and nobody waits for
// what a failover has lost.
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

// checkWaitReply replaces the reply to a WAIT or WAITAOF, which begins at start, if the replicas that it has counted may lack a write of the session's. It looks
// at the view after the reply, which knows the primary that has counted. A guest's own node does that for it.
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

// awaitOwnWrite waits, under no lock, until this replica has applied the session's forwarded write. It answers
// for the planned commands when that takes too long, else for none: they are planned again.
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
