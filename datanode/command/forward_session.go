package command

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// Forwarded sessions.
//
// A write that a client sends to a replica is passed on by itself. That isn't enough where the primary has to remember something of the client:
// which keys it watches, or that it waits for one. So the client's session gets another one at the primary, its visit, from the first WATCH or
// for the time of a command that waits, or of EXEC. forward_session_primary.go has the primary's side.
//
// What must hold:
//
//   - A read behind WATCH sees what was there when the key was watched, or something newer. A change that the client hasn't seen would go unnoticed
//     otherwise. So the reply to WATCH is waited for here, as a write is.
//   - A transaction is executed at the primary but for what works on the connection, such as SUBSCRIBE or CLIENT SETNAME. This node executes
//     that once the rest has happened, and puts the replies together.
//   - A visit that has broken off, or whose node isn't the primary any more, has lost what it watched. EXEC answers as after a changed key: nothing
//     was executed.

// primarySessionState is what a session has at the primary.
type primarySessionState struct {
	session PrimarySession // nil: none
	watches int            // keys
	bytes   int            // that these take there
	lost    bool           // what it watched is lost
	call    atomic.Pointer[blockedPrimaryCall]
}

// blockedPrimaryCall is a command that waits at the primary.
type blockedPrimaryCall struct {
	session PrimarySession
	ended   atomic.Bool
}

// unblock is CLIENT UNBLOCK's, from any goroutine.
func (v *primarySessionState) unblock(refusal Error) bool {
	call := v.call.Load()
	if call == nil || call.ended.Swap(true) {
		return false
	}
	call.session.Unblock(refusal != noRefusal)
	return true
}

// resetPrimarySession ends the session's visit with all that it watches.
func (s *Session) resetPrimarySession() {
	s.closePrimarySession()
	s.primary.watches, s.primary.bytes, s.primary.lost = 0, 0, false
}

func (s *Session) closePrimarySession() {
	if s.primary.session != nil {
		s.primary.session.Close()
		s.primary.session = nil
	}
}

// executeOnPrimary has the primary execute a command in the session's visit. It returns 0 if nothing has happened, and it is to be tried again.
func (e *Executor) executeOnPrimary(ctx context.Context, s *Session, cmds []redcon.Command, plan []planned) int {
	p, part := &plan[0], batchPart{session: s, cmds: cmds, plan: plan, replyStart: s.Out.Len(), done: 1}
	began, exec, group := e.elapsed(), s.isExec(p), s.group()
	if s.ns.rules != nil && !exec {
		if _, refusal := e.withinLimits(s, plan, cmds); refusal != "" {
			s.Out.Error(string(refusal))
			e.countRejected(s, p.cmd, 1)
			return 1
		}
	}
	var took time.Duration
	if exec && (s.multi.watched.Len() > 0 || s.primary.lost) { // of a node that was the primary then
		s.Out.NullArray()
		s.discardMulti()
	} else {
		tracked := e.trackCall(s, plan, cmds)
		r, err := e.callPrimary(ctx, s, p, cmds[0].Args, e.clientOf(s, tracked))
		if took = time.Duration(r.Outcome.GetTookNs()); r.Outcome == nil && !p.cmd.Blocks(cmds[0].Args) {
			took = e.elapsed() - began
		}
		if err == nil && r.Refused == "" {
			tracked.answered(0, &r)
		}
		tracked.beforeReply(ctx, part.replyStart)
		if e.shouldRetryCall(s, p, cmds[0].Args, group, &r, err) {
			s.retry.args = r.Args
			return 0
		}
		e.chargeScriptCost(s, r.scriptCost())
		e.writePrimaryReply(s, p, cmds[0].Args, group, &r, err)
		e.checkWaitReply(s, p, part.replyStart)
		tracked.afterReply()
	}
	s.resetCaching(p.cmd)
	if s.primary.watches == 0 {
		s.closePrimarySession()
	}
	p.end = s.Out.Len()
	if e.sessions.monitors.active.Load() {
		e.feedMonitors(s, p.cmd, cmds[0].Args)
	}
	e.recordPart(&part, took)
	return 1
}

// callPrimary asks the primary, and returns its answer.
func (e *Executor) callPrimary(ctx context.Context, s *Session, p *planned, args [][]byte, client *atollpb.ForwardClient) (ForwardReply, error) {
	if s.primary.session == nil {
		s.primary.session = e.node.Visit(s.forwardOrigin())
	}
	calls := [][][]byte{{[]byte("HELLO"), strconv.AppendInt(nil, int64(s.Out.Proto()), 10)}, {[]byte("SELECT"), strconv.AppendInt(nil, int64(s.DB), 10)}}
	if s.isExec(p) {
		sources := newScriptSources(s)
		defer sources.release()
		queued, err := e.queuedForPrimary(s, &sources)
		if err != nil {
			return ForwardReply{}, err
		}
		calls = append(calls, queued...)
	}
	calls = append(calls, args)
	o := PrimaryCallOptions{MinRevision: s.auth.view.Revision(), LastWrite: s.writes.last.index, SilenceMax: e.limits.ForwardTimeout, Client: client}
	if p.cmd.Blocks(args) {
		now := e.env.Clock()
		if s.retry.blockedSince.IsZero() {
			s.retry.blockedSince = now
		}
		o.Waited, o.SilenceMax = now.Sub(s.retry.blockedSince), 0 // it ends with the connection to the primary, or with a failover
		defer e.countAsWaiting(s)()
		if s.block.onWait != nil {
			defer s.block.onWait()()
		}
		s.primary.call.Store(&blockedPrimaryCall{session: s.primary.session})
		defer s.primary.call.Store(nil)
	}
	ctx, done := s.conn.withTimeout(ctx, noDeadline)
	defer done()
	if p.cmd.Blocks(args) && s.conn.hurried.Load() {
		return ForwardReply{}, ErrNotForwarded
	}
	return s.primary.session.Call(ctx, calls, o)
}

