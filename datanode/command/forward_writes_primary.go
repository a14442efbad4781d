package command

import (
	"bytes"
	"context"
	"math"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// A replica forwards its clients' writes to the primary. This file has the primary's side, which executes each write in
// a pooled session with the rights of the client's token.

// Forwarder executes the writes that replicas forward to the primary. It is safe for concurrent use.
type Forwarder struct {
	ex   *Executor
	pool sync.Pool
}

// NewForwarder returns a Forwarder that executes commands with e.
func NewForwarder(e *Executor) *Forwarder {
	return &Forwarder{ex: e, pool: sync.Pool{New: func() any { return &Session{kind: sessionForwardedWrite, Out: family.NewReply(0)} }}}
}

// Execute runs one write for a client of a replica. It refuses, without executing anything, a command that is not a
// write in the client's namespace. It refuses every command unless this node is the primary and its view has at least
// from.MinRevision.
func (f *Forwarder) Execute(from ForwardOrigin, args [][]byte) ForwardReply {
	reply, release := f.ExecuteHeld(context.Background(), from, args)
	release()
	return reply
}

// ExecuteHeld is like Execute, but the reply keeps counting against the namespace's memory budget until the caller has
// sent the reply and calls release. This also limits the replies in flight, which a replica can't account for before
// they arrive. If ctx ends while the command waits for a script, the command is refused.
func (f *Forwarder) ExecuteHeld(ctx context.Context, from ForwardOrigin, args [][]byte) (reply ForwardReply, release func()) {
	switch {
	case from.Probe:
		return f.ex.answerProbe(from), func() {}
	case len(args) == 0 || from.DB < 0 || from.DB >= databases:
		return ForwardReply{Refused: refusedMalformed}, func() {}
	}
	s := f.pool.Get().(*Session)
	s.reset(from)
	for done := false; !done; {
		reply, done = f.ex.executeForwarded(ctx, s, from, args)
	}
	s.room.end()
	s.forwarded.memory.Reset(nil)
	return reply, func() {
		s.Out.ChargeTo(nil)
		f.pool.Put(s)
	}
}

// reset prepares a pooled session to execute a command for the client described by from.
func (s *Session) reset(from ForwardOrigin) {
	s.deauthenticate(time.Time{}) // The time is unused, because the session has no authentication timeout.
	s.conn.closing, s.conn.drop, s.script.needsOwnBatch, s.script.lockFreed, s.retry, s.DB = false, false, false, nil, retryState{}, from.DB
	s.Out.Reset(replyRetainBytes)
	s.Out.SetProto(max(2, min(from.Proto, 3)))
	s.adoptClientState(from.Client)
}

// replyRetainBytes is the largest reply buffer that a session without a connection keeps for its next command, in bytes.
const replyRetainBytes = 64 << 10

// executeForwarded makes one attempt to execute a forwarded write. The caller repeats it until done is true.
func (e *Executor) executeForwarded(ctx context.Context, s *Session, from ForwardOrigin, args [][]byte) (reply ForwardReply, done bool) {
	handle, err := e.node.Acquire(from.NamespaceID)
	if err != nil {
		return ForwardReply{Refused: refusedLoading}, true
	}
	if reply, ok := e.admitForwarded(s, handle, from, args); !ok {
		handle.Release()
		return reply, true
	}
	cmds := []redcon.Command{{Args: args}}
	sc := &s.scratch
	p := &e.planSession(sc, s, handle, cmds)[0]
	if p.kind == kindStandalone || p.kind == kindPlain || (p.kind == kindData && p.cmd.Flags&(family.FlagWrite|family.FlagScript) == 0) {
		handle.Release()
		return ForwardReply{Refused: refusedNotWrite}, true
	}
	if s.ns.state.long.count.Load() > 0 || s.script.lockFreed != nil {
		if n, wait := e.checkBusyScripts(s, sc.parts[0].plan, cmds); n == 0 {
			handle.Release()
			wait(ctx)
			return ForwardReply{Refused: refusedAbandoned}, s.conn.drop
		}
	}
	epoch := handle.Store().Applied().Epoch
	n := e.executeBatch(s, handle, cmds, p.kind == kindData)
	e.resolveUnconfirmed(ctx, s)
	if s.room.wanted {
		e.makeRoom(ctx, s)
	}
	switch {
	case s.retry.holding != "":
		return s.moveRefusal(), true
	case s.retry.pending && e.awaitPromotion(ctx, s):
		s.retry = retryState{}
		return reply, false
	case s.retry.pending:
		return ForwardReply{Refused: refusedPrimaryChange}, true
	case n == 0: // The cache was full, a script must be restarted, or a script holds a lock that the command needs.
		return reply, false
	}
	s.script.needsOwnBatch = false
	reply = ForwardReply{RESP: s.takeReply(), Epoch: epoch, Outcome: s.outcome()}
	if p.kind == kindData {
		reply.Index = sc.dependsOn // Set even if the write changed nothing, since the client may next read what the write saw.
	}
	return reply, true
}

// admitForwarded gives a pooled session the rights of the client's token, and charges the arguments to the namespace's
// memory budget. If the command must not run, ok is false and reply is the refusal.
func (e *Executor) admitForwarded(s *Session, handle StoreHandle, from ForwardOrigin, args [][]byte) (reply ForwardReply, ok bool) {
	v := handle.View()
	g, ok := e.grantOf(v, from)
	switch {
	case !ok:
		return errorReply(errRevoked), false
	case !handle.Primary() || v.Revision() < from.MinRevision:
		return ForwardReply{Refused: refusedNotPrimary}, false
	}
	if e.applyGrant(s, v, g); s.place.foreign {
		return s.moveRefusal(), false
	}
	if e.pauses.active.Load() && e.pauses.sessionPaused(s, e.env.NowMS()) {
		return ForwardReply{Refused: "the primary's clients are paused"}, false
	}
	s.chargeNamespace()
	if err := s.forwarded.memory.Reach(argumentsSize(args, queuedArgOverhead)); err != nil {
		return errorReply(err), false
	}
	return ForwardReply{}, true
}

// grantOf returns the rights that a forwarded client's token has in view v.
func (e *Executor) grantOf(v *tenant.View, from ForwardOrigin) (g tenant.Grant, ok bool) {
	if from.TokenID == "" {
		g, ok = v.OpenGrant()
	} else {
		g, ok = v.TokenGrant(from.TokenID, e.env.NowMS())
	}
	return g, ok && g.NamespaceID == from.NamespaceID
}

// errorReply returns err as the reply to a forwarded command.
func errorReply(err error) ForwardReply {
	return ForwardReply{RESP: redcon.AppendError(nil, ErrorText(err)), Outcome: new(atollpb.ForwardOutcome)}
}

// forwardedState is the state of a session in which the primary executes commands for a client of a replica. Such a
// session has no connection, so its memory is charged to the namespace instead.
type forwardedState struct {
	took       time.Duration // The execution time of the last command, excluding waits.
	memory     budget.Meter  // Charged for arguments, the MULTI queue and watched keys.
	scriptCost ScriptCost    // The cost of the last command's scripts, to be sent to the replica.
}

// adoptClientState copies the client's address, name, settings and tracking requests into the session for the next
// command. client is nil if the replica runs an earlier release.
func (s *Session) adoptClientState(client *atollpb.ForwardClient) {
	s.Peer.Remote, s.forwarded.took, s.forwarded.scriptCost = client.GetAddr(), 0, ScriptCost{}
	s.setName(client.GetName())
	s.noTouch.Store(client.GetNoTouch())
	if limit := int(min(client.GetReplyBytesMax(), math.MaxInt)); limit != s.output.bytesMax {
		proto := s.Out.Proto()
		s.Out.ChargeTo(nil)
		s.Out, s.output.bytesMax = family.NewReply(limit), limit
		s.Out.SetProto(proto)
		s.Out.ChargeTo(s.Memory())
	}
	s.scratch.changes.report = newKeyReport(client)
}

// chargeNamespace charges the session's future arguments and replies to its namespace's memory budget.
func (s *Session) chargeNamespace() {
	s.forwarded.memory.Reset(s.Memory())
	s.Out.ChargeTo(s.Memory())
}

// takeReply returns the buffered reply in a slice that the session won't overwrite. A small reply is copied. A large
// reply is handed over, and counts against the memory budget until the next s.Out.Reset.
func (s *Session) takeReply() []byte {
	switch {
	case s.Out.Len() > largeReply:
		return s.Out.Take()
	case s.conn.closing: // The reply is the error for an oversized reply. Remove its claim that the connection ends.
		return bytes.Replace(s.Out.Bytes(), []byte(", the connection ends"), nil, 1)
	}
	return append([]byte(nil), s.Out.Bytes()...)
}

// largeReply is the size, in bytes, above which a reply's buffer doesn't come from a pool.
const largeReply = 256 << 10

// outcome returns the last command's execution time, accessed keys and script cost, which the replica gets with the
// reply.
func (s *Session) outcome() *atollpb.ForwardOutcome {
	sc := &s.scratch
	o := &atollpb.ForwardOutcome{
		TookNs: int64(s.forwarded.took), Keys: sc.changes.report.message(&sc.tx),
		ScriptCommands: s.forwarded.scriptCost.Commands, ScriptInBytes: s.forwarded.scriptCost.InBytes, ScriptOutBytes: s.forwarded.scriptCost.OutBytes,
	}
	sc.changes.report = nil
	return o
}
