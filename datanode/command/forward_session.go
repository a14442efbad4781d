package command

import (
	"context"
	"errors"
	"math"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/blocking"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// Forwarded sessions, the replica's side.
//
// A replica forwards an ordinary write as an independent request. That isn't enough when the primary must keep state
// for the client, such as the keys that it watches or is blocked on. So the replica opens a second session for the
// client on the primary, a PrimarySession. It lasts from the first WATCH, or for the duration of an EXEC or a blocking
// command. forward_session_primary.go has the primary's side.
//
// What must hold:
//
//   - A read after WATCH sees the key's value as of the WATCH, or a newer one. Otherwise the client could act on an
//     outdated value without EXEC failing. So after WATCH, as after a write, reads wait until the replica has applied
//     the log index in the primary's reply.
//   - The primary executes a transaction, except for the commands that work on the connection, such as SUBSCRIBE or
//     CLIENT SETNAME. The replica executes those afterwards, and merges the replies.
//   - If the session on the primary breaks, or its node stops being the primary, the watched keys are lost. EXEC then
//     executes nothing, and replies as if a watched key had changed.

// primarySessionState is a replica's record of a client's session on the primary.
type primarySessionState struct {
	session PrimarySession // Nil if none is open.
	watches int            // The number of keys watched on the primary.
	bytes   int            // The memory that the watched keys take on the primary.
	lost    bool           // The session broke while it watched keys, so the next EXEC must fail.
}

// resetPrimarySession closes the client's session on the primary, and forgets the keys that it watched.
func (s *Session) resetPrimarySession() {
	s.primary.closeSession()
	s.primary.watches = 0
	s.primary.bytes = 0
	s.primary.lost = false
}

func (p *primarySessionState) closeSession() {
	if p.session != nil {
		p.session.Close()
		p.session = nil
	}
}

// executeOnPrimary executes the first command in the client's session on the primary. It returns 1 if the command was
// answered, and 0 if it had no effect and must be retried.
func (e *Executor) executeOnPrimary(ctx context.Context, s *Session, cmds []redcon.Command, plan []planned) int {
	p := &plan[0]
	part := batchPart{session: s, cmds: cmds, plan: plan, replyStart: s.Out.Len(), done: 1}
	began := e.elapsed()
	exec := s.isExec(p)
	group := s.group()
	if s.ns.restrictions != nil && !exec {
		if _, refusal := e.checkLimitsBeforeForward(s, plan, cmds); refusal != "" {
			s.Out.Error(string(refusal))
			e.stats.countRejected(s, p.cmd, 1)
			return 1
		}
	}
	var took time.Duration
	if exec && (s.multi.watched.Len() > 0 || s.primary.lost || s.place.watchLost) { // The watches were made on a former primary, or were lost.
		s.Out.NullArray()
		s.discardMulti()
	} else {
		tracked := e.beginTrackedCall(s, plan, cmds)
		r, err := e.callPrimary(ctx, s, p, cmds[0].Args, e.forwardedClientInfo(s, tracked))
		took = time.Duration(r.Outcome.GetTookNs())
		if r.Outcome == nil && !p.cmd.MayBlock(cmds[0].Args) {
			took = e.elapsed() - began
		}
		if err == nil && r.Refused == "" {
			tracked.recordReply(0, &r)
		}
		tracked.beforeReply(ctx, part.replyStart)
		if e.shouldRetryCall(s, p, cmds[0].Args, group, &r, err) {
			s.request.args = r.Args
			return 0
		}
		e.chargeScriptCost(s, r.scriptCost())
		start := s.Out.Len()
		e.writePrimaryReply(s, p, cmds[0].Args, group, &r, err)
		p.failed = s.hasErrorAt(start)
		e.failWaitIfWritesLost(s, p, part.replyStart)
		tracked.afterReply()
	}
	s.resetClientCaching(p.cmd)
	if s.primary.watches == 0 {
		s.primary.closeSession()
	}
	p.end = s.Out.Len()
	if e.sessions.monitors.Active() {
		e.feedMonitors(s, p.cmd, cmds[0].Args)
	}
	e.stats.recordSessionCommands(&part, took)
	return 1
}

// callPrimary sends a command to the client's session on the primary, which it opens if necessary, and returns the
// reply. For EXEC it sends the queued commands too.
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
	o := PrimaryCallOptions{MinRevision: s.auth.view.Revision(), LastWrite: s.writes.last.Index, SilenceMax: e.limits.ForwardTimeout, Client: client}
	ctx, done := s.conn.withTimeout(ctx, noDeadline)
	defer done()
	if p.cmd.MayBlock(args) {
		return e.callPrimaryBlocking(ctx, s, calls, o)
	}
	var r ForwardReply
	err := e.callDelayable(ctx, s, func(ctx context.Context) (err error) {
		r, err = s.primary.session.Call(ctx, calls, o)
		return err
	})
	return r, err
}

// unblockInterval is how often a replica repeats its request to end a blocked call. The primary ignores a request that
// arrives before the call.
const unblockInterval = 100 * time.Millisecond

