package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// invoke calls a command's function for the session of c, and leaves the reply in c.Out. Every call goes through here,
// including those of scripts, blocked clients and standalone commands. So this is where calls are timed, tracked for
// client-side caching, checked for keys that clients are blocked on, and shown to monitors.
//
// If the server has refused the command while it ran, invoke also returns that error, so that the caller can abort the
// command's transaction or script.
func (e *Executor) invoke(sc *scratch, c *Ctx, p *planned, args [][]byte) (refusal Error) {
	s := c.Session
	sc.work.Spend(work.Call)
	c.Args = args
	c.Spec = &p.cmd.Spec
	c.Flags = p.flags
	c.planned = p
	c.AlsoWritten = nil
	if p.kind == kindData {
		p.db = uint8(s.DB)
		c.Database = s.DB
		c.DB = c.Tx.DB(s.DB)
	}
	c.Out.TakeErrorFlag() // Reset both, so that only this call's errors count.
	_ = c.Out.TakeRefusal()
	if c.Tx != nil {
		c.Tx.ResetWorkingMemory()
		if len(args) > argsFree {
			c.Tx.ChargeWorking(len(args) * argBytes)
		}
	}
	evicts := s.ns.restrictions != nil && s.ns.restrictions.evicts
	if evicts && p.kind == kindData && s.countsAsKeyAccess(p.cmd) {
		c.Tx.BeginAccessTracking()
		p.cmd.Run(&c.Ctx)
		store.HoldAccesses(c.Tx)
	} else {
		p.cmd.Run(&c.Ctx)
	}
	if c.Tx != nil { // The index rows count towards the command's time, and towards the transaction's size and growth.
		store.UpdateIndexes(c.Tx)
	}
	if c.Events != nil {
		sc.spendOnEvents(c)
	}
	p.failed = c.Out.TakeErrorFlag()
	if p.failed {
		refusal = c.Out.TakeRefusal()
		if s.ns.sharded && refusal == family.ErrLimitBytes {
			refusal = s.ns.shard.explainRefusal(refusal)
			c.Out.RewordLastError(family.ErrLimitBytes, refusal)
		}
	}
	if c.changes != nil {
		sc.trackCommand(c, p.cmd)
	}
	e.stats.recordDuration(c, p)
	if c.waiterNotServed {
		return refusal
	}
	writes := c.Tx != nil && c.Flags&family.FlagWrite != 0
	if writes && s.ns.shard.blocked.Len() > 0 && !c.importBlocksWrites() {
		sc.noteWrite(c, p.cmd)
	}
	shown := c.Waited || p.monitored // MONITOR showed a blocked command when it arrived.
	if shown || !e.sessions.monitors.Active() {
		return refusal
	}
	retried := p.cmd.Kind == family.KindExec && s.attemptStopped() // MONITOR shows only the attempt that answers.
	if !retried {
		e.feedMonitorsAfterBatch(c.scratch, s, p.cmd, c.Args)
	}
	return refusal
}
