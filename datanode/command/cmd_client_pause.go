package command

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/script"
)

// pause is a CLIENT PAUSE that is under way.
type pause struct {
	untilMS int64 // Unix milliseconds
	all     bool  // else only what may write
}

// pauses are the paused namespaces of a node; operators' is for all of them. Whoever is paused waits under no lock and
// on no lease.
type pauses struct {
	active  atomic.Bool // false: nobody is paused, the usual case
	mu      sync.Mutex
	byScope map[uint64]pause
	nextMS  int64         // no pause is over before
	changed chan struct{} // closed at the next change
}

// set pauses a part. A longer pause, or one of more, that is under way stays, as in Redis.
func (p *pauses) set(part uint64, n pause, nowMS int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeExpired(nowMS)
	old := p.byScope[part]
	n.untilMS, n.all = max(n.untilMS, old.untilMS), n.all || old.all
	if p.byScope == nil {
		p.byScope = make(map[uint64]pause)
	}
	p.byScope[part] = n
	p.nextMS = min(p.nextMS, n.untilMS)
	p.active.Store(true)
	p.wakeWaiters()
}

func (p *pauses) clear(part uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byScope, part)
	p.active.Store(len(p.byScope) > 0)
	p.wakeWaiters()
}

// removeExpired forgets the pauses that are over, whosever they are: their own connections may never come back. The lock is
// held.
func (p *pauses) removeExpired(nowMS int64) {
	if nowMS < p.nextMS {
		return
	}
	p.nextMS = math.MaxInt64
	for part, old := range p.byScope {
		if old.untilMS <= nowMS {
			delete(p.byScope, part)
		} else {
			p.nextMS = min(p.nextMS, old.untilMS)
		}
	}
	p.active.Store(len(p.byScope) > 0)
}

// wakeWaiters has those that wait look again. The lock is held.
func (p *pauses) wakeWaiters() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// remaining returns how long a session is still paused, and whether it is for all commands; and what is closed when that
// may have changed. A tenant's pause is none for admins.
func (p *pauses) remaining(s *Session, nowMS int64) (left time.Duration, all bool, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	parts := [...]pause{p.byScope[adminScope], {}}
	if !s.auth.grant.Admin() && s.auth.grant.NamespaceID != adminScope {
		parts[1] = p.byScope[s.auth.grant.NamespaceID]
	}
	var untilMS int64
	for _, part := range parts {
		if part.untilMS > nowMS {
			all = all || part.all
			if untilMS == 0 || part.untilMS < untilMS {
				untilMS = part.untilMS // and then it looks at the other one again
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

// sessionPaused reports whether a session is paused, perhaps for writes alone.
func (p *pauses) sessionPaused(s *Session, nowMS int64) bool {
	left, _, _ := p.remaining(s, nowMS)
	return left > 0
}

// checkPause returns how many of the planned commands a CLIENT PAUSE lets through, and how to wait if that is none.
func (e *Executor) checkPause(s *Session, plan []planned) (n int, wait func(context.Context)) {
	if s.conn.hurried.Load() && !s.conn.closed.Load() { // the node is shutting down: what was read is answered
		return len(plan), nil
	}
	left, all, changed := e.pauses.remaining(s, e.env.NowMS())
	if left == 0 {
		return len(plan), nil
	}
	for n < len(plan) && !plan[n].pausable(all) {
		n++
	}
	if n > 0 {
		return n, nil
	}
	return 0, func(ctx context.Context) {
		defer e.countAsWaiting(s)()
		s.conn.waitFor(ctx, left, changed, nil)
		s.conn.dropIfGone(ctx)
	}
}

// countAsWaiting counts the session as one that waits, until end is called.
func (e *Executor) countAsWaiting(s *Session) (end func()) {
	st := s.ns.state
	count := func(held bool, n int64) {
		s.block.delayed.Store(held)
		e.delayed.Add(n)
		if st != nil {
			st.delayed.Add(n)
		}
	}
	count(true, 1)
	return func() { count(false, -1) }
}

// Paused reports whether a namespace's clients may not write: then its keys stay as they are, also those whose time has run out.
func (e *Executor) Paused(namespace uint64) bool {
	return e.pauses.active.Load() && e.pauses.namespacePaused(namespace, e.env.NowMS())
}

// namespacePaused reports whether a namespace is paused.
func (p *pauses) namespacePaused(namespace uint64, nowMS int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byScope[adminScope].untilMS > nowMS || p.byScope[namespace].untilMS > nowMS
}

// pausable reports whether a pause holds a command up. CLIENT's subcommands about pauses are what ends one, and whoever
// is to send them must be able to authenticate; and a refusal has nothing to wait for.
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

// queuedMayWrite reports whether the session's transaction has a command without FlagWrite that may write all the same: PFCOUNT, or a script
// that doesn't say no-writes. A script that isn't known yet counts too.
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

// writesOrPublishes reports whether a pause of writes holds up a command with these flags.
func writesOrPublishes(f family.Flags) bool {
	return f&family.FlagWrite != 0 || f&publishes == publishes
}

// clientPause pauses the namespace's connections; an admin's pauses all namespaces' on this node.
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

// parseTimeout reads a number of milliseconds, or writes Redis' refusal.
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
