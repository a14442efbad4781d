package command

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// This file decides when a session leaves for another node, and converts its state to and from the form in
// which it travels. Package resp moves the connection, and package handoff talks to the other node.

const (
	errHandoffAdmin = Error("ERR this connection is proxied to another node, and can't switch to an admin token during MULTI, a subscription, CLIENT TRACKING or MONITOR: use a new connection")
	errHandoffBound = Error("ERR the token's namespace is served by another node, and a connection with subscriptions, CLIENT TRACKING or MONITOR can't be transferred there: use a new connection")
	errHandoffEnds  = Error("TRYAGAIN the namespace is served by another node, and this connection can't be transferred there, nothing was executed: reconnect")
	errExecMoved    = Error(execAborted + "TRYAGAIN the namespace has moved to another group, nothing was executed")
)

// Handoff describes a session that must continue on another node: on the primary of its namespace's owner or, if a proxy
// has handed it to this node, on that proxy.
type Handoff struct {
	// Grant names the namespace whose owner takes the session. It is the session's grant or, if the first command is
	// AUTH or HELLO, the grant that this command asks for.
	Grant   tenant.Grant
	Session *atollpb.HandoffSession
	// Commands have not been executed. Their arguments may point into the connection's buffer.
	Commands []redcon.Command

	proxies *atomic.Int64 // The namespace's counter that includes the connection.
}

// Release stops counting the connection among its namespace's proxies. Call it once, when the connection ends.
func (h *Handoff) Release() { h.proxies.Add(-1) }

// handoffState is a session's part in handoffs.
type handoffState struct {
	allowed  bool        // The network layer can hand this session off.
	balanced bool        // The client has connected to a listener for balancers, on this node or on its proxy.
	atHome   atomic.Bool // The result of runsAtHome for the session's namespace, or true if the client has pinned a shard.
	ready    *Handoff
	requeue  uint32 // The number of coming commands that the previous node has already answered with QUEUED.
	// proxyToken is the ID of the token that the session's proxy checks. It is empty if the client has connected to this node.
	proxyToken string
	// subscriptions are those of a session that only passes through this node.
	subscriptions *atollpb.HandoffSubscriptions
	mustRelocate  atomic.Bool // See Session.MustRelocate.
}

func (h *handoffState) proxied() bool { return h.proxyToken != "" }

// handoffStats counts a node's handoffs, and what moves have done to its sessions.
type handoffStats struct {
	proxies                atomic.Int64 // Open connections whose session another node serves.
	sent, received, failed atomic.Uint64
	writeStreams           atomic.Uint64 // Write streams that replicas have opened to this node.
	held                   atomic.Uint64 // Times that a session began to wait for a move.
	closed                 atomic.Uint64 // Connections that were closed because they couldn't follow their namespace.
}

// AllowHandoff tells the executor that the caller of Execute checks TakeHandoff after each call. Without it, the
// commands of another group's namespace are refused.
func (s *Session) AllowHandoff() { s.handoff.allowed = true }

// TakeHandoff returns nil unless the last call of Execute has stopped because the session must continue on another
// node. The caller must then pass it on and call Executor.DetachAfterHandoff, or else call RefuseHandoff. In both cases
// it must release the result.
func (s *Session) TakeHandoff() *Handoff {
	h := s.handoff.ready
	if h != nil {
		s.handoff.ready = nil
	}
	return h
}

// belongsElsewhere reports whether a session with grant g belongs on another node.
func (e *Executor) belongsElsewhere(s *Session, v *tenant.View, g *tenant.Grant) bool {
	ns := v.Namespace(g.NamespaceID)
	if s.followsPrimaryIn(ns, g) || s.pinnedByClient() && g.NamespaceID == s.auth.grant.NamespaceID && s.mayFollow(g) {
		return groupToFollow(v, g.NamespaceID, s.place.pinned).GetPrimary() != e.nodeID()
	}
	return s.handoff.allowed && ns.OwnerGroupID() != e.groupID() && !ns.ClusterMode && !s.Peer.Sentinel && !g.IsAnonymous() && !g.IsAdmin()
}

