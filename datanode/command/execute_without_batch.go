package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/tidwall/redcon"
)

// runWithoutBatch handles the first planned commands if they can't run in a local batch now. There are three such
// cases: the commands go to the primary, they need no transaction, or they must wait for a move or until this replica has
// applied the writes that it has forwarded.
//
// runWithoutBatch then releases the store handle and returns the number of commands answered. In any other case it
// does nothing, and handled is false.
func (e *Executor) runWithoutBatch(
	ctx context.Context, s *Session, handle StoreHandle, cmds []redcon.Command, plan []planned, data bool,
) (n int, handled bool) {
	first := &plan[0]
	var moving error
	if first.kind == kindStandalone {
		moving = s.checkCopy(handle, first)
	}
	switch {
	case first.kind == kindPrimarySession:
		handle.Release()
		return e.executeOnPrimary(ctx, s, cmds[:1], plan[:1]), true
	case s.mustWait(handle) && (data || first.flags&family.FlagCounts != 0 || s.isExec(first)):
		handle.Release()
		s.stop(waitOwnWrite)
		return 0, true
	case moving != nil:
		handle.Release()
		if s.request.gaveUp != "" {
			s.Out.Error(string(s.request.gaveUp))
			return 1, true
		}
		s.holdForMove(moving)
		return 0, true
	case first.kind == kindStandalone && s.isPublish(first) && s.followsPrimary(&s.auth.grant) && lacksLease(handle.Store()):
		handle.Release()
		if e.holdForPrimary(s) {
			return 0, true
		}
		s.refuse(&planned{cmd: first.cmd, refusal: string(s.request.gaveUp)})
		return 1, true
	case first.kind == kindStandalone:
		e.executeStandalone(ctx, s, handle, cmds[:1], plan[:1])
		return int(bit(!s.stopped())), true
	case first.kind == kindForward:
		handle.Release()
		n = e.forward(ctx, s, cmds[:len(plan)])
		s.resetCaching(nil)
		return n, true
	}
	return 0, false
}

// executeStandalone executes a command that works on the session or waits for another process, and releases the handle.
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
		e.stats.startTiming(&c)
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
	e.stats.recordPart(&part, e.elapsed()-began)
}

// invokeRecovering invokes a command that has no transaction, and turns a panic into an error reply.
func (e *Executor) invokeRecovering(sc *scratch, c *Ctx, p *planned, args [][]byte) {
	start := c.Out.Len()
	defer func() {
		if r := recover(); r != nil {
			c.Out.Truncate(start)
			c.Out.ResetErrorCounts()
			c.Out.Error(ErrorText(e.panicToError(c.Session, c.handle, r)))
			p.failed = true
		}
	}()
	e.invoke(sc, c, p, args)
}
