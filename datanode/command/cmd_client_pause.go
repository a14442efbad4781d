package command

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
)

// pause is an active CLIENT PAUSE.
type pause struct {
	untilMS int64 // End of the pause in Unix milliseconds.
	all     bool  // All commands are paused. If false, only commands that may write are.
}

// pauses holds a node's active pauses by namespace. An admin's pause is stored under adminScope and applies to all
// namespaces. A paused session holds no lock and no store handle while it waits.
type pauses struct {
	active  atomic.Bool // False if there is no pause, which is the usual case.
	mu      sync.Mutex
	byScope map[uint64]pause
	nextMS  int64         // No pause expires before this time, in Unix milliseconds.
	changed chan struct{} // Closed when a pause is next set or cleared.
}

// set pauses scope, which is a namespace's id or adminScope. As in Redis, an active pause is never shortened, nor
// reduced from ALL to WRITE.
func (p *pauses) set(scope uint64, n pause, nowMS int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeExpired(nowMS)
	old := p.byScope[scope]
	n.untilMS, n.all = max(n.untilMS, old.untilMS), n.all || old.all
	if p.byScope == nil {
		p.byScope = make(map[uint64]pause)
	}
	p.byScope[scope] = n
	p.nextMS = min(p.nextMS, n.untilMS)
	p.active.Store(true)
	p.wakeWaiters()
}

func (p *pauses) clear(scope uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byScope, scope)
	p.active.Store(len(p.byScope) > 0)
	p.wakeWaiters()
}

// removeExpired deletes the expired pauses of all namespaces, because a namespace's own clients may never send another
// command. The caller holds p.mu.
func (p *pauses) removeExpired(nowMS int64) {
	if nowMS < p.nextMS {
		return
	}
	p.nextMS = math.MaxInt64
	for scope, old := range p.byScope {
		if old.untilMS <= nowMS {
			delete(p.byScope, scope)
		} else {
			p.nextMS = min(p.nextMS, old.untilMS)
		}
	}
	p.active.Store(len(p.byScope) > 0)
}

// wakeWaiters makes the paused sessions check their pauses again. The caller holds p.mu.
func (p *pauses) wakeWaiters() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// remaining returns how long a session stays paused, whether the pause covers all commands, and a channel that is
// closed when either may have changed. A tenant's pause doesn't apply to admins.
func (p *pauses) remaining(s *Session, nowMS int64) (left time.Duration, all bool, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	applicable := [...]pause{p.byScope[adminScope], {}}
	if !s.auth.grant.Admin() && s.auth.grant.NamespaceID != adminScope {
		applicable[1] = p.byScope[s.auth.grant.NamespaceID]
	}
	var untilMS int64
	for _, active := range applicable {
		if active.untilMS > nowMS {
			all = all || active.all
			if untilMS == 0 || active.untilMS < untilMS {
				untilMS = active.untilMS // When the earlier pause ends, the session checks the other one again.
			}
		}
	}
	if untilMS == 0 {
		p.removeExpired(nowMS)
		return 0, false, nil
	}
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return time.Duration(min(untilMS-nowMS, int64(math.MaxInt64/time.Millisecond))) * time.Millisecond, all, p.changed
}

// sessionPaused reports whether any pause applies to the session, including a pause of writes only.
func (p *pauses) sessionPaused(s *Session, nowMS int64) bool {
	left, _, _ := p.remaining(s, nowMS)
	return left > 0
}

// checkPause returns how many of the leading planned commands may run despite CLIENT PAUSE. If none may, the session waits
// until the pause ends or changes.
func (e *Executor) checkPause(s *Session, plan []planned) (n int) {
	left, all, changed := e.pauses.remaining(s, e.env.NowMS())
	if _, givesUp := e.givesUp(s, waitPause, 0); givesUp || left == 0 { // A node that stops must answer what it has read.
		return len(plan)
	}
	for n < len(plan) && !plan[n].pausable(all) {
		n++
	}
	if n == 0 {
		s.stopUntil(waitPause, changed, left, 0)
	}
	return n
}

// Paused reports whether CLIENT PAUSE stops a namespace's writes. Its keys must not change during the pause, so even
// expired keys must not be deleted.
func (e *Executor) Paused(namespace uint64) bool {
	return e.pauses.active.Load() && e.pauses.namespacePaused(namespace, e.env.NowMS())
}

func (p *pauses) namespacePaused(namespace uint64, nowMS int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byScope[adminScope].untilMS > nowMS || p.byScope[namespace].untilMS > nowMS
}

// pausable reports whether a pause delays the command. all is true for CLIENT PAUSE ALL. CLIENT PAUSE, CLIENT UNPAUSE,
// AUTH and HELLO are exempt, so that a client can log in and end a pause. A refused command is answered at once.
func (p *planned) pausable(all bool) bool {
	if p.kind == kindRefused {
		return false
	}
	switch p.cmd.full {
	case "client|pause", "client|unpause", "auth", "hello":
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
		switch q.cmd = c.ex.lookupCommand(s, q.args); {
		case q.cmd == nil:
		case q.cmd.Flags&family.FlagNotes != 0:
			return true
		case q.cmd.Flags&(family.FlagScript|family.FlagReadOnly) == family.FlagScript:
			if found, _ := q.findScript(); found == nil || found.Flags&script.NoWrites == 0 {
				return true
			}
		}
	}
	return false
}

// writesOrPublishes reports whether CLIENT PAUSE WRITE delays a command with these flags.
func writesOrPublishes(f family.Flags) bool {
	return f&family.FlagWrite != 0 || f&publishes == publishes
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
	c.ex.pauses.set(c.Session.scopeID(), pause{until, all}, now)
	c.Out.OK()
}

func clientUnpause(c *Ctx) {
	c.ex.pauses.clear(c.Session.scopeID())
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
