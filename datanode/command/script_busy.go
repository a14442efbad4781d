package command

import (
	"cmp"
	"time"

	"github.com/tidwall/redcon"
)

// errBusy is the reply to a command that needs a lock which a script has held for longer than busy-reply-threshold.
const errBusy = Error("BUSY Atoll is busy running a script of this namespace, which has locked keys that the command needs. SCRIPT KILL or FUNCTION KILL ends it.")

// errClosingSoon is the reply to a command that would have to wait for a script, on a connection that is about to be closed.
const errClosingSoon = Error("TRYAGAIN this connection is about to be closed, and the command was not executed: reconnect")

// lockRetryInterval is how long a session waits for a contended lock before it checks again whether a long script holds
// it.
const lockRetryInterval = 100 * time.Millisecond

// delayBehindBusyScripts returns how many of the planned commands can run without waiting for a long script. If none can, the
// session waits, or the first command is refused because it may wait no longer.
func (e *Executor) delayBehindBusyScripts(s *Session, plan []planned, cmds []redcon.Command) int {
	if s.batcher.planning { // Other sessions' commands could make a shared batch wait for the script, and this one with it.
		return 0
	}
	waitFor := func(since time.Duration, changed <-chan struct{}, d time.Duration) int {
		running := e.elapsed() - since
		if refusal, givesUp := e.waitLimitReached(s, waitScript, running); givesUp {
			return refuseFirst(plan, refusal)
		}
		s.stopAttemptUntil(waitScript, changed, d, running)
		return 0
	}
	for n := range plan {
		switch since, changed := e.findBlockingScript(s, &plan[n], cmds[n].Args); {
		case changed == nil:
		case n > 0:
			return n
		default:
			return waitFor(since, changed, noDeadline)
		}
	}
	select {
	case <-s.request.lockFreed:
		s.request.lockFreed = nil
	default:
	}
	if s.request.lockFreed == nil {
		return len(plan)
	}
	return waitFor(s.ns.state.long.OldestStart(e.elapsed()), s.request.lockFreed, lockRetryInterval)
}

// findBlockingScript calls longscript.List.FindLockHolder for a command or, for EXEC, for each queued command.
func (e *Executor) findBlockingScript(s *Session, p *planned, args [][]byte) (since time.Duration, changed <-chan struct{}) {
	ls, shard := &s.ns.state.long, cmp.Or(p.shard, s.ns.shard).ID
	if p.kind == kindData {
		return ls.FindLockHolder(shard, p.flags, &p.cmd.Keys, s.DB, args)
	}
	if s.isExec(p) {
		for i := range s.multi.cmds {
			args := s.multi.cmds[i].Args
			cmd := find(e.table.byName, args[0])
			if cmd == nil || !cmd.usesStore() {
				continue
			}
			if since, changed = ls.FindLockHolder(shard, cmd.Flags, &cmd.Keys, s.DB, args); changed != nil {
				return since, changed
			}
		}
	}
	return 0, nil
}
