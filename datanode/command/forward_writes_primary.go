package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// A replica forwards its clients' writes to the primary. This file has the primary's side of Node.Forward, which executes
// each write in a pooled session with the rights of the client's token. Write streams (forward_stream_primary.go) share its refusals.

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
	reply, release := f.ExecuteChargingReply(context.Background(), from, args)
	release()
	return reply
}

// ExecuteChargingReply is like Execute, but the reply keeps counting against the namespace's memory budget until the caller has
// sent the reply and calls release. This also limits the replies in flight, which a replica can't account for before
// they arrive. If ctx ends while the command waits for a script, the command is refused.
func (f *Forwarder) ExecuteChargingReply(ctx context.Context, from ForwardOrigin, args [][]byte) (reply ForwardReply, release func()) {
	switch {
	case from.Probe:
		return f.ex.answerWritableProbe(from), func() {}
	case len(args) == 0 || from.DB < 0 || from.DB >= databases:
		return ForwardReply{Refused: refusedMalformed}, func() {}
	}
	s := f.pool.Get().(*Session)
	s.reset(from)
	reply = f.execute(ctx, s, from, args)
	s.forwarded.memory.Reset(nil)
	return reply, func() {
		s.Out.ChargeTo(nil)
		s.member.unpin()
		f.pool.Put(s)
	}
}

// reset prepares a pooled session to execute a command for the client described by from.
func (s *Session) reset(from ForwardOrigin) {
	s.deauthenticate(time.Time{}) // The time is unused, because the session has no authentication timeout.
	s.conn.closing, s.conn.drop, s.request, s.DB = false, false, requestState{}, from.DB
	s.forwarded.refused, s.scratch.get().dependsOn = "", 0
	s.Out.Reset(replyRetainBytes)
	s.Out.SetProto(max(2, min(from.Proto, 3)))
	s.adoptClientState(from.Client)
}

// replyRetainBytes is the largest reply buffer that a session without a connection keeps for its next command, in bytes.
const replyRetainBytes = 64 << 10

// execute runs a forwarded write in the pooled session s.
func (f *Forwarder) execute(ctx context.Context, s *Session, from ForwardOrigin, args [][]byte) ForwardReply {
	if reply, ok := f.authenticate(s, from, args); !ok {
		return reply
	}
	if reply, ok := f.ex.executeForwarded(ctx, s, args); !ok {
		return reply
	}
	if s.conn.drop {
		return ForwardReply{Refused: cmp.Or(s.forwarded.refused, refusedAbandoned)}
	}
	// The index is set even if the write changed nothing, since the client may next read what the write saw.
	return ForwardReply{RESP: s.takeReply(), Index: s.scratch.get().dependsOn, Epoch: s.forwarded.epoch, Outcome: s.forwardOutcome()}
}

// executeForwarded executes one command of a replica's client, and leaves the reply in s.Out. If ok is false, the command
// was not executed, and refusal tells the replica why.
func (e *Executor) executeForwarded(ctx context.Context, s *Session, args [][]byte) (refusal ForwardReply, ok bool) {
	for cmds := []redcon.Command{{Args: args}}; ; {
		_ = e.Execute(ctx, s, cmds, func() error { return nil }) // It only returns the callback's error.
		if s.revoked() {
			s.stopAttempt(proceed)
			return errorReply(errRevoked), false
		}
		if !s.outcome.reason.leavesWaitToReplica() {
			s.stopAttempt(proceed)
			return ForwardReply{}, true
		}
		if refused := e.refuseOrAwaitPrimaryRole(ctx, s); refused != "" {
			return ForwardReply{Refused: refused, Args: s.request.args}, false
		}
	}
}

// refuseOrAwaitPrimaryRole handles an outcome that leaves the wait to the replica. It returns the reason for refusing the command, or ""
// if the command may be tried again because this node has begun to accept writes.
func (e *Executor) refuseOrAwaitPrimaryRole(ctx context.Context, s *Session) (refused string) {
	reason := s.outcome.reason
	s.stopAttempt(proceed)
	if reason == waitSeal {
		return refusedMoving
	}
	if reason == waitArrival {
		return refusedNotArrived
	}
	switch err := e.awaitPrimaryRole(ctx, s); {
	case errors.Is(err, ErrLoading):
		return refusedLoading
	case err != nil:
		return refusedPrimaryChange
	}
	return ""
}

// isForwardable reports whether a session with the property onlyWrites may execute the planned command.
func (p *planned) isForwardable() bool {
	if p.kind == kindData {
		return p.cmd.Flags&(family.FlagWrite|family.FlagScript) != 0
	}
	return p.kind != kindStandalone && p.kind != kindPlain
}

// admitForwardedWrite reports whether a session with the property onlyWrites may execute the planned command. If not, it refuses
// the command.
func (e *Executor) admitForwardedWrite(s *Session, handle StoreHandle, p *planned) bool {
	var reason string
	if s.streamed != nil {
		reason = s.streamed.refusal()
	}
	switch {
	case reason != "":
	case !p.isForwardable():
		reason = refusedNotWrite
	case e.pauses.Any() && e.pauses.Applies(s.auth.scopeID(), e.env.NowMS()):
		reason = refusedPaused
	default:
		s.forwarded.epoch = handle.Store().Applied().Epoch
		return true
	}
	s.refuseForwarded(reason)
	return false
}