// routeAuth reports whether this node completes an authentication that yields g. If not, it has either replied
// with an error or arranged for another node to execute the command.
//
// A session with a proxy returns for every new token if it can, so that the proxy checks the token that is in use.
func (c *Ctx) routeAuth(v *tenant.View, g tenant.Grant) bool {
	s := c.Session
	stays := s.multi.running || s.Subscribed() || s.boundToNode(false)
	switch {
	case s.handoff.proxied() && !stays && g.TokenID != s.handoff.proxyToken:
		s.handOffTo(g)
	case s.handoff.proxied() && g.IsAdmin():
		c.Fail(errHandoffAdmin)
	case s.multi.running || !c.ex.belongsElsewhere(s, v, &g):
		return true
	case stays:
		c.Fail(errHandoffBound)
	case c.ex.proxiesAtLimit(v, &g):
		c.Fail(errLimitConns)
	default:
		s.handOffTo(g)
	}
	return false
}

// proxiesAtLimit reports whether this node proxies as many of a namespace's connections as the namespace may have. The
// owner's check is not enough: a connection whose AUTH the owner has refused stays a proxy here.
func (e *Executor) proxiesAtLimit(v *tenant.View, g *tenant.Grant) bool {
	limit := e.connectionsMax(v, g)
	return limit != 0 && uint64(e.namespaceState(g.NamespaceID).proxyCounter(g).Load()) >= limit
}

// prepareHandoff records the session's state and its unexecuted commands for TakeHandoff. If the session can't travel,
// its connection is closed instead. grant names the namespace whose owner takes the session. partial is true if earlier
// commands of the pipeline have been answered.
func (e *Executor) prepareHandoff(s *Session, grant tenant.Grant, cmds []redcon.Command, partial bool) {
	if w := s.block.waiter.Load(); w != nil {
		cmds[0].Args = w.Call.args
	}
	if s.boundToNode(false) || s.pubsub.Bytes() > pubsub.HandoffBytesMax || s.replconf.FunctionsOnly || e.losesScripts(s, &grant) {
		e.stats.handoffs.closed.Add(1)
		// Clients send a pipeline again if its connection closes, which is only safe if none of it has run.
		if partial && !s.multi.open && !s.RepliesSuppressed() {
			for range cmds {
				s.Out.Error(string(errHandoffEnds))
			}
		}
		s.conn.closing = true
		return
	}
	if s.multi.open && e.isOnFormerPrimary(s) { // A switchover aborts no transaction.
		s.multi.resent = true
	}
	state := s.handoffSnapshot()
	state.Scripts = e.scriptsForHandoff(s, &grant)
	if state.Subscriptions = s.takeSubscriptions(); !s.handoff.proxied() {
		state.ProxyTokenId = grant.TokenID
	}
	if !s.request.blockedSince.IsZero() {
		state.BlockedNs = int64(e.env.Clock().Sub(s.request.blockedSince))
	}
	if state.Multi == atollpb.HandoffMulti_HANDOFF_MULTI_QUEUED {
		state.Queued = uint32(len(s.multi.cmds)) + s.handoff.requeue
		cmds = slices.Concat(s.multi.cmds, cmds)
	}
	proxies := e.namespaceState(grant.NamespaceID).proxyCounter(&grant)
	proxies.Add(1)
	s.handoff.ready = &Handoff{Grant: grant, Session: state, Commands: cmds, proxies: proxies}
}

