package command

import (
	"math"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
)

// delayPausedCommands returns how many of the leading planned commands may run despite CLIENT PAUSE. If none may, the session waits
// until the pause ends or changes.
func (e *Executor) delayPausedCommands(s *Session, plan []planned) (n int) {
	left, all, changed := e.pauses.Remaining(s.auth.scopeID(), e.env.NowMS())
	if _, givesUp := e.waitLimitReached(s, waitPause, 0); givesUp || left == 0 { // A node that stops must answer what it has read.
		return len(plan)
	}
	for n < len(plan) && !plan[n].pausable(all) {
		n++
	}
	if n == 0 {
		s.stopAttemptUntil(waitPause, changed, left, 0)
	}
	return n
}

// WritesPaused reports whether CLIENT PAUSE stops a shard's writes. Its keys must not change during the pause, so even
// expired keys must not be deleted.
func (e *Executor) WritesPaused(shard uint64) bool {
	return e.pauses.Any() && e.pauses.Applies(tenantOf(e.view(), shard), e.env.NowMS())
}

// pausable reports whether a pause delays the command. all is true for CLIENT PAUSE ALL. CLIENT PAUSE, CLIENT UNPAUSE,
// AUTH and HELLO are exempt, so that a client can log in and end a pause. A refused command is answered at once.
func (p *planned) pausable(all bool) bool {
	if p.kind == kindRefused || p.cmd.has(family.TraitUnpausable) {
		return false
	}
	return all || p.kind == kindForward || writesOrPublishes(p.flags)
}

// queuedMayWrite reports whether the session's MULTI has queued a command that may write although it lacks FlagWrite.
// These are PFCOUNT, scripts without the no-writes flag, and scripts that aren't loaded yet.
func (c *candidate) queuedMayWrite() bool {
	s := c.session
	if s.multi.flags&(family.FlagNotes|family.FlagScript) == 0 || !s.auth.grant.MayWrite() {
		return false
	}
	for i := range s.multi.cmds {
		q := candidate{ex: c.ex, session: s, args: s.multi.cmds[i].Args, store: c.store}
		switch q.cmd = c.ex.table.resolve(q.args); {
		case q.cmd == nil:
		case q.cmd.Flags&family.FlagNotes != 0:
			return true
		case q.cmd.Flags&(family.FlagScript|family.FlagReadOnly) == family.FlagScript:
			if found, _ := q.findScript(c.dest.shard); found == nil || found.Flags&script.NoWrites == 0 {
				return true
			}
		}
	}
	return false
}

// clientPause implements CLIENT PAUSE for the caller's namespace. If the caller is an admin, it pauses all namespaces
// on this node.
func clientPause(c *Ctx) {
	all := true
	switch {
	case len(c.Args) > 4:
		c.Out.Error("ERR unknown subcommand or wrong number of arguments for 'PAUSE'. Try CLIENT HELP.")
		return
	case len(c.Args) == 3 || is(c.Args[3], "all"):
	case is(c.Args[3], "write"):
		all = false
	default:
		c.Out.Error("ERR CLIENT PAUSE mode must be WRITE or ALL")
		return
	}
	ms, ok := parseTimeout(c, c.Args[2])
	if !ok {
		return
	}
	now := c.Env.NowMS()
	until := now + ms
	if until < now {
		until = math.MaxInt64
	}
	c.ex.pauses.Set(c.Session.auth.scopeID(), until, all, now)
	c.Out.OK()
}

func clientUnpause(c *Ctx) {
	c.ex.pauses.Clear(c.Session.auth.scopeID())
	c.Out.OK()
}

// parseTimeout parses a timeout in milliseconds. If it is invalid, parseTimeout replies with Redis' error, and ok is
// false.
func parseTimeout(c *Ctx, b []byte) (ms int64, ok bool) {
	ms, ok = datatype.ParseInt(b)
	switch {
	case !ok:
		c.Out.Error("ERR timeout is not an integer or out of range")
		return 0, false
	case ms < 0:
		c.Out.Error("ERR timeout is negative")
		return 0, false
	}
	return ms, true
}
