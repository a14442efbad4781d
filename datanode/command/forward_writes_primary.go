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

// The primary's side of forwarding. forward_writes.go has the replica's.

// Forwarder executes on the primary what replicas pass on. It is safe for concurrent use.
type Forwarder struct {
	ex   *Executor
	pool sync.Pool
}

// NewForwarder returns a Forwarder over e.
func NewForwarder(e *Executor) *Forwarder {
	return &Forwarder{ex: e, pool: sync.Pool{New: func() any { return &Session{Out: family.NewReply(0)} }}}
}

// Execute runs one write for a session of another node. It refuses, with nothing executed, what isn't a
// write of that session's namespace, and everything when this node is not the primary in a view of at
// least MinRevision.
func (f *Forwarder) Execute(from ForwardOrigin, args [][]byte) ForwardReply {
	reply, release := f.ExecuteHeld(context.Background(), from, args)
	release()
	return reply
}

// ExecuteHeld is Execute for a reply that has yet to cross the network: its memory stays charged to the namespace until release is called. That also
// bounds what replicas are receiving, which they can't charge before it has arrived. If ctx ends while the command waits for a script, it is refused.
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
	s.forwarded.memory.Reset(nil)
	return reply, func() {
		s.Out.ChargeTo(nil)
		f.pool.Put(s)
	}
}

// reset makes a pooled session that of from.
func (s *Session) reset(from ForwardOrigin) {
	s.deauthenticate(time.Time{}) // nobody waits for it to authenticate
	s.conn.closing, s.conn.drop, s.script.needsOwnBatch, s.script.lockFreed, s.retry, s.DB = false, false, false, nil, retryState{}, from.DB
	s.Out.Reset(replyRetainBytes)
	s.Out.SetProto(max(2, min(from.Proto, 3)))
	s.adoptClientState(from.Client)
}

// replyRetainBytes is the largest reply buffer that a session without a connection keeps for its next command, in bytes.
const replyRetainBytes = 64 << 10

// executeForwarded executes one write. It is called again until it is done.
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
	switch {
	case s.retry.pending && e.awaitPromotion(ctx, s):
		s.retry = retryState{}
		return reply, false
	case s.retry.pending:
		return ForwardReply{Refused: refusedPrimaryChange}, true
	case n == 0: // because of a script
		return reply, false
	}
	s.script.needsOwnBatch = false
	reply = ForwardReply{RESP: s.takeReply(), Epoch: epoch, Outcome: s.outcome()}
	if p.kind == kindData {
		reply.Index = sc.dependsOn // also of a write that has found something and changed nothing: the client may look at what it has found
	}
	return reply, true
}

// admitForwarded gives a pooled session the rights of from, and charges its arguments. Otherwise it returns the reply.
func (e *Executor) admitForwarded(s *Session, handle StoreHandle, from ForwardOrigin, args [][]byte) (reply ForwardReply, ok bool) {
	v := handle.View()
	g, ok := e.grantOf(v, from)
	switch {
	case !ok:
		return errorReply(errRevoked), false
	case !handle.Primary() || v.Revision() < from.MinRevision:
		return ForwardReply{Refused: refusedNotPrimary}, false
	}
	e.applyGrant(s, v, g)
	if e.pauses.active.Load() && e.pauses.sessionPaused(s, e.env.NowMS()) {
		return ForwardReply{Refused: "the primary's clients are paused"}, false
	}
	s.chargeNamespace()
	if err := s.forwarded.memory.Reach(argumentMemory(args, queuedArgOverhead)); err != nil {
		return errorReply(err), false
	}
	return ForwardReply{}, true
}

// grantOf returns the rights that the token of another node's session has in this node's view.
func (e *Executor) grantOf(v *tenant.View, from ForwardOrigin) (g tenant.Grant, ok bool) {
	if from.TokenID == "" {
		g, ok = v.OpenGrant()
	} else {
		g, ok = v.TokenGrant(from.TokenID, e.env.NowMS())
	}
	return g, ok && g.NamespaceID == from.NamespaceID
}

// errorReply answers a command that was not executed.
func errorReply(err error) ForwardReply {
	return ForwardReply{RESP: redcon.AppendError(nil, ErrorText(err)), Outcome: new(atollpb.ForwardOutcome)}
}

// forwardedState is the state of a session that executes commands for a client of a replica. No connection accounts for its memory.
type forwardedState struct {
	took       time.Duration // the last command, without waiting
	memory     budget.Meter  // arguments, the MULTI queue and watched keys
	scriptCost ScriptCost    // of the last command's scripts, until it is sent to the replica
}

// adoptClientState takes over the state of the client's own session for the next command. A replica of an earlier release sends none.
func (s *Session) adoptClientState(client *atollpb.ForwardClient) {
	s.Peer.Remote, s.forwarded.took, s.forwarded.scriptCost = client.GetAddr(), 0, ScriptCost{}
	s.setName(client.GetName())
	if limit := int(min(client.GetReplyBytesMax(), math.MaxInt)); limit != s.output.bytesMax {
		proto := s.Out.Proto()
		s.Out.ChargeTo(nil)
		s.Out, s.output.bytesMax = family.NewReply(limit), limit
		s.Out.SetProto(proto)
		s.Out.ChargeTo(s.Memory())
	}
	s.scratch.changes.report = newKeyReport(client)
}

// chargeNamespace has the session's arguments and replies charged to its namespace from now on.
func (s *Session) chargeNamespace() {
	s.forwarded.memory.Reset(s.Memory())
	s.Out.ChargeTo(s.Memory())
}

// argumentMemory returns the memory of a command whose arguments each take frame bytes besides their own.
func argumentMemory(args [][]byte, frame int) (n int) {
	for _, a := range args {
		n += len(a) + frame
	}
	return n
}

// takeReply returns the reply in memory that the session doesn't reuse. A large reply is not copied, and stays charged until the next Reset of Out.
func (s *Session) takeReply() []byte {
	switch {
	case s.Out.Len() > largeReply:
		return s.Out.Take()
	case s.conn.closing: // its reply was too large, which doesn't end the client's connection to the replica
		return bytes.Replace(s.Out.Bytes(), []byte(", the connection ends"), nil, 1)
	}
	return append([]byte(nil), s.Out.Bytes()...)
}

// largeReply is the size above which a reply's buffer is no longer one of a pool, in bytes.
const largeReply = 256 << 10

// outcome returns what the client's node has to know about the last command besides its reply.
func (s *Session) outcome() *atollpb.ForwardOutcome {
	sc := &s.scratch
	o := &atollpb.ForwardOutcome{
		TookNs: int64(s.forwarded.took), Keys: sc.changes.report.message(&sc.tx),
		ScriptCommands: s.forwarded.scriptCost.Commands, ScriptInBytes: s.forwarded.scriptCost.InBytes, ScriptOutBytes: s.forwarded.scriptCost.OutBytes,
	}
	sc.changes.report = nil
	return o
}
