package command

import (
	"fmt"
	"runtime/debug"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// invoke calls a planned command for the session that c serves, and leaves the reply in c.Out. Whoever runs a command comes through here:
// a run of one or of many sessions, a transaction, a run that serves another session's waiter, and a command that runs alone. So each
// call is timed, shown to monitors, and looked at for what it has written that somebody waits for.
func (e *Executor) invoke(sc *scratch, c *Ctx, p *planned, args [][]byte) {
	s := c.Session
	c.Args, c.Spec, c.Flags, c.planned = args, &p.cmd.Spec, p.flags, p
	if p.kind == kindData {
		c.Database, c.DB = s.DB, c.Tx.DB(s.DB)
	}
	c.Out.Erred() // what was written before isn't this call's
	if c.Tx != nil {
		c.Tx.EndCommand()
		if len(args) > argsFree {
			c.Tx.Use(len(args) * argBytes)
		}
	}
	p.cmd.Run(&c.Ctx)
	p.failed = c.Out.Erred()
	if c.changes != nil {
		e.trackCommand(sc, c, p.cmd)
	}
	e.recordDuration(c, p)
	if c.unready {
		return
	}
	if c.Tx != nil && c.Flags&family.FlagWrite != 0 && s.ns.state.blocked.any.Load() > 0 && !c.importing() {
		s.ns.state.blocked.noteWrite(sc, c, p.cmd)
	}
	if !c.Waited && !p.monitored && e.sessions.monitors.any.Load() { // else it was shown when it came
		e.feedMonitors(s, p.cmd, c.Args)
	}
}

// startTiming has the next calls timed, if somebody looks at that. Each has its own time, of a clock that costs some 27 ns: the run's, shared
// evenly, would put what one slow command took on all of them, and lose it among a hundred quick ones.
func (e *Executor) startTiming(c *Ctx) {
	if c.slowThreshold = e.tunables.slowThreshold.Load(); c.slowThreshold != timingOff {
		c.since = e.elapsed()
	}
}

// recordDuration takes the time of a call that has ended, and notes one that was late.
func (e *Executor) recordDuration(c *Ctx, p *planned) {
	if c.slowThreshold == timingOff {
		return
	}
	now := e.elapsed()
	took := now - c.since
	c.since = now
	switch {
	case c.waiter != nil: // whose session notes it, with its other attempts
		c.waiter.spent += took
	case p.kind == kindStandalone && (p.flags&family.FlagBlocking != 0 || p.cmd.Name == "exec"):
		// What waits for others isn't slow itself, and what EXEC executes is noted by itself.
	default:
		if took = c.Session.block.workTime(took); int64(took) >= c.slowThreshold {
			e.recordSlow(c.Session, p.cmd, c.Args, took)
		}
	}
}

// panicToError turns a panic of a command into an error. What the store refuses and damage, of which the store is told, are told apart;
// anything else is a broken invariant: it is logged with its stack, and the connection ends. A command without a lease has read nothing.
func (e *Executor) panicToError(s *Session, handle StoreHandle, r any) error {
	if refused, ok := r.(store.Refusal); ok {
		return refused.Err
	}
	if d, ok := r.(store.Damage); ok {
		e.log.Error("what a command reads is damaged", "namespace_id", s.auth.grant.NamespaceID, "err", d.Err)
		if handle != nil {
			handle.Store().NoteDamage(d.Err)
		}
		return d.Err
	}
	e.log.Error("command panicked", "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
	s.conn.closing = true
	return family.ErrInternal
}
