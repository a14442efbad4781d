package command

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// errBusy is the reply to who needs what a script has locked for longer than busy-reply-threshold.
const errBusy = Error("BUSY Atoll is busy running a script of this namespace, which has locked what the command needs. SCRIPT KILL or FUNCTION KILL ends it.")

// longScripts are the scripts of a namespace that take longer than a millisecond. Runs that need a lock of theirs don't wait for it with a
// worker of the edge: their sessions wait, under no lock, until the script has ended, or are told that it is busy. All others go on.
type longScripts struct {
	count   atomic.Int32 // how many there are: 0 is all that most runs look at
	mu      sync.Mutex
	list    []*longScript // in the order in which they came
	changed chan struct{} // closed when one has ended
}

// longScript is one of them.
type longScript struct {
	script *scriptCall // nil: it isn't in the list
	since  time.Duration
	killed atomic.Bool
}

func (l *longScript) begin(h *scriptCall, on time.Duration) {
	l.script, l.since = h, h.ctx.ex.elapsed()-on
}

func (ls *longScripts) add(l *longScript) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.list = append(ls.list, l)
	ls.count.Add(1)
}

// remove is called when the script ends, under the locks of its run.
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

// isFunction tells functions from scripts, which other commands end.
func (l *longScript) isFunction() bool { return l.script.script.Function != "" }

// kill ends the script, or the function, that has run longest, if there is one.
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

// longestFunction returns the name of the function that has run longest, the command that has called it, and how long ago that was. The copy of
// the command is charged to memory, and the error is the budget's.
func (ls *longScripts) longestFunction(now time.Duration, memory *budget.Meter) (name string, args []string, on time.Duration, err error) {
	const headerBytes = 16 // of a string
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.list {
		if l.isFunction() {
			words := l.script.outer.Args
			if err := memory.Grow(headerBytes*len(words) + int(argumentBytes(words))); err != nil {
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

// blocking returns since when a script runs that has a lock which a command needs, and what is closed when that may be over.
func (ls *longScripts) blocking(p *planned, db int, args [][]byte) (since time.Duration, changed <-chan struct{}) {
	write, all := p.flags&family.FlagWrite != 0, p.flags&family.FlagExclusive != 0
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.list {
		tx := l.script.ctx.Tx
		bars := all || tx.Alone()
		for _, at := range p.cmd.Keys.Positions(args, nil) {
			bars = bars || tx.Bars(store.HashKey(db, args[at]), write)
		}
		if bars {
			if ls.changed == nil {
				ls.changed = make(chan struct{})
			}
			return l.since, ls.changed
		}
	}
	return 0, nil
}

// lockRetryInterval is how long a session waits for a lock that it has given up once, before it looks whether a script has come to be long meanwhile.
const lockRetryInterval = 100 * time.Millisecond

// checkBusyScripts returns how many of the planned commands no long script holds up, and how to wait if that is none. One that has waited for longer than
// busy-reply-threshold is refused, and so is one that the node's end would wait for.
func (e *Executor) checkBusyScripts(s *Session, plan []planned, cmds []redcon.Command) (n int, wait func(context.Context)) {
	ends := s.conn.hurried.Load() && !s.conn.closed.Load() // the node is shutting down: what was read is answered
	for ; n < len(plan); n++ {
		since, changed := e.blockingScript(s, &plan[n], cmds[n].Args)
		if changed == nil {
			continue
		}
		if n > 0 {
			return n, nil
		}
		left := e.busyAfter() - (e.elapsed() - since)
		if left <= 0 || ends {
			return refuseBusy(plan), nil
		}
		return 0, e.waitFunc(s, left, changed)
	}
	select {
	case <-s.script.lockFreed:
		s.script.lockFreed = nil
	default:
	}
	switch {
	case s.script.lockFreed == nil:
		return n, nil
	case ends, e.elapsed()-s.ns.state.long.oldest(e.elapsed()) >= e.busyAfter():
		return refuseBusy(plan), nil
	}
	return 0, e.waitFunc(s, lockRetryInterval, s.script.lockFreed)
}

// busyAfter is busy-reply-threshold.
func (e *Executor) busyAfter() time.Duration {
	return time.Duration(e.tunables.busyMS.Load()) * time.Millisecond
}

// oldest returns since when the script runs that has run longest, or now, if there is none. A lock may be kept by who waits behind it.
func (ls *longScripts) oldest(now time.Duration) time.Duration {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.list {
		now = min(now, l.since)
	}
	return now
}

// refuseBusy has the first planned command refused, in a run of its own, which needs no lock.
func refuseBusy(plan []planned) int {
	plan[0].kind, plan[0].refusal = kindRefused, string(errBusy)
	return 1
}

// waitFunc returns how a session waits until changed is closed, for d at most.
func (e *Executor) waitFunc(s *Session, d time.Duration, changed <-chan struct{}) func(context.Context) {
	return func(ctx context.Context) {
		defer e.countAsWaiting(s)()
		s.conn.waitFor(ctx, d, changed, nil)
		s.conn.dropIfGone(ctx)
	}
}

// blockingScript looks at a command, or at all that EXEC will execute.
func (e *Executor) blockingScript(s *Session, p *planned, args [][]byte) (since time.Duration, changed <-chan struct{}) {
	ls := &s.ns.state.long
	if p.kind == kindData {
		return ls.blocking(p, s.DB, args)
	}
	if s.isExec(p) {
		for i := range s.multi.cmds {
			args := s.multi.cmds[i].Args
			cmd := find(e.table.byName, args[0])
			if cmd == nil || !cmd.usesStore() {
				continue
			}
			if since, changed = ls.blocking(&planned{cmd: cmd, flags: cmd.Flags}, s.DB, args); changed != nil {
				return since, changed
			}
		}
	}
	return 0, nil
}
