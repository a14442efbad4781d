package command

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// Refusals of what is passed on.
const (
	refusedLoading       = "the primary is loading"
	refusedMalformed     = "the forwarded command is malformed"
	refusedNotWrite      = "only writes are forwarded"
	refusedPrimaryChange = "the group's primary is being moved"
	refusedNotPrimary    = "the node is not the primary"
	refusedBatchFull     = "the replies of the batch are large"
	refusedAbandoned     = "the replica has stopped waiting"
)

// errReadBroke answers a read that a replica has passed on, and that has got no reply.
const errReadBroke = Error("TRYAGAIN the connection to the primary broke before it answered, nothing was written")

// refusal is what the client reads of one.
func (r *ForwardReply) refusal() string { return "TRYAGAIN " + r.Refused + ", nothing was written" }

// scriptCost is what the command's scripts have called on the primary.
func (r *ForwardReply) scriptCost() ScriptCost {
	return ScriptCost{r.Outcome.GetScriptCommands(), r.Outcome.GetScriptInBytes(), r.Outcome.GetScriptOutBytes()}
}

// final says that another try would be refused, too.
func (r *ForwardReply) final() bool {
	return r.Refused == refusedMalformed || r.Refused == refusedNotWrite
}

// forward has the primary execute the planned writes, up to one that the session's rules refuse, and returns how many
// it has answered. Those behind them have not been executed, and are tried again.
func (e *Executor) forward(ctx context.Context, s *Session, cmds []redcon.Command) int {
	plan := s.scratch.parts[0].plan
	if s.ns.rules != nil {
		var refusal Error
		if cmds, refusal = e.withinLimits(s, plan, cmds); len(cmds) == 0 {
			s.Out.Error(string(refusal))
			e.countRejected(s, plan[0].cmd, 1)
			return 1
		}
	}
	sources := newScriptSources(s)
	defer sources.release()
	calls, refused := sources.batch(plan, cmds)
	if cmds = cmds[:len(calls)]; len(cmds) == 0 {
		s.Out.Error(ErrorText(refused))
		e.countRejected(s, plan[0].cmd, 1)
		return 1
	}
	f := &forwardedBatch{ex: e, s: s, cmds: cmds, plan: plan[:len(cmds)], began: e.env.Clock(), start: s.Out.Len(), group: s.group()}
	from := s.forwardOrigin()
	f.tracked = e.trackCall(s, f.plan, cmds)
	from.Client, from.SilenceMax = e.clientOf(s, f.tracked), e.limits.ForwardTimeout
	call, done := s.conn.withTimeout(ctx, noDeadline)
	err := e.node.Forward(call, from, calls, f.reply)
	done()
	took := f.duration(e.env.Clock())
	rest := len(f.refused)
	if rest > 0 && f.refused[0].final() {
		rest = 0
	} else if errors.Is(err, ErrNotForwarded) {
		rest = len(calls) - f.answered
	} else if err != nil && !s.conn.closed.Load() && f.restOnlyReads() {
		rest = len(calls) - f.answered
	}
	if f.answered > 0 {
		e.outage.end()
	}
	if rest > 0 && f.answered+rest == len(calls) && (f.answered > 0 && f.full() || e.scheduleRetry(s, f.group)) {
		s.retry.pending = f.answered == 0 // else those that are answered end this turn
		cmds, f.plan = cmds[:f.answered], f.plan[:f.answered]
	} else {
		e.failUnanswered(f, err)
	}
	f.tracked.beforeReply(ctx, f.start)
	f.tracked.afterReply()
	if len(cmds) == 0 {
		return 0
	}
	if e.sessions.monitors.active.Load() {
		for i := range cmds {
			e.feedMonitors(s, plan[i].cmd, cmds[i].Args)
		}
	}
	e.recordPart(&batchPart{session: s, cmds: cmds, plan: f.plan, replyStart: f.start, done: len(cmds)}, took/time.Duration(len(cmds)))
	return len(cmds)
}

// forwardOrigin is the session as the primary has to know it.
func (s *Session) forwardOrigin() ForwardOrigin {
	return ForwardOrigin{NamespaceID: s.auth.grant.NamespaceID, TokenID: s.auth.grant.TokenID, DB: s.DB, Proto: s.Out.Proto(), MinRevision: s.auth.view.Revision()}
}

// clientOf returns the rest of the session's state for a call, which c may track.
func (e *Executor) clientOf(s *Session, c *trackedCall) *atollpb.ForwardClient {
	replyMax := e.Edge().MemoryBytes.Load()
	if s.output.bytesMax > 0 {
		replyMax = min(replyMax, int64(s.output.bytesMax))
	}
	return &atollpb.ForwardClient{
		Addr: s.Peer.Remote, Name: s.Name(), ReportReads: c != nil && c.reads, ReportWrites: c != nil && c.deferral != nil,
		ReplyBytesMax: uint64(replyMax - replyMax/8), // the rest is for the replies before it: see BatchRefusal
	}
}

