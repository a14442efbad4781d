package command

import (
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/config"
	"github.com/atolldb/atoll/datanode/command/internal/observe/flushaudit"
	"github.com/atolldb/atoll/datanode/command/internal/observe/slowlog"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/internal/limit/attempt"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// recordSessionCommands updates the statistics for the commands that one session executed in a batch, and for their request and
// reply bytes. each is the time charged to each command.
func (n *nodeStats) recordSessionCommands(part *batchPart, each time.Duration) {
	part.session.sequence.MarkAnswered(part.done)
	if part.done == 1 && part.plan[0].retried {
		if part.plan[0].failed {
			n.countLateFailure(part.session, part.plan[0].cmd)
		}
		n.countTraffic(part.session, nil, part.session.Out.Len()-part.replyStart, 0)
		return
	}
	if part.done == 1 && part.plan[0].kind == kindStandalone && part.plan[0].mostlyWaits() {
		each = 0 // Waiting doesn't count as execution time.
	}
	part.took = each * time.Duration(part.done)
	part.session.forwarded.took = part.took
	n.countCommands(part.session, part.plan[:part.done], each)
	part.countShardRefusals()
	if !part.isMulti { // In a transaction, the requests were counted when they were queued, and EXEC counts the reply.
		n.countTraffic(part.session, part.cmds[:part.done], part.session.Out.Len()-part.replyStart, part.freeReplyBytes())
	}
}

// countCommands adds the commands in plan to the statistics. each is the execution time to record per command.
// Consecutive calls of the same command are counted in one update.
func (n *nodeStats) countCommands(s *Session, plan []planned, each time.Duration) {
	var last *command
	executed, failed := 0, 0
	for i := 0; i < len(plan); {
		calls := 0
		for failed = 0; i+calls < len(plan) && plan[i+calls].cmd == plan[i].cmd && plan[i+calls].kind == plan[i].kind; calls++ {
			if plan[i+calls].failed {
				failed++
			}
		}
		switch {
		case plan[i].kind == kindQueue: // A queued command is counted when EXEC executes it.
		case plan[i].kind != kindRefused:
			last, executed = plan[i].cmd, executed+calls
			n.countCalls(s, last, calls, failed, each*time.Duration(calls))
		case plan[i].cmd != nil:
			n.countRejected(s, plan[i].cmd, calls)
		}
		i += calls
	}
	s.noteExecuted(last, executed)
}

// usageCounters returns the counters of the session's namespace, or nil if the session's commands don't count there.
// If a replica has forwarded a command, the replica counts it for the namespace.
func (s *Session) usageCounters() *stats.Namespace {
	if s.ns.state == nil || !s.countsInUsage() {
		return nil
	}
	return &s.ns.state.counters
}

// statsID identifies the command in the statistics.
func (c *command) statsID() stats.CommandID { return stats.CommandID{Index: c.order, Family: c.family} }

// countCalls counts calls of a command, of which failed replied with an error. took is their total time.
func (n *nodeStats) countCalls(s *Session, cmd *command, calls, failed int, took time.Duration) {
	ns := s.usageCounters()
	n.counters.CountCalls(ns, cmd.statsID(), calls, failed, took)
	if ns != nil && cmd.Flags&family.FlagExclusive != 0 && calls > failed {
		n.recordFlushes(s, cmd, calls-failed)
	}
}

// countLateFailure counts the error of a command whose call was counted when it blocked.
func (n *nodeStats) countLateFailure(s *Session, cmd *command) {
	n.counters.CountFailed(s.usageCounters(), cmd.statsID())
}

// countRejected counts calls of a command that were refused before execution.
func (n *nodeStats) countRejected(s *Session, cmd *command, calls int) {
	n.counters.CountRejected(s.usageCounters(), cmd.statsID(), calls)
}

// noteExecuted adds to the namespace's command count, and records the session's last command for CLIENT LIST.
func (s *Session) noteExecuted(last *command, executed int) {
	if executed == 0 {
		return
	}
	if s.ns.state != nil && !s.kind.has(servesRouter) && !s.isExempt() {
		s.ns.state.counters.Add(stats.Commands, uint64(executed))
	}
	if s.activity.lastCommand.Load() != last {
		s.activity.lastCommand.Store(last)
	}
}

// freeReplyBytes returns the size of the replies that are not charged to the limit on reply bytes, or 0 without that limit.
func (part *batchPart) freeReplyBytes() (n int) {
	if r := part.session.ns.restrictions; r == nil || r.limits.OutBytes.Hard == 0 {
		return 0
	}
	from := part.replyStart
	for i := range part.plan[:part.done] {
		if p := &part.plan[i]; p.hasFreeReply(len(part.cmds[i].Raw), p.end-from) {
			n += p.end - from
		}
		from = part.plan[i].end
	}
	return n
}

// hasFreeReply reports whether a client gets this reply even while its rates are exhausted. Such replies are not charged, so that
// a client that reconnects or retries too early doesn't extend its own wait.
func (p *planned) hasFreeReply(requestBytes, replyBytes int) bool {
	switch {
	case p.kind == kindRefused, p.cmd.Kind == family.KindMulti, p.cmd.Kind == family.KindDiscard:
		return true
	case p.cmd.isExec():
		return p.failed && replyBytes == len("-"+errExecAbort+"\r\n")
	}
	return p.cmd.exemptFromRateLimits(requestBytes)
}

// countTraffic counts the bytes of a session's requests and replies, and charges the replies to the rate limit. out is
// the size of all replies, and free is the part of it that is not charged.
func (n *nodeStats) countTraffic(s *Session, cmds []redcon.Command, out, free int) {
	n.countErrors(s)
	st := s.ns.state
	if st == nil {
		return
	}
	st.usage.MarkForReport()
	if !s.countsInUsage() {
		return
	}
	in := 0
	for i := range cmds {
		in += len(cmds[i].Raw)
	}
	st.counters.Add(stats.InBytes, uint64(in))
	st.counters.Add(stats.OutBytes, uint64(out))
	if r := s.ns.restrictions; r != nil && r.limits.OutBytes.Hard != 0 {
		st.rates.OutBytes.Charge(max(0, out-free), r.limits.OutBytes.Hard, n.env.Clock().UnixNano())
	}
}

// countErrors adds the session's recent error replies to its namespace's counters.
func (n *nodeStats) countErrors(s *Session) {
	errors := s.Out.ErrorCountsByCode()
	if errors == nil {
		return
	}
	if ns := s.usageCounters(); ns != nil {
		ns.CountErrors(errors)
	}
	s.Out.ResetErrorCounts()
}

// recordBatch counts the commands that a batch has executed. Each is charged an equal share of the batch's duration.
func (n *nodeStats) recordBatch(parts []batchPart, took time.Duration) {
	total := 0
	for i := range parts {
		total += parts[i].done
	}
	each := took / time.Duration(max(total, 1))
	for i := range parts {
		n.recordSessionCommands(&parts[i], each)
	}
	if requests := n.hotKeys.For(parts[0].session.auth.grant.NamespaceID); requests != nil {
		s, began := parts[0].session, n.env.elapsedSince(n.started)
		countHotKeys(requests, parts)
		now := n.env.elapsedSince(n.started)
		s.chargeExecution(now-began, now)
	}
}

// timingOff is the value of Ctx.slowThreshold if calls are not timed individually.
const timingOff = config.TimingOff

// startTiming starts timing the following calls individually, unless slowThreshold is timingOff. Each call costs one
// clock read of about 27 ns. An equal share of the batch's time would not do, because it would hide one slow command
// among a hundred quick ones.
func (n *nodeStats) startTiming(c *Ctx) {
	if c.slowThreshold = n.tunables.SlowThreshold(); c.slowThreshold != timingOff {
		c.since = n.env.elapsedSince(n.started)
	}
}

// recordDuration measures the call that has just ended, and records it if it was slow.
func (n *nodeStats) recordDuration(c *Ctx, p *planned) {
	if c.slowThreshold == timingOff {
		return
	}
	now := n.env.elapsedSince(n.started)
	took := now - c.since
	if c.since = now; took >= ownLatencyMin {
		c.observeSlowCall(took)
	}
	switch {
	case c.waiter != nil: // The blocked client's own session records the sum of all attempts.
		c.waiter.Call.spent += took
	case p.kind == kindStandalone && (p.mostlyWaits() || p.cmd.isExec()):
		// Waiting doesn't count as slow, and the commands of EXEC are recorded individually.
	default:
		if took = c.Session.accumulateExecTime(took); int64(took) >= c.slowThreshold {
			n.recordSlow(c.scratch, c.Session, p.cmd, c.Args, took)
		}
	}
}

// recordSlow adds a command to the slow log and to the latency events, if took reaches their thresholds. took is the
// command's own execution time, without the waits for locks and for the commit. sc is nil outside a batch.
func (n *nodeStats) recordSlow(sc *scratch, s *Session, cmd *command, args [][]byte, took time.Duration) {
	if !s.auth.grant.Valid() { // An unauthenticated session has no slow log.
		return
	}
	now, scope := n.env.Clock(), s.auth.scopeID()
	if us, keep := n.tunables.SlowMicros.Load(), n.tunables.SlowLen.Load(); us >= 0 && keep > 0 && took.Microseconds() >= us {
		entry := slowlog.Entry{Namespace: s.auth.grant.NamespaceID, At: now, Took: took, Command: cmd.displayName(), Addr: s.displayAddr(), ClientName: s.Name()}
		var text []byte
		for a := range slowShown.DisplayArgs(cmd.full, args) {
			entry.Args = append(entry.Args, string(a))
			text = append(append(text, a...), ' ')
		}
		sc.addEffect(attempt.Effect{Kind: attempt.SlowCall, Text: text, Show: func() { n.slow.Add(scope, entry, keep) }})
	}
	if ms := n.tunables.LatencyMS.Load(); ms > 0 && took.Milliseconds() >= ms {
		event := "command"
		if cmd.Flags&family.FlagFast != 0 {
			event = "fast-command"
		}
		sc.addEffect(attempt.Effect{Kind: attempt.SlowCall, Show: func() { n.latency.Add(scope, event, now, took.Milliseconds()) }})
	}
}

// recordFlushes records successful calls of FLUSHALL or FLUSHDB for the audit log, and ignores other commands.
func (n *nodeStats) recordFlushes(s *Session, cmd *command, calls int) {
	if cmd.Kind != family.KindFlush {
		return
	}
	g := &s.auth.grant
	n.flushes.Record(flushaudit.Flush{
		Command: cmd.Name, Calls: calls, NamespaceID: g.NamespaceID, Namespace: s.auth.view.Namespace(g.NamespaceID).Name,
		DB: s.DB, TokenID: g.TokenID, Client: s.Peer.Remote,
	}, n.env.Clock())
}

// Flushed returns a channel that receives a value when TakeFlushes has something to return.
func (e *Executor) Flushed() <-chan struct{} { return e.stats.flushes.Ready() }

// TakeFlushes returns the flushes since the last call, for at most 12 namespaces. Those with the most flushes come
// first, and the rest are left for the next call.
func (e *Executor) TakeFlushes() []*atollpb.Flushes { return e.stats.flushes.Take(e.env.Clock()) }
