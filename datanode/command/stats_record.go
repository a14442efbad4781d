package command

import (
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/tidwall/redcon"
)

// recordPart counts the commands that a share has executed, each of which took as long, and what its session has sent and got for them.
func (e *Executor) recordPart(part *batchPart, each time.Duration) {
	if part.done == 1 && part.plan[0].retried {
		e.countTraffic(part.session, nil, part.session.Out.Len()-part.replyStart, 0)
		return
	}
	if part.done == 1 && part.plan[0].kind == kindStandalone && part.plan[0].flags&family.FlagBlocking != 0 {
		each = 0 // WAIT and WAITAOF do nothing but wait
	}
	part.session.forwarded.took = each * time.Duration(part.done)
	e.countCommands(part.session, part.plan[:part.done], each)
	if !part.isMulti { // EXEC's reply is measured, and its commands were when they were queued
		e.countTraffic(part.session, part.cmds[:part.done], part.session.Out.Len()-part.replyStart, part.refusedBytes())
	}
}

// countCommands counts executed commands that took each as long, runs of the same one at once.
func (e *Executor) countCommands(s *Session, plan []planned, each time.Duration) {
	var last *command
	executed, failed := 0, 0
	for i := 0; i < len(plan); {
		n := 0
		for failed = 0; i+n < len(plan) && plan[i+n].cmd == plan[i].cmd && plan[i+n].kind == plan[i].kind; n++ {
			if plan[i+n].failed {
				failed++
			}
		}
		switch {
		case plan[i].kind == kindQueue: // EXEC calls it
		case plan[i].kind != kindRefused:
			last, executed = plan[i].cmd, executed+n
			e.countCalls(s, last, n, failed, each*time.Duration(n))
		case plan[i].cmd != nil:
			e.countRejected(s, plan[i].cmd, n)
		}
		i += n
	}
	s.noteExecuted(last, executed)
}

// countCalls counts n calls of a command that took so long together, and how many of them answered with an error.
func (e *Executor) countCalls(s *Session, cmd *command, n, failed int, took time.Duration) {
	e.stats.commands[cmd.order].add(n, failed, took)
	if s.ns.state != nil && s.registry != nil { // a forwarded command counts where its client is
		s.ns.state.counters.observe(cmd.family, n, took)
		if of := e.commandStats(s.ns.state, cmd); of != nil {
			of.add(n, failed, took)
		}
		if cmd.Flags&family.FlagExclusive != 0 && n > failed {
			e.noteFlushes(s, cmd, n-failed)
		}
	}
}

// countRejected counts n calls of a command that a gate refused.
func (e *Executor) countRejected(s *Session, cmd *command, n int) {
	e.stats.commands[cmd.order].rejected.Add(uint64(n))
	if s.ns.state != nil && s.registry != nil {
		if of := e.commandStats(s.ns.state, cmd); of != nil {
			of.rejected.Add(uint64(n))
		}
	}
}

// noteExecuted notes that the session has executed commands, of which last was the last one.
func (s *Session) noteExecuted(last *command, executed int) {
	if executed == 0 {
		return
	}
	if s.ns.state != nil {
		s.ns.state.counters.commands.Add(uint64(executed))
	}
	if s.activity.lastCommand.Load() != last {
		s.activity.lastCommand.Store(last)
	}
}

// refusedBytes is how many bytes of the replies are refusals, if there are rules that it matters to.
func (part *batchPart) refusedBytes() (n int) {
	if part.session.ns.rules == nil {
		return 0
	}
	from := part.replyStart
	for i := range part.plan[:part.done] {
		if p := &part.plan[i]; p.kind == kindRefused {
			n += p.end - from
		}
		from = part.plan[i].end
	}
	return n
}

// countTraffic counts what a session's commands have taken and given. Refusals are given, but not owed for: who tries again
// too early must not have to wait longer for that.
func (e *Executor) countTraffic(s *Session, cmds []redcon.Command, out, refused int) {
	e.countErrors(s)
	st := s.ns.state
	if st == nil {
		return
	}
	e.markForUsage(st)
	if s.registry == nil {
		return
	}
	in := 0
	for i := range cmds {
		in += len(cmds[i].Raw)
	}
	st.counters.in.Add(uint64(in))
	st.counters.out.Add(uint64(out))
	if r := s.ns.rules; r != nil && r.limits.OutBytes.Hard != 0 {
		st.rates.outBytes.charge(max(0, out-refused), r.limits.OutBytes.Hard, e.env.Clock().UnixNano())
	}
}

// countErrors counts the error replies of a client's commands as its namespace's.
func (e *Executor) countErrors(s *Session) {
	errors := s.Out.Errors()
	if errors == nil {
		return
	}
	if st := s.ns.state; st != nil && s.registry != nil {
		for i, n := range errors {
			if n > 0 {
				st.counters.errors[i].Add(uint64(n))
			}
		}
	}
	s.Out.Forget()
}

// durationBounds are the upper bounds of the buckets that commands' times are counted in. What is longer has a bucket
// of its own.
var durationBounds = [...]time.Duration{
	50 * time.Microsecond, 200 * time.Microsecond, time.Millisecond, 5 * time.Millisecond, 20 * time.Millisecond, 100 * time.Millisecond, time.Second,
}

// familyStats counts a namespace's commands of one family by their time.
type familyStats struct {
	buckets [len(durationBounds) + 1]atomic.Uint64
	nanos   atomic.Uint64
}

// familiesMax bounds the groups of commands.
const familiesMax = 24

// observe counts n commands that took so long together.
func (nc *namespaceCounters) observe(family, n int, took time.Duration) {
	f := nc.families[family].Load()
	if f == nil {
		nc.families[family].CompareAndSwap(nil, new(familyStats))
		f = nc.families[family].Load()
	}
	each, i := took/time.Duration(n), 0
	for i < len(durationBounds) && each > durationBounds[i] {
		i++
	}
	f.buckets[i].Add(uint64(n))
	f.nanos.Add(uint64(max(0, took)))
}

// recordBatch counts the commands that a batch has executed. Each is charged an equal share of the batch's duration.
func (e *Executor) recordBatch(parts []batchPart, took time.Duration) {
	total := 0
	for i := range parts {
		total += parts[i].done
	}
	each := took / time.Duration(max(total, 1))
	for i := range parts {
		e.recordPart(&parts[i], each)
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