// refuseForwarded ends the session with a refusal, which tells the replica that the next command has had no effect. A command that has
// already committed a step fails with MAYBE instead.
func (s *Session) refuseForwarded(reason string) {
	if s.request.mayHaveCommittedStep() {
		s.stopAttempt(abandonSteps)
		return
	}
	s.forwarded.refused = reason
	s.conn.drop = true
}

// authenticate gives a pooled session the rights of the client's token, and charges the arguments to the namespace's
// memory budget. If the command must not run, ok is false and reply is the refusal.
func (f *Forwarder) authenticate(s *Session, from ForwardOrigin, args [][]byte) (reply ForwardReply, ok bool) {
	e := f.ex
	handle, err := e.node.Acquire(from.NamespaceID)
	if err != nil {
		return ForwardReply{Refused: refusedLoading}, false
	}
	defer handle.Release()
	v := handle.View()
	g, ok := from.grantIn(v, e.env.NowMS())
	switch {
	case !ok:
		return errorReply(errRevoked), false
	case !handle.Primary() || v.Revision() < from.MinRevision:
		return ForwardReply{Refused: refusedNotPrimary}, false
	}
	e.applyGrant(s, v, g)
	s.useNamespaceBudget()
	if err := s.forwarded.memory.GrowTo(argumentsSize(args, queuedArgOverhead)); err != nil {
		return errorReply(err), false
	}
	return ForwardReply{}, true
}

// grantIn returns the rights that a forwarded client's token has in view v.
func (from ForwardOrigin) grantIn(v *tenant.View, nowMS int64) (g tenant.Grant, ok bool) {
	if from.TokenID == "" {
		g, ok = v.AnonymousGrant()
	} else {
		g, ok = v.TokenGrant(from.TokenID, nowMS)
	}
	return g, ok && g.NamespaceID == from.NamespaceID
}

// errorReply returns err as the reply to a forwarded command.
func errorReply(err error) ForwardReply {
	return ForwardReply{RESP: redcon.AppendError(nil, ErrorText(err)), Outcome: new(atollpb.ForwardOutcome)}
}

// forwardedState is the state of a session in which the primary executes commands for a client of a replica. Unless it
// serves a write stream, such a session has no connection, so its memory is charged to the namespace instead.
type forwardedState struct {
	took       time.Duration // The execution time of the last command, excluding waits.
	memory     budget.Meter  // Charged for arguments, the MULTI queue and watched keys.
	scriptCost ScriptCost    // The cost of the last command's scripts, to be sent to the replica.
	epoch      uint64        // The epoch in which a forwarded write was executed.
	refused    string        // Why admission has ended the session.
}

// adoptClientState copies the client's address, name, settings and tracking requests into the session for the next
// command. client is nil if the replica runs an earlier release.
func (s *Session) adoptClientState(client *atollpb.ForwardClient) {
	if s.streamed == nil { // A write stream has had its address since the opening, and other goroutines read it.
		s.Peer.Remote = client.GetAddr()
	}
	s.forwarded.took = 0
	s.forwarded.scriptCost = ScriptCost{}
	s.info.setName(client.GetName())
	s.noTouch.Store(client.GetNoTouch())
	s.writes.formerIndex = client.GetFormerNamespaceIndex()
	s.output.bytesMax = int(min(client.GetReplyBytesMax(), math.MaxInt/2))
	s.Out.SetLimit(s.output.bytesMax)
	s.scratch.get().changes.Report = tracking.NewReport(client)
}

// useNamespaceBudget charges the session's future arguments and replies to its namespace's memory budget.
func (s *Session) useNamespaceBudget() {
	s.forwarded.memory.Reset(s.MemoryAccount())
	s.Out.ChargeTo(s.MemoryAccount())
}

// takeReply returns the buffered reply in a slice that the session won't overwrite. A small reply is copied. A large
// reply is handed over, and counts against the memory budget until the next s.Out.Reset.
func (s *Session) takeReply() []byte {
	switch {
	case s.Out.Len() > largeReply:
		return s.Out.Take()
	case s.conn.closing: // The reply is the error for an oversized reply. Remove its remark that the connection ends.
		return bytes.Replace(s.Out.Bytes(), []byte(connectionEnds), nil, 1)
	}
	return append([]byte(nil), s.Out.Bytes()...)
}

// connectionEnds is the end of the errors after which a node closes the connection.
const connectionEnds = ", the connection ends"

// largeReply is the size, in bytes, above which a reply's buffer doesn't come from a pool.
const largeReply = 256 << 10

// forwardOutcome returns the last command's execution time, accessed keys and script cost, which the replica gets with the
// reply.
func (s *Session) forwardOutcome() *atollpb.ForwardOutcome {
	sc := s.scratch.get()
	o := &atollpb.ForwardOutcome{
		TookNs: int64(s.forwarded.took), Keys: sc.changes.Report.Proto(&sc.tx),
		ScriptCommands: s.forwarded.scriptCost.Commands, ScriptInBytes: s.forwarded.scriptCost.InBytes, ScriptOutBytes: s.forwarded.scriptCost.OutBytes,
	}
	sc.changes.Report = nil
	return o
}
