package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/tidwall/redcon"
)

// Execute runs the commands of one pipeline in order and writes their replies to s.Out. Whenever many
// bytes are buffered between two runs, it calls flush. It returns flush's error.
func (e *Executor) Execute(ctx context.Context, s *Session, cmds []redcon.Command, flush func() error) error {
	now := e.env.NowMS()
	defer func() {
		if s.Touch(e.env.Clock()); s.conn.closing || s.conn.drop {
			e.BeginClose(s)
		}
	}()
	s.activity.commands.Add(uint64(len(cmds)))
	s.output.flush, s.output.flushed, s.pubsub.synced = flush, 0, false
	defer e.stopWaiting(s) // however it ends
	for len(cmds) > 0 && !s.conn.closing && !s.conn.drop && !(s.isForwarded && s.retry.pending) {
		n := e.runBatch(ctx, s, cmds, now)
		if s.retry.args != nil {
			cmds[0].Args = s.retry.args
		}
		if n > 0 {
			e.stopWaiting(s)
			s.script.needsOwnBatch, s.script.lockFreed, s.retry = false, nil, retryState{}
		}
		e.countErrors(s)
		cmds = cmds[n:]
		if s.auth.penalty > 0 {
			s.conn.sleep(ctx, s.auth.penalty)
			s.auth.penalty = 0
			e.guard.Waited(s.Peer.Remote)
		}
		e.logOverflowed(s)
		if len(cmds) == 0 {
			break
		}
		if s.Out.Len() > e.limits.RunBytes/16 {
			if err := flush(); err != nil {
				return err
			}
		}
		now = e.env.NowMS() // the run may have waited for long, and the token be at its end
	}
	return nil
}

// logOverflowed tells of a session whose reply was refused.
func (e *Executor) logOverflowed(s *Session) {
	if s.output.overflowed {
		s.output.overflowed = false
		e.log.Warn("connection ended: a reply is larger than output-max or client-memory have room for", "session", s.ID, "remote_addr", s.Peer.Remote)
	}
}

// refuseReply puts an error in the place of a reply that was too large, which began at at. It is the connection's last one: there may be
// no room for what follows either.
func (s *Session) refuseReply(at int, flags family.Flags) {
	const effects = family.FlagWrite | family.FlagShared | family.FlagAdmin | family.FlagNetwork | family.FlagScript | family.FlagInMulti
	if flags&family.FlagReadOnly != 0 || flags&effects == 0 {
		s.Out.EndWith(at, ErrorText(s.dropReply(at)))
		return
	}
	s.Out.EndWith(at, string(errReplyLost))
	s.conn.closing, s.output.overflowed = true, true
}

// runBatch executes the longest start of cmds that makes one run, and returns its length; 0 after it has waited for something:
// they are planned anew.
func (e *Executor) runBatch(ctx context.Context, s *Session, cmds []redcon.Command, nowMS int64) int {
	if s.retry.pending {
		e.awaitRetry(ctx, s)
		return 0
	}
	namespace := s.auth.grant.NamespaceID
	handle, err := e.node.Acquire(namespace)
	if s.isForwarded && (err != nil || !handle.Primary()) { // its own node finds the primary
		if err == nil {
			handle.Release()
		}
		s.retry.pending = true
		return 0
	}
	if err != nil {
		start := s.Out.Len()
		if s.Silenced() {
			cmds = cmds[:1]
		}
		for i := range cmds {
			e.answerWhileLoading(s, cmds[i].Args, err)
		}
		e.applyReplyMode(s, start)
		return len(cmds)
	}
	e.trackGeneration(handle)
	s.auth.inProgress = !s.auth.grant.Valid() && isAuthCommand(cmds[0].Args)
	if !e.renewGrant(s, handle.View(), nowMS) {
		handle.Release()
		s.Out.Error(string(errRevoked))
		s.conn.closing = true
		return len(cmds)
	}
	if s.auth.grant.NamespaceID != namespace { // it has just been let into the open default namespace, which the lease is not for
		handle.Release()
		return 0
	}
	if p := s.Pushes(); p != nil {
		p.hold(s.Out) // what has come by now stands before the replies
	}
	sc := &s.scratch
	plan := e.planSession(sc, s, handle, cmds)
	most, held := len(plan), func(context.Context) {}
	if e.pauses.any.Load() {
		most, held = e.checkPause(s, plan)
	}
	if most > 0 && s.ns.state != nil && (s.ns.state.long.any.Load() > 0 || s.script.lockFreed != nil) {
		most, held = e.checkBusyScripts(s, plan[:most], cmds)
	}
	if most == 0 {
		handle.Release()
		s.flushBeforeWait()
		s.push.release()
		held(ctx)
		return 0
	}
	plan = plan[:most]
	sc.parts[0].plan = plan
	if wait := s.subscribeBarrier(&plan[0]); wait != nil {
		handle.Release()
		s.flushBeforeWait()
		s.push.release()
		wait(ctx)
		return 0
	}
	if plan[0].mayWait(cmds[0].Args) && s.Out.Len() > s.output.flushed {
		handle.Release()
		s.flushBeforeWait()
		return 0
	}
	if (plan[0].kind == kindStandalone || plan[0].kind == kindPrimarySession) && plan[0].cmd.Flags&family.FlagBlocking != 0 {
		s.push.release()
	}
	n, start, reads := len(plan), s.Out.Len(), false
	for i := range plan {
		reads = reads || plan[i].kind == kindData
	}
	switch {
	case plan[0].kind == kindPrimarySession:
		handle.Release()
		n = e.executeOnPrimary(ctx, s, cmds[:1], plan[:1])
	case s.writes.mustWait(handle) && (reads || plan[0].flags&family.FlagCounts != 0 || s.isExec(&plan[0])):
		handle.Release()
		n = e.awaitOwnWrite(ctx, s, plan)
	case plan[0].kind == kindStandalone:
		e.executeStandalone(ctx, s, handle, cmds[:1], plan[:1])
	case plan[0].kind == kindForward:
		handle.Release()
		n = e.forward(ctx, s, cmds[:n])
		s.resetCaching(nil)
	default:
		s.block.waiting = false
		if n = e.executeBatch(s, handle, cmds[:n], reads); s.block.waiting || s.servedMeanwhile(n) {
			n = e.awaitServed(ctx, s)
		}
	}
	e.resolveUnconfirmed(ctx, s)
	if s.retry.pending {
		return 0
	}
	if n > 0 { // else the command is tried again, and its reply is still to come
		if s.Out.Overflowed() {
			s.refuseReply(start, plan[0].flags)
		}
		e.applyReplyMode(s, start)
	}
	return n
}