// handoffSnapshot returns the state that the next node needs. The rights of an admin, or of a local client without a token,
// apply only to this node, and stay behind.
func (s *Session) handoffSnapshot() *atollpb.HandoffSession {
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	state := &atollpb.HandoffSession{
		RemoteAddr: s.Peer.Remote, LocalAddr: s.Peer.Local, Tls: s.Peer.TLS, ClientId: s.ID,
		Protocol: uint32(s.Out.Proto()), Db: uint32(s.DB), Name: s.info.name, LibName: s.info.libName, LibVersion: s.info.libVer,
		ReplyMode: uint32(s.output.mode), NoTouch: s.noTouch.Load(), CapaRedirect: s.info.redirect, Balanced: s.handoff.balanced,
		WatchLost:    s.place.watchLost || s.multi.watched.Len() > 0 || s.primary.watches > 0,
		PinnedShard:  uint64(s.place.pinned),
		RoutedWrites: s.route.written,
		Writes:       s.writes.handoffPositions(s.ns.homePlacement()),
	}
	if g := &s.auth.grant; g.TokenID != "" && !g.IsAdmin() {
		state.TokenId, state.TokenHash = g.TokenID, slices.Clone(g.SecretHash())
	} else if g.Valid() {
		state.Db = 0 // The AUTH that follows enters another namespace, which selects database 0.
	}
	switch t := &s.multi; {
	case !t.open:
	case t.moved:
		state.Multi = atollpb.HandoffMulti_HANDOFF_MULTI_LOST
	case t.aborted:
		state.Multi = atollpb.HandoffMulti_HANDOFF_MULTI_ABORTED
	// An EXEC that was sent before a move ended is held and passed on like any other command.
	case s.request.held || t.resent || s.handoff.balanced || s.ns.sharded:
		state.Multi = atollpb.HandoffMulti_HANDOFF_MULTI_QUEUED
	default:
		state.Multi = atollpb.HandoffMulti_HANDOFF_MULTI_LOST
	}
	return state
}

// RefuseHandoff answers the n unexecuted commands of a failed handoff with an error, and ends the connection. If it
// stayed open, the commands after a failed AUTH or MULTI could run in another context than the client intends.
func (e *Executor) RefuseHandoff(s *Session, n int, err error) {
	e.stats.handoffs.failed.Add(1)
	if text := ErrorText(err); !s.RepliesSuppressed() {
		for range n {
			s.Out.Error(text)
		}
	}
	s.conn.closing = true
}

// CancelHandoff lets a session continue on this node, which has become its primary in view v while the session waited
// for another node. It returns the commands to execute.
func (e *Executor) CancelHandoff(s *Session, v *tenant.View, h *Handoff) []redcon.Command {
	s.handoff.subscriptions = nil
	if !e.renewGrant(s, v, e.env.NowMS()) || e.resumeSubscriptions(s, v, h.Session.GetSubscriptions()) != nil {
		s.conn.closing = true
	}
	e.fetchScriptsIfArrived(s)
	if h.Session.GetMulti() == atollpb.HandoffMulti_HANDOFF_MULTI_QUEUED {
		return h.Commands[len(s.multi.cmds):]
	}
	return h.Commands
}

// DetachAfterHandoff ends a session on this node when it continues on another. Its connection's buffers still count for the
// namespace of h.Grant.
func (e *Executor) DetachAfterHandoff(s *Session, h *Handoff) {
	e.sessions.Remove(s)
	s.deauthenticate(e.env.Clock())
	s.auth.grant, s.handoff.subscriptions = h.Grant, nil
	s.info.mu.Lock()
	s.info.grant = h.Grant
	s.info.mu.Unlock()
}

// CountProxy counts a connection that has become a proxy, until ended is called.
func (e *Executor) CountProxy() (ended func()) {
	e.stats.handoffs.sent.Add(1)
	e.stats.handoffs.proxies.Add(1)
	return func() { e.stats.handoffs.proxies.Add(-1) }
}

