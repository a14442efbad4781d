package command

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// These are the reasons for which a primary refuses a forwarded command. They are sent in ForwardReply.Refused.
const (
	refusedLoading       = "the primary is loading"
	refusedMalformed     = "the forwarded command is malformed"
	refusedNotWrite      = "only writes are forwarded"
	refusedPrimaryChange = "the group's primary is being moved"
	refusedNotPrimary    = "the node is not the primary"
	refusedBatchFull     = "the replies of the batch are large"
	refusedMoving        = "the namespace is being moved to another group"
	refusedNotArrived    = "the namespace's data has not arrived on the primary"
	refusedPaused        = "the primary's clients are paused"
	refusedAbandoned     = "the replica has stopped waiting"
	refusedPeer          = "the primary doesn't accept writes from this replica"
)

// errReadBroke is the reply to a forwarded command that only reads, if the primary's reply never arrived.
const errReadBroke = Error("TRYAGAIN the connection to the primary broke before it answered, nothing was written")

// refusal returns the error that the client gets for a refused command.
func (r *ForwardReply) refusal() string { return "TRYAGAIN " + r.Refused + ", nothing was written" }

// scriptCost returns the rate limit cost of the commands that scripts called on the primary.
func (r *ForwardReply) scriptCost() ScriptCost {
	return ScriptCost{r.Outcome.GetScriptCommands(), r.Outcome.GetScriptInBytes(), r.Outcome.GetScriptOutBytes()}
}

// isPermanentRefusal reports whether a retry would be refused too.
func (r *ForwardReply) isPermanentRefusal() bool {
	return r.Refused == refusedMalformed || r.Refused == refusedNotWrite
}

// forward sends the planned writes to the primary, up to the first one that the namespace's limits refuse. It returns
// the number of commands answered. The remaining commands have had no effect, and the caller tries them again.
func (e *Executor) forward(ctx context.Context, s *Session, cmds []redcon.Command) int {
	f := e.beginForward(s, s.scratch.get().parts[0].plan, cmds)
	if f == nil {
		return 1
	}
	return f.callAndFinish(ctx)
}

// beginForward prepares the leading commands for the primary. If the first is refused, it writes that reply and returns nil. Otherwise
// the caller must finish the batch.
func (e *Executor) beginForward(s *Session, plan []planned, cmds []redcon.Command) *forwardedBatch {
	if s.ns.restrictions != nil {
		var refusal Error
		cmds, refusal = e.checkLimitsBeforeForward(s, plan, cmds)
		if len(cmds) == 0 {
			s.Out.Error(string(refusal))
			e.stats.countRejected(s, plan[0].cmd, 1)
			return nil
		}
	}
	f := &forwardedBatch{ex: e, s: s, sources: newScriptSources(s), began: e.env.Clock(), start: s.Out.Len(), group: s.group()}
	var refused error
	f.calls, refused = f.sources.rewriteAllEvalSHA(plan, cmds)
	if len(f.calls) == 0 {
		f.sources.release()
		s.Out.Error(ErrorText(refused))
		e.stats.countRejected(s, plan[0].cmd, 1)
		return nil
	}
	f.cmds = cmds[:len(f.calls)]
	f.plan = plan[:len(f.calls)]
	f.tracked = e.beginTrackedCall(s, f.plan, f.cmds)
	f.from = s.forwardOrigin()
	f.from.Client = e.forwardedClientInfo(s, f.tracked)
	f.from.SilenceMax = e.limits.ForwardTimeout
	return f
}

// callAndFinish waits for the primary's replies, and returns the number of commands answered.
func (f *forwardedBatch) callAndFinish(ctx context.Context) int {
	call, done := f.s.conn.withTimeout(ctx, noDeadline)
	err := f.ex.callDelayable(call, f.s, f.callPrimary)
	done()
	return f.finish(ctx, err)
}

