package command

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/command/internal/notify/blocking"
)

// ForwardedSession is the session in which the primary executes commands for one client of a replica. It works like any
// other session: it has the rights of the client's token, and ends when the token is revoked. But it doesn't count as a
// connection, apply rate limits or wait for a new primary, because the replica does all that. It never forwards a
// command.
type ForwardedSession struct {
	ex *Executor
	s  *Session
	// last is the reply to all further calls once the session has ended, for example because its token was revoked.
	last *ForwardReply
	// refusal is why a command of the open transaction was refused. EXEC replies with it, because the client sees no
	// other reply of this session.
	refusal error
}

// forwardedSessions is the set of a node's open forwarded sessions.
type forwardedSessions struct {
	mu   sync.Mutex
	list map[*Session]struct{}
}

func (f *forwardedSessions) all() []*Session {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Keys(f.list))
}

func (f *forwardedSessions) add(s *Session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.list == nil {
		f.list = make(map[*Session]struct{})
	}
	f.list[s] = struct{}{}
}

func (f *forwardedSessions) remove(s *Session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.list, s)
}

// OpenForwardedSession opens a forwarded session for a client of a replica. The caller must Close it.
func (e *Executor) OpenForwardedSession() *ForwardedSession {
	f := &ForwardedSession{ex: e, s: &Session{kind: sessionForwarded, Out: family.NewReply(0)}}
	sessionHandle{f.s}.initPushState()
	e.forwardedSessions.add(f.s)
	return f
}

// Close ends the session, and releases its watched keys and memory.
func (f *ForwardedSession) Close() {
	f.ex.forwardedSessions.remove(f.s)
	f.s.discardMulti()
	f.s.forwarded.memory.Reset(nil)
	f.s.Out.ChargeTo(nil)
	f.s.member.unpin()
}

// Interrupt interrupts the current command's wait, because the client has disconnected or the node is stopping. Any
// goroutine may call it.
func (f *ForwardedSession) Interrupt() { f.s.Close() }

// Unblock implements CLIENT UNBLOCK for the session's current command. Any goroutine may call it.
func (f *ForwardedSession) Unblock(withError bool) {
	refusal := noRefusal
	if withError {
		refusal = errUnblockedBy
	}
	f.s.block.unblocked.Store(&refusal)
	f.s.unblock(refusal)
}

// Execute executes the calls in order, and returns the reply to the last one.
func (f *ForwardedSession) Execute(ctx context.Context, from ForwardOrigin, calls [][][]byte, o PrimaryCallOptions) ForwardReply {
	e, s := f.ex, f.s
	if len(calls) == 0 || slices.ContainsFunc(calls, func(args [][]byte) bool { return len(args) == 0 }) {
		return ForwardReply{Refused: refusedMalformed}
	}
	if f.last != nil {
		return *f.last
	}
	if !s.auth.grant.Valid() {
		if r, ok := f.authenticate(from); !ok {
			return r
		}
	}
	s.request, s.writes.last = requestState{}, position.Entry{Index: o.LastWrite}
	s.block.unblocked.Store(nil)
	if o.Waited > 0 {
		s.request.blockedSince = e.env.Clock().Add(-o.Waited)
	}
	waits := s.request.blockedSince
	for i, args := range calls {
		s.Out.Reset(replyRetainBytes)
		s.adoptClientState(o.Client)
		if i == len(calls)-1 {
			s.request.blockedSince = waits
		}
		if f.applyPreamble(args) || !f.chargeRetainedCommand(args) {
			continue
		}
		r, ok := f.execute(ctx, args)
		s.forwarded.memory.Shrink(max(0, s.forwarded.memory.Used()-s.multi.memoryBytes()))
		if !ok {
			return r
		}
		if reply := s.Out.Bytes(); s.multi.aborted && f.refusal == nil && len(reply) > 0 && reply[0] == '-' {
			f.refusal = Error(bytes.TrimSpace(reply[1:]))
		}
	}
	r := ForwardReply{RESP: s.takeReply(), Outcome: s.forwardOutcome()}
	if s.conn.closing {
		f.last = &ForwardReply{Refused: "the forwarded session on the primary has ended"}
	}
	if handle, err := e.node.Acquire(s.auth.grant.NamespaceID); err == nil {
		at := handle.Store().Applied() // The last applied entry is at least as new as anything that the reply shows.
		r.Index, r.Epoch = at.Index, at.Epoch
		handle.Release()
	}
	return r
}