// callPrimaryBlocking makes a call that ends with a blocking command. CLIENT UNBLOCK and a shutdown don't cancel the call, which
// could lose an element. They ask the primary to end its wait instead.
func (e *Executor) callPrimaryBlocking(call context.Context, s *Session, calls [][][]byte, o PrimaryCallOptions) (r ForwardReply, err error) {
	// The command may wait indefinitely, so the primary's silence is not an error. The call fails only if the connection
	// to the primary breaks, or at a failover.
	o.Waited = s.request.blockedFor(e.env.Clock())
	o.SilenceMax = 0
	if s.conn.hurried.Load() {
		return r, ErrNotForwarded
	}
	session := s.primary.session
	_ = e.wait(call, s, waitPrimaryCall, 0, func(ctx context.Context) error { // The call's reply is the result.
		running, finish := context.WithCancel(call)
		asked := make(chan struct{})
		stop := context.AfterFunc(ctx, func() {
			defer close(asked)
			for by, _ := errors.AsType[*unblocked](context.Cause(ctx)); running.Err() == nil; {
				session.Unblock(by != nil && by.refusal != noRefusal)
				_ = sleep(running, unblockInterval, nil, nil)
			}
		})
		r, err = session.Call(call, calls, o)
		finish()
		if !stop() {
			<-asked
		}
		return nil
	})
	if reply := string(r.RESP); s.conn.hurried.Load() && (reply == "*-1\r\n" || reply == "_\r\n") {
		return ForwardReply{}, ErrNotForwarded // Nothing was taken, but the command's own timeout may not have passed.
	}
	return r, err
}

// shouldRetryCall reports whether a call to the primary failed without any effect and should be retried. After a failed
// call it also closes the session on the primary.
func (e *Executor) shouldRetryCall(s *Session, p *planned, args [][]byte, g *atollpb.Group, r *ForwardReply, err error) bool {
	if err == nil && r.Refused == "" {
		e.outage.End()
		return false
	}
	s.primary.closeSession()
	s.primary.lost = s.primary.watches > 0
	if errors.Is(err, ErrSessionsUnsupported) || isOverBudget(err) {
		return false
	}
	if s.conn.hurried.Load() || s.conn.closed.Load() {
		return false
	}
	if replyIsLost(err) && e.riskOfRepeating(s, p, args) != safeToRepeat {
		return false
	}
	if s.isExec(p) && s.primary.watches > 0 {
		return false
	}
	return s.holdIfMoving(r.Refused) || e.scheduleRetry(s, g)
}

// replyIsLost reports whether the primary may have executed a call that has ended with err.
func replyIsLost(err error) bool { return err != nil && !errors.Is(err, ErrNotForwarded) }

// writePrimaryReply writes the primary's reply to the client. If the call failed, it writes the appropriate error or
// drops the connection.
func (e *Executor) writePrimaryReply(s *Session, p *planned, args [][]byte, g *atollpb.Group, r *ForwardReply, err error) {
	exec := s.isExec(p)
	switch {
	case p.cmd.MayBlock(args) && string(r.RESP) == "-"+string(errMaybe)+"\r\n":
		s.conn.drop = true // The outcome is unknown. Job workers handle a closed connection better than an unknown error.
	case string(r.RESP) == "-"+string(errMaybe)+"\r\n" && e.riskOfRepeating(s, p, args) != mayHaveWritten:
		s.replyRefusal(&planned{cmd: p.cmd, refusal: string(errReadBroke)})
	case err == nil && r.Refused == "":
		s.noteForwardedReply(r, g, s.countsAsWrite(p))
		if p.cmd.Flags&family.FlagWatch != 0 && string(r.RESP) == "+OK\r\n" {
			s.noteRemoteWatch(args)
		}
		if exec {
			e.finishForwardedExec(s, p, r.RESP)
			return
		}
		s.Out.RawReply(r.RESP)
	case s.conn.closed.Load() || s.conn.hurried.Load() && !exec && p.cmd.Flags&family.FlagBlocking != 0:
		s.conn.drop = true // The client has to reconnect and send the command again.
	case isOverBudget(err):
		s.replyRefusal(&planned{cmd: p.cmd, refusal: ErrorText(err)})
	case errors.Is(err, ErrSessionsUnsupported):
		refusal := errReadOnly
		switch p.cmd.Kind {
		case family.KindWait:
			refusal = errWait
		case family.KindWaitAOF:
			refusal = errWaitAOF
		}
		s.replyRefusal(&planned{cmd: p.cmd, refusal: string(refusal)})
	case replyIsLost(err) && e.riskOfRepeating(s, p, args) != safeToRepeat:
		e.log.Warn("a forwarded command got no reply from the primary", "command", p.cmd.full, "err", err)
		if exec {
			s.discardMulti()
		}
		// A job queue's worker is nearly always in a blocking command when its primary dies. Workers reconnect when
		// their connection closes, but often exit on an unknown error. A closed connection also means that the outcome
		// is unknown, just as MAYBE does.
		s.conn.drop = p.cmd.MayBlock(args)
		if !s.conn.drop {
			s.Out.Error(string(errMaybe))
		}
	case exec && s.primary.watches > 0:
		s.Out.NullArray()
		s.discardMulti()
	case err != nil:
		s.replyRefusal(&planned{cmd: p.cmd, refusal: string(e.noPrimaryError(g))})
	default:
		s.replyRefusal(&planned{cmd: p.cmd, refusal: r.refusal()})
	}
}

// noteRemoteWatch counts the keys of a WATCH that the primary has accepted.
func (s *Session) noteRemoteWatch(args [][]byte) {
	s.primary.watches += len(args) - 1
	s.primary.bytes += argumentsSize(args[1:], blocking.KeyOverhead)
	s.activity.watchedKeys.Store(int32(min(s.primary.watches, math.MaxInt32)))
}
