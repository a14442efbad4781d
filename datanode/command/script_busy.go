package command

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/placement"
	"github.com/tidwall/redcon"
)

// errBusy is the reply to a command that needs a lock which a script has held for longer than busy-reply-threshold.
const errBusy = Error("BUSY Atoll is busy running a script of this namespace, which has locked keys that the command needs. SCRIPT KILL or FUNCTION KILL ends it.")

// errClosingSoon is the reply to a command that would have to wait for a script, on a connection that is about to be closed.
const errClosingSoon = Error("TRYAGAIN this connection is about to be closed, and the command was not executed: reconnect")

// longScripts lists a namespace's running scripts that have taken more than a millisecond. A command that needs one of
// their locks must not block a network worker. Instead its session waits, without holding locks, until the script ends
// or the command is refused with BUSY. Commands on other keys are not affected.
type longScripts struct {
	count   atomic.Int32 // The length of list. Most batches only check that it is zero.
	mu      sync.Mutex
	list    []*longScript // In the order in which the scripts were added.
	changed chan struct{} // Closed when a script ends.
}

// longScript is a script that has been running for more than a millisecond, and that SCRIPT KILL can end.
type longScript struct {
	script *scriptCall // Nil while the script is not in the list.
	shard  placement.ShardID
	since  time.Duration
	killed atomic.Bool
}

func (ls *longScripts) add(l *longScript) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.list = append(ls.list, l)
	ls.count.Add(1)
}

// remove is called when the script ends, while its batch still holds its locks.
func (ls *longScripts) remove(l *longScript) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.list = slices.DeleteFunc(ls.list, func(other *longScript) bool { return other == l })
	ls.count.Add(-1)
	if ls.changed != nil {
		close(ls.changed)
		ls.changed = nil
	}
}

// isFunction reports whether the script is a function, which FUNCTION KILL ends instead of SCRIPT KILL.
func (l *longScript) isFunction() bool { return l.script.script.Function != "" }

// kill marks the longest-running script, or function if function is set, as killed. It returns false if there is none.
func (ls *longScripts) kill(function bool) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.list {
		if l.isFunction() == function && !l.killed.Swap(true) {
			return true
		}
	}
	return false
}

// longestFunction returns the name of the longest-running function, the command line that called it, and how long it
// has run. The command line is copied, and the copy is charged to the meter memory. An error means that the memory
// budget is exhausted.
func (ls *longScripts) longestFunction(now time.Duration, memory *budget.Meter) (name string, args []string, on time.Duration, err error) {
	const headerBytes = 16 // The size of a Go string header.
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.list {
		if l.isFunction() {
			words := l.script.outer.Args
			if err := memory.Grow(argumentsSize(words, headerBytes)); err != nil {
				return "", nil, 0, err
			}
			args = make([]string, len(words))
			for i, word := range words {
				args[i] = string(word)
			}
			return l.script.script.Function, args, now - l.since, nil
		}
	}
	return "", nil, 0, nil
}

// findLockHolder looks for a long script that holds a lock which the command needs. It returns the script's start time, and a
// channel that is closed when any long script ends. The channel is nil if there is no such script.
func (ls *longScripts) findLockHolder(shard placement.ShardID, p *planned, db int, args [][]byte) (since time.Duration, changed <-chan struct{}) {
	write, all := p.flags&family.FlagWrite != 0, p.flags&family.FlagExclusive != 0
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.list {
		tx := l.script.ctx.Tx
		bars := all || tx.IsExclusive()
		for _, at := range p.cmd.Keys.Positions(args, nil) {
			bars = bars || tx.BlocksKey(store.HashKey(db, args[at]), write)
		}
		if bars && l.shard == shard {
			if ls.changed == nil {
				ls.changed = make(chan struct{})
			}
			return l.since, ls.changed
		}
	}
	return 0, nil
}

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
	return waitFor(s.ns.state.long.oldestStart(e.elapsed()), s.request.lockFreed, lockRetryInterval)
}

// busyReplyThreshold returns the busy-reply-threshold setting.
func (e *Executor) busyReplyThreshold() time.Duration {
	return time.Duration(e.tunables.BusyMS.Load()) * time.Millisecond
}

// oldestStart returns the start time of the longest-running script, or now if there is none. Any script may be the cause of
// a wait, because the holder of the needed lock may itself be waiting for that script.
func (ls *longScripts) oldestStart(now time.Duration) time.Duration {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.list {
		now = min(now, l.since)
	}
	return now
}

// findBlockingScript calls longScripts.findLockHolder for a command or, for EXEC, for each queued command.
func (e *Executor) findBlockingScript(s *Session, p *planned, args [][]byte) (since time.Duration, changed <-chan struct{}) {
	ls, shard := &s.ns.state.long, cmp.Or(p.shard, s.ns.shard).ID
	if p.kind == kindData {
		return ls.findLockHolder(shard, p, s.DB, args)
	}
	if s.isExec(p) {
		for i := range s.multi.cmds {
			args := s.multi.cmds[i].Args
			cmd := find(e.table.byName, args[0])
			if cmd == nil || !cmd.usesStore() {
				continue
			}
			if since, changed = ls.findLockHolder(shard, &planned{cmd: cmd, flags: cmd.Flags}, s.DB, args); changed != nil {
				return since, changed
			}
		}
	}
	return 0, nil
}