// shouldRetryCall reports whether nothing has come of a call, and it is to be made again.
func (e *Executor) shouldRetryCall(s *Session, p *planned, args [][]byte, g *atollpb.Group, r *ForwardReply, err error) bool {
	if err == nil && r.Refused == "" {
		e.outage.end()
		return false
	}
	s.closePrimarySession()
	s.primary.lost = s.primary.watches > 0
	if errors.Is(err, ErrSessionsUnsupported) || isOverBudget(err) || s.conn.hurried.Load() || s.conn.closed.Load() || !e.repeatable(s, p, args, err) {
		return false
	}
	if s.isExec(p) && s.primary.watches > 0 {
		return false
	}
	return e.scheduleRetry(s, g)
}

// repeatable reports whether a call without an answer has certainly changed nothing, and would mean the same another time.
func (e *Executor) repeatable(s *Session, p *planned, args [][]byte, err error) bool {
	switch {
	case err == nil || errors.Is(err, ErrNotForwarded):
		return true
	case p.cmd.Name == "xread": // the primary alone knew what $ or + stood for: the next one would pass over the entries since then
		return !slices.ContainsFunc(args, func(a []byte) bool { return string(a) == "$" || string(a) == "+" })
	}
	return !e.mayHaveWritten(s, p)
}

// mayHaveWritten is mayWrite for a call without a reply. It looks at each command of a transaction, so that one which only reads never answers MAYBE.
// FCALL counts as a write whatever the function's flags are here: this node may not have loaded the functions, or may have older ones than the primary.
func (e *Executor) mayHaveWritten(s *Session, p *planned) bool {
	if !s.isExec(p) {
		return s.mayWrite(p)
	}
	handle, err := e.node.Acquire(s.auth.grant.NamespaceID)
	if err != nil {
		return s.mayWrite(p)
	}
	defer handle.Release()
	for i := range s.multi.cmds {
		q := candidate{ex: e, session: s, args: s.multi.cmds[i].Args, store: handle.Store()}
		if q.cmd = e.lookupCommand(s, q.args); q.cmd == nil {
			continue
		}
		if q.cmd.Name == "fcall" || q.cmd.Flags&family.FlagScript != 0 && q.scriptWrites() || writesOrPublishes(q.cmd.Flags) && !onlyReads(q.cmd, q.args) {
			return true
		}
	}
	return false
}

// mayWrite reports whether a call may change something at the primary. The plan of EXEC has FlagWrite if a queued command has it, which scripts don't.
func (s *Session) mayWrite(p *planned) bool {
	return p.flags&family.FlagWrite != 0 || s.isExec(p) && s.multi.flags&family.FlagScript != 0
}

// writePrimaryReply writes the reply to a call, or what is known without one.
func (e *Executor) writePrimaryReply(s *Session, p *planned, args [][]byte, g *atollpb.Group, r *ForwardReply, err error) {
	exec := s.isExec(p)
	switch {
	case p.cmd.Blocks(args) && string(r.RESP) == "-"+string(errMaybe)+"\r\n":
		s.conn.drop = true // as below, and as the primary does with its own clients
	case string(r.RESP) == "-"+string(errMaybe)+"\r\n" && !e.mayHaveWritten(s, p):
		s.refuse(&planned{cmd: p.cmd, refusal: string(errReadBroke)})
	case err == nil && r.Refused == "":
		s.noteForwardedReply(r, g, s.mayWrite(p))
		if p.cmd.Flags&family.FlagWatch != 0 && string(r.RESP) == "+OK\r\n" {
			s.noteRemoteWatch(args)
		}
		if exec {
			e.finishForwardedExec(s, p, r.RESP)
			return
		}
		s.Out.Erred()
		s.Out.RawReply(r.RESP)
		p.failed = s.Out.Erred()
	case s.conn.closed.Load() || s.conn.hurried.Load() && !exec && p.cmd.Flags&family.FlagBlocking != 0:
		s.conn.drop = true // the connection ends, and its client has to ask another time
	case isOverBudget(err):
		s.refuse(&planned{cmd: p.cmd, refusal: ErrorText(err)})
	case errors.Is(err, ErrSessionsUnsupported):
		refusal := errReadOnly
		switch p.cmd.Name {
		case "wait":
			refusal = errWait
		case "waitaof":
			refusal = errWaitAOF
		}
		s.refuse(&planned{cmd: p.cmd, refusal: string(refusal)})
	case !e.repeatable(s, p, args, err):
		e.log.Warn("a forwarded command broke off", "command", p.cmd.full, "err", err)
		if exec {
			s.discardMulti()
		}
		// A worker that waits for a job is in the middle of a command whenever its primary dies. Workers connect again when their connection ends,
		// which leaves as much open as MAYBE does; an error that they don't know ends their process.
		if s.conn.drop = p.cmd.Blocks(args); !s.conn.drop {
			s.Out.Error(string(errMaybe))
		}
	case exec && s.primary.watches > 0:
		s.Out.NullArray()
		s.discardMulti()
	case err != nil:
		s.refuse(&planned{cmd: p.cmd, refusal: string(errNoPrimary)})
	default:
		s.refuse(&planned{cmd: p.cmd, refusal: r.refusal()})
	}
}

// noteRemoteWatch notes what the visit watches since a WATCH.
func (s *Session) noteRemoteWatch(args [][]byte) {
	for _, key := range args[1:] {
		s.primary.watches++
		s.primary.bytes += len(key) + waiterOverhead
	}
	s.activity.watchedKeys.Store(int32(min(s.primary.watches, math.MaxInt32)))
}