// applyReplyMode drops what was written since start as CLIENT REPLY asks.
func (e *Executor) applyReplyMode(s *Session, start int) {
	switch s.output.mode {
	case replyOff:
		s.Out.Truncate(start)
	case replySkipping:
		s.Out.Truncate(start)
		s.output.mode = replyOn
	case replySkip:
		s.Out.Truncate(start)
		s.output.mode = replySkipping
	}
}

// executeBatch executes the planned commands of one session as a run, and returns how many were.
func (e *Executor) executeBatch(s *Session, handle StoreHandle, cmds []redcon.Command, data bool) int {
	defer handle.Release()
	sc := &s.scratch
	part := &sc.parts[0]
	part.session, part.cmds = s, cmds
	e.transact(sc, sc.parts[:], handle, data)
	part.session, part.cmds = nil, nil
	return part.done
}

// executeStandalone calls a command that works on the session or waits for another process.
func (e *Executor) executeStandalone(ctx context.Context, s *Session, handle StoreHandle, cmds []redcon.Command, plan []planned) {
	part, p := batchPart{session: s, cmds: cmds, plan: plan, replyStart: s.Out.Len(), done: 1}, &plan[0]
	began, sc := e.elapsed(), &s.scratch
	if s.ns.rules != nil {
		sc.nowNS = e.env.Clock().UnixNano()
		e.checkLimits(sc, s, p, &cmds[0])
	}
	c := Ctx{Env: e.env, ex: e, handle: handle, ctx: ctx}
	c.Client = &c
	c.bindSession(s)
	if p.kind == kindRefused || p.flags&family.FlagNetwork != 0 {
		handle.Release()
		c.handle = nil
	}
	if p.kind == kindRefused {
		s.refuse(p)
	} else {
		e.startTiming(&c)
		e.invokeRecovering(sc, &c, p, cmds[0].Args)
	}
	s.resetCaching(p.cmd)
	if c.handle != nil {
		c.handle.Release()
	}
	if c.after != nil {
		c.after()
	}
	e.checkWaitReply(s, p, part.replyStart)
	p.end = s.Out.Len()
	e.recordPart(&part, e.elapsed()-began)
}

// invokeRecovering is invoke for a command without a transaction, whose panic is its reply.
func (e *Executor) invokeRecovering(sc *scratch, c *Ctx, p *planned, args [][]byte) {
	start := c.Out.Len()
	defer func() {
		if r := recover(); r != nil {
			c.Out.Truncate(start)
			c.Out.Forget()
			c.Out.Error(ErrorText(e.panicToError(c.Session, c.handle, r)))
			p.failed = true
		}
	}()
	e.invoke(sc, c, p, args)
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