// BatchRefusal returns why a primary executes no more commands of a batch whose replies so far have so many bytes; empty if it goes on. A replica buffers
// the replies of a whole batch, and the result of a write that it has no room for would be lost. It sends the refused commands again once its client has been
// sent these replies.
func BatchRefusal(client *atollpb.ForwardClient, replyBytes int) string {
	if limit := client.GetReplyBytesMax(); limit > 0 && uint64(replyBytes) > min(limit/16, batchReplyBytesMax) {
		return refusedBatchFull
	}
	return ""
}

const batchReplyBytesMax = 1 << 20

// forwardedBatch is a batch that the primary executes.
type forwardedBatch struct {
	ex       *Executor
	s        *Session
	group    *atollpb.Group
	cmds     []redcon.Command
	plan     []planned
	tracked  *trackedCall
	took     time.Duration // of the commands for which the primary has told it
	timed    int           // these commands
	began    time.Time
	start    int
	answered int
	refused  []ForwardReply // behind them
}

// reply takes the primary's next one. A refusal waits: the commands behind it may have been executed, and then it is too late to try again.
func (f *forwardedBatch) reply(r ForwardReply) {
	if f.answered+len(f.refused) == len(f.plan) {
		return
	}
	p := &f.plan[f.answered+len(f.refused)]
	if r.Refused == "" && p.flags&family.FlagScript == 0 && string(r.RESP) == "-"+string(errPromotion)+"\r\n" {
		r = ForwardReply{Refused: refusedPrimaryChange} // by an older node; a script could say so after it has written
	}
	if r.Refused != "" {
		f.refused = append(f.refused, r)
		return
	}
	f.refuse()
	f.answered++
	f.s.Out.Erred()
	f.s.Out.RawReply(r.RESP)
	p.failed = f.s.Out.Erred()
	f.s.noteForwardedReply(&r, f.group, true)
	f.tracked.answered(f.answered-1, &r)
	f.ex.chargeScriptCost(f.s, r.scriptCost())
	if r.Outcome != nil {
		f.took, f.timed = f.took+time.Duration(r.Outcome.GetTookNs()), f.timed+1
	}
}

// duration returns how long the batch counts as having taken. As for the primary's own clients, that excludes waiting for other clients and their
// scripts. The round trip stands in where the primary hasn't told.
func (f *forwardedBatch) duration(now time.Time) time.Duration {
	if f.timed > 0 && f.timed == f.answered {
		return f.took
	}
	return now.Sub(f.began)
}

// full reports whether the primary has ended the batch early, which is no change of the primary.
func (f *forwardedBatch) full() bool {
	return len(f.refused) > 0 && f.refused[0].Refused == refusedBatchFull
}

// restOnlyReads reports whether the commands without a reply can be repeated.
func (f *forwardedBatch) restOnlyReads() bool {
	for i := f.answered + len(f.refused); i < len(f.plan); i++ {
		if !onlyReads(f.plan[i].cmd, f.cmds[i].Args) {
			return false
		}
	}
	return true
}

// onlyReads reports whether a command that is forwarded as a write has none of the options by which it writes. A key or a pattern that is spelled like
// such an option counts as one.
func onlyReads(cmd *command, args [][]byte) bool {
	lacks := func(a, b string) bool {
		return !slices.ContainsFunc(args[1:], func(arg []byte) bool { return is(arg, a) || is(arg, b) })
	}
	switch cmd.Name {
	case "sort", "georadius", "georadiusbymember":
		return lacks("store", "storedist")
	case "bitfield":
		return lacks("set", "incrby")
	case "getex":
		return len(args) == 2
	}
	return false
}

// refuse answers for what was refused.
func (f *forwardedBatch) refuse() {
	for _, r := range f.refused {
		f.s.Out.Error(r.refusal())
		f.plan[f.answered].failed = true
		f.answered++
	}
	f.refused = nil
}

// failUnanswered answers for the calls of a batch that have no reply.
func (e *Executor) failUnanswered(f *forwardedBatch, err error) {
	f.refuse()
	text := errMaybe
	if errors.Is(err, ErrNotForwarded) {
		text = errNoPrimary
	} else if f.answered < len(f.plan) && !f.s.conn.closed.Load() {
		e.log.Warn("a forwarded write broke off", "answered", f.answered, "calls", len(f.plan), "err", err)
	}
	for ; f.answered < len(f.plan); f.answered++ {
		if text == errMaybe && onlyReads(f.plan[f.answered].cmd, f.cmds[f.answered].Args) {
			f.s.Out.Error(string(errReadBroke))
		} else {
			f.s.Out.Error(string(text))
		}
		f.plan[f.answered].failed = true
	}
}