// finish decides what becomes of the unanswered commands after a call that has ended with err, and returns the number of commands
// answered. It only waits for a tracking client.
func (f *forwardedBatch) finish(ctx context.Context, err error) int {
	e, s := f.ex, f.s
	cmds, calls := f.cmds, f.calls
	f.sources.release()
	took := f.duration(e.env.Clock())
	rest := len(f.refused)
	if rest > 0 && f.refused[0].isPermanentRefusal() {
		rest = 0
	} else if errors.Is(err, ErrNotForwarded) {
		rest = len(calls) - f.answered
	} else if err != nil && !s.conn.closed.Load() && f.unansweredAreReadOnly() {
		rest = len(calls) - f.answered
	}
	if f.answered > 0 {
		e.outage.End()
	}
	if rest > 0 && f.answered+rest == len(calls) && (f.answered > 0 && f.stoppedAtReplyLimit() || len(f.refused) > 0 && s.holdIfMoving(f.refused[0].Refused) || e.scheduleRetry(s, f.group)) {
		if f.answered > 0 { // The rest start a new batch without waiting.
			s.stopAttempt(proceed)
		}
		cmds = cmds[:f.answered]
		f.plan = f.plan[:f.answered]
	} else {
		e.failUnanswered(f, err)
	}
	f.tracked.beforeReply(ctx, f.start)
	f.tracked.afterReply()
	if len(cmds) == 0 {
		return 0
	}
	if e.sessions.monitors.Active() {
		for i := range cmds {
			e.feedMonitors(s, f.plan[i].cmd, cmds[i].Args)
		}
	}
	e.stats.recordSessionCommands(&batchPart{session: s, cmds: cmds, plan: f.plan, replyStart: f.start, done: len(cmds)}, took/time.Duration(len(cmds)))
	return len(cmds)
}

// forwardOrigin returns the session's identity and settings, which accompany a forwarded command.
func (s *Session) forwardOrigin() ForwardOrigin {
	return ForwardOrigin{NamespaceID: s.auth.grant.NamespaceID, TokenID: s.auth.grant.TokenID, DB: s.DB, Proto: s.Out.Proto(), MinRevision: s.auth.view.Revision()}
}

// forwardedClientInfo returns the client's address, name and settings, which accompany a forwarded command. c is nil unless the
// command's keys are tracked for client-side caching.
func (e *Executor) forwardedClientInfo(s *Session, c *trackedCall) *atollpb.ForwardClient {
	replyMax := e.ConnLimits().MemoryBytes.Load()
	if s.output.bytesMax > 0 {
		replyMax = min(replyMax, int64(s.output.bytesMax))
	}
	return &atollpb.ForwardClient{
		Addr: s.Peer.Remote, Name: s.Name(), ReportReads: c != nil && c.NeedsReadReport(), ReportWrites: c != nil && c.NeedsWriteReport(),
		FormerNamespaceIndex: s.writes.formerIndex,
		NoTouch:              s.noTouch.Load(),
		ReplyBytesMax:        uint64(replyMax - replyMax/8), // Reserve an eighth of the buffer for the batch's earlier replies.
	}
}

// BatchRefusal tells the primary whether to stop executing a forwarded batch whose replies so far take replyBytes. It
// returns the reason to stop, or "" to continue. The replica buffers the replies of a whole batch, and would lose the
// result of a write if it ran out of space. Once the replica has sent these replies to its client, it forwards the
// remaining commands again.
func BatchRefusal(client *atollpb.ForwardClient, replyBytes int) string {
	if limit := client.GetReplyBytesMax(); limit > 0 && uint64(replyBytes) > min(limit/16, batchReplyBytesMax) {
		return refusedBatchFull
	}
	return ""
}

const batchReplyBytesMax = 1 << 20

// forwardedBatch collects the primary's replies to the writes that a replica has forwarded in one call.
type forwardedBatch struct {
	ex       *Executor
	s        *Session
	group    *atollpb.Group
	cmds     []redcon.Command
	plan     []planned
	from     ForwardOrigin
	calls    [][][]byte // The arguments of cmds, as they are sent.
	sources  scriptSources
	tracked  *trackedCall
	took     time.Duration // The sum of the execution times that the primary has reported.
	timed    int           // The number of commands that took includes.
	began    time.Time
	start    int
	answered int
	refused  []ForwardReply // Refusals of the commands that follow the answered ones.
}