// ResumeAfterHandoff gives a new session the state that another node has handed off. v must be at least as new as that node's
// view. If the session's token is no longer valid, or it would miss messages, the error is an Error for the client.
func (e *Executor) ResumeAfterHandoff(s *Session, v *tenant.View, state *atollpb.HandoffSession) error {
	if state.GetRouted() != nil {
		return e.beginRouted(s, v, state)
	}
	if state.GetDb() >= databases || state.GetProtocol() < 2 || state.GetProtocol() > 3 || state.GetReplyMode() > uint32(replySkipping) {
		return errors.New("the session's state is malformed")
	}
	if state.GetTokenId() != "" {
		g, ok := v.GrantForSecretHash(state.GetTokenId(), state.GetTokenHash(), e.env.NowMS())
		if !ok || g.IsAdmin() {
			return errRevoked
		}
		if e.viewIsStale() {
			return errViewStale
		}
		s.place.pinned = placement.ShardID(state.GetPinnedShard())
		e.applyGrant(s, v, g)
		s.countConnection()
		e.restoreWritePositions(s, state.GetWrites())
		s.route.written = state.GetRoutedWrites()
	}
	s.setProto(int(state.GetProtocol()))
	s.selectDB(int(state.GetDb()))
	s.noTouch.Store(state.GetNoTouch())
	s.info.mu.Lock()
	s.info.name, s.info.libName, s.info.libVer, s.info.redirect = state.GetName(), state.GetLibName(), state.GetLibVersion(), state.GetCapaRedirect()
	s.info.mu.Unlock()
	s.output.mode, s.handoff.proxyToken, s.place.watchLost = replyMode(state.GetReplyMode()), state.GetProxyTokenId(), state.GetWatchLost()
	if blocked := time.Duration(state.GetBlockedNs()); blocked > 0 {
		s.request.blockedSince = e.env.Clock().Add(-blocked)
	}
	if multi := state.GetMulti(); multi != atollpb.HandoffMulti_HANDOFF_MULTI_UNSPECIFIED && s.auth.grant.Valid() {
		s.beginMulti()
		s.multi.moved = multi == atollpb.HandoffMulti_HANDOFF_MULTI_LOST
		s.multi.aborted = multi != atollpb.HandoffMulti_HANDOFF_MULTI_QUEUED
		s.multi.resent, s.handoff.requeue = !s.multi.aborted, state.GetQueued()
	}
	if s.handoff.proxied() {
		e.stats.handoffs.received.Add(1)
	}
	e.resumeScripts(s, state.GetScripts())
	return e.resumeSubscriptions(s, v, state.GetSubscriptions())
}

// restoreWritePositions makes WAIT cover the writes that a session has made on other nodes. Writes in the owner's log keep their
// positions, because a failover may have lost them. Writes from before a move are part of the log that the owner's nodes
// have applied.
func (e *Executor) restoreWritePositions(s *Session, w *atollpb.HandoffWrites) {
	if w != nil && w.GetPlacedBy() == s.ns.homePlacement().GetPlacedBy() {
		s.writes.last, s.writes.previousEpoch = position.FromProto(w.GetLast()), position.FromProto(w.GetPreviousEpoch())
		return
	}
	if s.place.foreign {
		return
	}
	if handle, err := e.node.Acquire(s.auth.grant.NamespaceID); err == nil {
		s.writes.last = position.Applied(handle.Store())
		handle.Release()
	}
}

// handoffPositions returns the positions that the session's next node needs, or nil if there are none.
func (w *sessionWrites) handoffPositions(at *atollpb.Placement) *atollpb.HandoffWrites {
	if w.last.Index == 0 {
		return nil
	}
	return &atollpb.HandoffWrites{Last: w.last.Proto(), PreviousEpoch: w.previousEpoch.Proto(), PlacedBy: at.GetPlacedBy()}
}

// requeueInTransaction puts a command back into a transaction that has come from another node. The client already has its reply.
func (e *Executor) requeueInTransaction(s *Session, c *redcon.Command) {
	s.handoff.requeue--
	start := s.Out.Len()
	if cmd := e.table.resolve(c.Args); cmd != nil && cmd.ArityOK(len(c.Args)) {
		s.queueForExec(cmd, c)
	} else {
		s.multi.aborted = true
	}
	s.Out.Truncate(start)
	s.Out.ResetErrorCounts()
}
