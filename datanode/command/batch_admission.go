package command

import (
	"context"

	"github.com/tidwall/redcon"
)

// acquireHandle returns the handle that keeps the store open during the session's next batch. It also checks that the
// session's token is still valid in the handle's view. If the batch can't start, the handle is nil, and answered is the
// number of commands that got an error reply.
func (e *Executor) acquireHandle(s *Session, cmds []redcon.Command, nowMS int64) (handle StoreHandle, answered int) {
	namespace := s.auth.grant.NamespaceID
	handle, err := e.node.Acquire(namespace)
	// A session that a replica has forwarded can only run on the primary. That replica will look for the new primary
	// and retry there.
	if s.kind.forwarded() && (err != nil || !handle.Primary()) {
		if err == nil {
			handle.Release()
		}
		s.stop(waitPrimary)
		return nil, 0
	}
	if s.kind == sessionAPI {
		return e.admitAPI(s, handle, err), 0
	}
	if err != nil {
		start := s.Out.Len()
		if s.RepliesSuppressed() {
			cmds = cmds[:1]
		}
		for i := range cmds {
			e.answerWhileLoading(s, cmds[i].Args, err)
		}
		s.applyReplyMode(start)
		return nil, len(cmds)
	}
	e.trackGeneration(handle)
	s.auth.inProgress = !s.auth.grant.Valid() && isAuthCommand(cmds[0].Args)
	if !e.renewGrant(s, handle.View(), nowMS) {
		handle.Release()
		s.Out.Error(string(errRevoked))
		s.conn.closing = true
		return nil, len(cmds)
	}
	// A client without a token that was just admitted to the default namespace needs a store handle for that namespace.
	// A move or a new primary may have closed the session, or may send it to another node.
	if s.auth.grant.NamespaceID != namespace || s.conn.closing || s.misplaced(handle) && e.leaveBefore(s, cmds[0].Args) {
		handle.Release()
		return nil, 0
	}
	return handle, 0
}

// admit returns the leading planned commands that may run now. If the first command must wait, admit releases the store
// handle and returns nil, and s.outcome says why.
func (e *Executor) admit(s *Session, handle StoreHandle, cmds []redcon.Command, plan []planned) []planned {
	if s.kind == sessionForwardedWrite && !e.admitForwardedWrite(s, handle, &plan[0]) {
		handle.Release()
		return nil
	}
	n := len(plan)
	if e.pauses.active.Load() {
		n = e.checkPause(s, plan)
	}
	if st := s.ns.state; n > 0 && st != nil && (st.long.count.Load() > 0 || s.request.lockFreed != nil) {
		n = e.checkBusyScripts(s, plan[:n], cmds)
	}
	switch plan = plan[:n]; {
	case n == 0, s.checkSubscribers(&plan[0]), s.ns.clusterMode && e.checkRedirect(s, handle, plan):
	case plan[0].mayWait(cmds[0].Args) && s.Out.Len() > s.output.flushed:
		s.stop(sendReplies)
	default:
		s.scratch.parts[0].plan = plan
		return plan
	}
	handle.Release()
	return nil
}

// finishStep updates the session after an attempt or a wait has answered n of the commands. If n is 0, the first command
// will be tried again.
func (e *Executor) finishStep(ctx context.Context, s *Session, cmds []redcon.Command, n int) {
	switch {
	case n > 0:
		e.stopWaiting(s)
		if s.request = (requestState{}); s.outcome.reason != waitRoom {
			s.room.end()
		}
	case s.request.args != nil:
		cmds[0].Args = s.request.args
	}
	e.stats.countErrors(s)
	if s.auth.penalty > 0 {
		s.conn.sleep(ctx, s.auth.penalty)
		s.auth.penalty = 0
		e.guard.EndDelay(s.Peer.Remote)
	}
	e.logOverflowed(s)
}