// handleReply handles the primary's next reply. Refusals are set aside so that their commands can be retried. If a later
// command was executed, a retry would reorder the commands, so the refusals become error replies.
func (f *forwardedBatch) handleReply(r ForwardReply) {
	if f.answered+len(f.refused) == len(f.plan) {
		return
	}
	p := &f.plan[f.answered+len(f.refused)]
	if r.Refused == "" && p.flags&family.FlagScript == 0 && string(r.RESP) == "-"+string(errPrimaryChanging)+"\r\n" {
		// An older primary refuses with this error reply. Scripts are excluded, because a script could return the same
		// text after it has written.
		r = ForwardReply{Refused: refusedPrimaryChange}
	}
	if r.Refused != "" {
		f.refused = append(f.refused, r)
		return
	}
	f.writeRefusals()
	f.addReply(r)
}

// addReply passes the reply of the next command to the client.
func (f *forwardedBatch) addReply(r ForwardReply) {
	p := &f.plan[f.answered]
	f.answered++
	f.s.Out.TakeErrorFlag()
	f.s.Out.RawReply(r.RESP)
	p.failed = f.s.Out.TakeErrorFlag()
	f.s.noteForwardedReply(&r, f.group, true)
	f.tracked.recordReply(f.answered-1, &r)
	f.ex.chargeScriptCost(f.s, r.scriptCost())
	if r.Outcome != nil {
		f.took += time.Duration(r.Outcome.GetTookNs())
		f.timed++
	}
}

// duration returns the batch's execution time for the statistics. As for the primary's own clients, this excludes
// waiting for other clients and their scripts. If the primary hasn't reported the time of every command, duration
// returns the round-trip time.
func (f *forwardedBatch) duration(now time.Time) time.Duration {
	if f.timed > 0 && f.timed == f.answered {
		return f.took
	}
	return now.Sub(f.began)
}

// stoppedAtReplyLimit reports whether the primary stopped early only because the replies got large. See BatchRefusal.
func (f *forwardedBatch) stoppedAtReplyLimit() bool {
	return len(f.refused) > 0 && f.refused[0].Refused == refusedBatchFull
}

// unansweredAreReadOnly reports whether all commands without a reply only read, and so are safe to repeat.
func (f *forwardedBatch) unansweredAreReadOnly() bool {
	for i := f.answered + len(f.refused); i < len(f.plan); i++ {
		if !f.mayRepeat(i) {
			return false
		}
	}
	return true
}

func (f *forwardedBatch) mayRepeat(i int) bool {
	return f.ex.riskOfRepeating(f.s, &f.plan[i], f.cmds[i].Args) == safeToRepeat
}

// writeRefusals writes the error replies for the refusals collected so far.
func (f *forwardedBatch) writeRefusals() {
	for _, r := range f.refused {
		f.s.Out.Error(r.refusal())
		f.plan[f.answered].failed = true
		f.answered++
	}
	f.refused = nil
}

// failUnanswered writes an error for each command of the batch that was refused or got no reply.
func (e *Executor) failUnanswered(f *forwardedBatch, err error) {
	f.writeRefusals()
	text := errMaybe
	if errors.Is(err, ErrNotForwarded) {
		text = e.noPrimaryError(f.group)
	} else if f.answered < len(f.plan) && !f.s.conn.closed.Load() {
		e.log.Warn("a forwarded write got no reply from the primary", "answered", f.answered, "calls", len(f.plan), "err", err)
	}
	for ; f.answered < len(f.plan); f.answered++ {
		if text == errMaybe && f.mayRepeat(f.answered) {
			f.s.Out.Error(string(errReadBroke))
		} else {
			f.s.Out.Error(string(text))
		}
		f.plan[f.answered].failed = true
	}
}
