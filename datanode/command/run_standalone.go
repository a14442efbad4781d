package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/tidwall/redcon"
)

// executeStandalone executes a command that works on the session or waits for another process, and releases the handle.
func (e *Executor) executeStandalone(ctx context.Context, s *Session, handle StoreHandle, cmds []redcon.Command, plan []planned) {
	part := batchPart{session: s, cmds: cmds, plan: plan, replyStart: s.Out.Len(), done: 1}
	p := &plan[0]
	began, sc := e.elapsed(), s.scratch.get()
	if s.ns.restrictions != nil {
		sc.nowNS = e.env.Clock().UnixNano()
		sc.checkLimits(s, p, &cmds[0])
	}
	c := Ctx{Env: e.env, ex: e, handle: handle, ctx: ctx}
	c.Client = &c
	c.bindSession(s)
	if p.kind == kindRefused || p.flags&family.FlagNetwork != 0 {
		handle.Release()
		c.handle = nil
	}
	long := s.request.long && p.kind == kindStandalone && p.flags&family.FlagPubSub != 0
	switch {
	case p.kind == kindRefused:
		s.replyRefusal(p)
	case long:
		end := e.beginLongWork(s)
		e.invokeRecovering(sc, &c, p, cmds[0].Args)
		end()
	default:
		e.invokeRecovering(sc, &c, p, cmds[0].Args)
	}
	s.resetClientCaching(p.cmd)
	if c.handle != nil {
		c.handle.Release()
	}
	if c.after != nil {
		c.after()
	}
	if s.attemptStopped() { // Only the attempt that answers counts as a call.
		return
	}
	e.failWaitIfWritesLost(s, p, part.replyStart)
	p.end = s.Out.Len()
	now := e.elapsed()
	if long {
		s.ns.execution.Observe(now-began, 1)
	} else {
		measureStandalone(s.ns.execution, s.kind, p, now-began, now)
	}
	e.stats.recordSessionCommands(&part, now-began)
}

// invokeRecovering invokes a command that has no transaction, and turns a panic into an error reply.
func (e *Executor) invokeRecovering(sc *scratch, c *Ctx, p *planned, args [][]byte) {
	e.stats.startTiming(c)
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