// applyPreamble applies the HELLO or SELECT that a replica sends before each call to set the protocol and the database,
// and reports whether args was one of them. They aren't the client's commands, so they bypass MONITOR and the
// statistics.
func (f *ForwardedSession) applyPreamble(args [][]byte) bool {
	s := f.s
	switch {
	case s.multi.open || len(args) != 2:
		return false
	case f.ex.table.kindOf(args) == family.KindHello && (is(args[1], "2") || is(args[1], "3")):
		s.setProto(int(args[1][0] - '0'))
	case f.ex.table.kindOf(args) == family.KindSelect:
		db, refusal := s.parseSelect(args[1])
		if refusal != "" {
			return false
		}
		s.selectDB(db)
	default:
		return false
	}
	s.Out.OK()
	return true
}

// chargeRetainedCommand accounts for the memory of a command that stays on the primary: queued by MULTI, watching keys, or blocked. If
// the namespace's memory budget is exhausted, chargeRetainedCommand replies with an error and returns false. Inside MULTI the error is
// saved for EXEC, which then discards the whole transaction.
func (f *ForwardedSession) chargeRetainedCommand(args [][]byte) bool {
	s, overhead := f.s, blocking.KeyOverhead
	if s.multi.open {
		overhead = queuedArgOverhead
	}
	err := f.refusal
	if err == nil {
		err = s.forwarded.memory.GrowTo(s.multi.memoryBytes() + argumentsSize(args, overhead))
	}
	switch {
	case err == nil, !s.multi.open && f.ex.table.kindOf(args) == family.KindMulti: // Without MULTI, the commands after it would run one by one.
		return true
	case s.multi.open && f.ex.table.kindOf(args) != family.KindExec:
		f.refusal = err
	case s.multi.open:
		f.refusal = nil
		s.discardMulti()
		s.Out.Error(execAborted + strings.TrimPrefix(ErrorText(err), "ERR "))
	default:
		s.Out.Error(ErrorText(err))
	}
	return false
}

// execute executes one call. If ok is false, the remaining calls must be skipped, and r is the reply to the whole
// request.
func (f *ForwardedSession) execute(ctx context.Context, args [][]byte) (r ForwardReply, ok bool) {
	r, ok = f.ex.executeForwarded(ctx, f.s, args)
	switch {
	case f.s.conn.drop:
		return errorReply(errMaybe), false
	case f.s.revoked():
		f.last = &r
	}
	return r, ok
}

// authenticate gives the session the rights that the client's token has in this node's view.
func (f *ForwardedSession) authenticate(from ForwardOrigin) (r ForwardReply, ok bool) {
	handle, err := f.ex.node.Acquire(from.NamespaceID)
	if err != nil {
		return ForwardReply{Refused: refusedLoading}, false
	}
	defer handle.Release()
	v := handle.View()
	grant, ok := from.grantIn(v, f.ex.env.NowMS())
	if !ok {
		return errorReply(errRevoked), false
	}
	f.ex.applyGrant(f.s, v, grant)
	f.s.useNamespaceBudget()
	return ForwardReply{}, true
}

// InterruptForwardedSessions interrupts the waits of all forwarded sessions when this node stops. Their replicas then retry on the
// next primary.
func (e *Executor) InterruptForwardedSessions() {
	for _, s := range e.forwardedSessions.all() {
		s.InterruptWaits()
	}
}
