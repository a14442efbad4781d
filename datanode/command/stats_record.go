package command

import (
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/tidwall/redcon"
)

// recordPart updates the statistics for the commands that one session executed in a batch, and for their request and
// reply bytes. each is the time charged to each command.
func (e *Executor) recordPart(part *batchPart, each time.Duration) {
	if part.done == 1 && part.plan[0].retried {
		e.countTraffic(part.session, nil, part.session.Out.Len()-part.replyStart, 0)
		return
	}
	if part.done == 1 && part.plan[0].kind == kindStandalone && part.plan[0].flags&family.FlagBlocking != 0 {
		each = 0 // WAIT and WAITAOF only wait, which doesn't count as execution time.
	}
	part.session.forwarded.took = each * time.Duration(part.done)
	e.countCommands(part.session, part.plan[:part.done], each)
	if !part.isMulti { // In a transaction, the requests were counted when they were queued, and EXEC counts the reply.
		e.countTraffic(part.session, part.cmds[:part.done], part.session.Out.Len()-part.replyStart, part.refusedBytes())
	}
}

// countCommands adds the commands in plan to the statistics. each is the execution time to record per command.
// Consecutive calls of the same command are counted in one update.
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
		case plan[i].kind == kindQueue: // A queued command is counted when EXEC executes it.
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

// countCalls counts n calls of a command, of which failed replied with an error. took is their total time.
func (e *Executor) countCalls(s *Session, cmd *command, n, failed int, took time.Duration) {
	e.stats.commands[cmd.order].add(n, failed, took)
	// If a replica has forwarded the command, the replica counts it for the namespace.
	if s.ns.state != nil && s.metered() {
		s.ns.state.counters.observe(cmd.family, n, took)
		if of := e.commandStats(s.ns.state, cmd); of != nil {
			of.add(n, failed, took)
		}
		if cmd.Flags&family.FlagExclusive != 0 && n > failed {
			e.noteFlushes(s, cmd, n-failed)
		}
	}
}

// countRejected counts n calls of a command that were refused before execution.
func (e *Executor) countRejected(s *Session, cmd *command, n int) {
	e.stats.commands[cmd.order].rejected.Add(uint64(n))
	if s.ns.state != nil && s.metered() {
		if of := e.commandStats(s.ns.state, cmd); of != nil {
			of.rejected.Add(uint64(n))
		}
	}
}

// noteExecuted adds to the namespace's command count, and records the session's last command for CLIENT LIST.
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

// refusedBytes returns the size of the error replies to refused commands. Only rate limits need this size, so the
// result is 0 if the namespace has no limits.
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

// countTraffic counts the bytes of a session's requests and replies, and charges the replies to the rate limit. out is
// the size of all replies, and refused is the size of the error replies to refused commands. These errors are not
// charged, so that a client that retries too early doesn't extend its own wait.
func (e *Executor) countTraffic(s *Session, cmds []redcon.Command, out, refused int) {
	e.countErrors(s)
	st := s.ns.state
	if st == nil {
		return
	}
	e.markForUsage(st)
	if !s.metered() {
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

// countErrors adds the session's recent error replies to its namespace's counters.
func (e *Executor) countErrors(s *Session) {
	errors := s.Out.ErrorCounts()
	if errors == nil {
		return
	}
	if st := s.ns.state; st != nil && s.metered() {
		for i, n := range errors {
			if n > 0 {
				st.counters.errors[i].Add(uint64(n))
			}
		}
	}
	s.Out.ResetErrorCounts()
}

// durationBounds are the upper bounds of the histogram buckets for command durations. One more bucket counts all longer
// durations.
var durationBounds = [...]time.Duration{
	50 * time.Microsecond, 200 * time.Microsecond, time.Millisecond, 5 * time.Millisecond, 20 * time.Millisecond, 100 * time.Millisecond, time.Second,
}

// familyStats is the duration histogram for one command group of a namespace.
type familyStats struct {
	buckets [len(durationBounds) + 1]atomic.Uint64
	nanos   atomic.Uint64
}

// familiesMax is the maximum number of command groups.
const familiesMax = 24

// observe counts n commands of a group. took is their total time.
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

// startTiming starts timing the following calls individually, unless slowThreshold is timingOff. Each call costs one
// clock read of about 27 ns. An equal share of the batch's time would not do, because it would hide one slow command
// among a hundred quick ones.
func (e *Executor) startTiming(c *Ctx) {
	if c.slowThreshold = e.tunables.slowThreshold.Load(); c.slowThreshold != timingOff {
		c.since = e.elapsed()
	}
}

// recordDuration measures the call that has just ended, and records it if it was slow.
func (e *Executor) recordDuration(c *Ctx, p *planned) {
	if c.slowThreshold == timingOff {
		return
	}
	now := e.elapsed()
	took := now - c.since
	c.since = now
	switch {
	case c.waiter != nil: // The blocked client's own session records the sum of all attempts.
		c.waiter.spent += took
	case p.kind == kindStandalone && (p.flags&family.FlagBlocking != 0 || p.cmd.Name == "exec"):
		// Waiting doesn't count as slow, and the commands of EXEC are recorded individually.
	default:
		if took = c.Session.workTime(took); int64(took) >= c.slowThreshold {
			e.recordSlow(c.Session, p.cmd, c.Args, took)
		}
	}
}
