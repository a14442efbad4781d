package command

import (
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Routed sessions execute the commands that the Router of a client's session sends them (package route).
//
// A routed session is served like a client's, and waits for a move or a split in the same way. Where a client would be handed
// off or wait for a new primary, it refuses its remaining commands and ends. It counts neither as a connection nor towards the
// rates, because the client's own session does.

// routeTargetState is the state of a routed session.
type routeTargetState struct {
	origin       atomic.Pointer[atollpb.RouteOrigin] // Nil in other sessions.
	interrupted  atomic.Bool
	blockedSince time.Time // Of the next command, if it has been blocked on another node.
}

// beginRouted turns a new session into a routed one. The error is for the client.
func (e *Executor) beginRouted(s *Session, v *tenant.View, state *atollpb.HandoffSession) error {
	s.kind = sessionRouted
	s.handoff.allowed = false
	s.routeTarget.origin.Store(state.Routed)
	s.info.setName(state.GetName())
	if api := state.Routed.Api; api != nil && v.Namespace(api.NamespaceId) != nil {
		s.auth.signedIn = api.SignedIn
		e.applyAPIGrant(s, v, tenant.Grant{NamespaceID: api.NamespaceId, TokenID: state.GetTokenId(), Role: api.Role})
		if query := state.Routed.Subscribers; query != nil {
			return e.answerSubscriberQuery(s, query)
		}
		return nil
	}
	g, ok := v.GrantForSecretHash(state.GetTokenId(), state.GetTokenHash(), e.env.NowMS())
	switch {
	case !ok || g.IsAdmin():
		return errRevoked
	case e.viewIsStale():
		return errViewStale
	}
	e.applyGrant(s, v, g)
	return nil
}

// servesAPI reports whether the session is routed for the admin API. Its grant must never be renewed by its token
// (api_session.go). Any goroutine may call servesAPI.
func (r *routeTargetState) servesAPI() bool { return r.origin.Load().GetApi() != nil }

// InterruptRouted makes a routed session refuse the commands that it has not executed, including a blocked one. WAIT replies with
// its count so far. Any goroutine may call it.
func (s *Session) InterruptRouted() {
	s.routeTarget.interrupted.Store(true)
	if w := s.block.waiter.Load(); w != nil {
		w.Unblock(errMoved)
	} else if w := s.conn.wait.Load(); w != nil && w.reason == waitReplicas {
		w.cancel(&unblocked{})
	} else if w.hasFlag(notBegun) && !w.hasFlag(brief) {
		w.cancel(errShutdown)
	}
}

// mayRun reports whether a routed session may execute commands on this node.
func (r *routeTargetState) mayRun(handle StoreHandle) bool {
	return !r.interrupted.Load() && (handle.Primary() && handle.Store().Role() == store.Primary || r.origin.Load().AnyRole)
}

// admitRouted is admitSession for a routed session.
func (e *Executor) admitRouted(s *Session, handle StoreHandle, args [][]byte) bool {
	v := handle.View()
	var valid bool
	if !s.routeTarget.servesAPI() {
		valid = e.renewGrant(s, v, e.env.NowMS())
	} else if valid = v.Namespace(s.auth.grant.NamespaceID) != nil; valid && v != s.auth.view {
		e.applyAPIGrant(s, v, s.auth.grant)
	}
	if !valid || s.conn.closing || s.place.foreign || !s.ns.sharded || !s.routeTarget.mayRun(handle) {
		e.refuseRouted(s, args)
		return false
	}
	if since := s.routeTarget.blockedSince; !since.IsZero() {
		s.request.blockedSince = since
		s.routeTarget.blockedSince = time.Time{}
	}
	if cmd := e.table.resolve(args); cmd != nil && cmd.isWait() {
		// The client may have written through an earlier routed session, or through its own.
		s.writes = sessionWrites{last: position.Applied(handle.Store())}
	}
	return true
}

// needsRoutedAdmission reports whether admitRouted has work to do before a routed session's next command.
func (s *Session) needsRoutedAdmission(handle StoreHandle) bool {
	return s.auth.view != handle.View() || !s.routeTarget.mayRun(handle) || !s.routeTarget.blockedSince.IsZero()
}

// refuseRouted tells the Router that the command args and all later ones have not been executed, and ends the session.
func (e *Executor) refuseRouted(s *Session, args [][]byte) {
	notice := &atollpb.RouteNotice{Refused: true}
	e.removeWaiter(s)
	if e.table.resolve(args).has(family.TraitRelativeStart) {
		notice.BlockedArgs = s.request.args
	}
	s.Out.Raw(route.EncodeNotice(notice))
	s.conn.closing = true
}

// applySettingsOrRefuse executes a routed session's command of kindRouted, releases the handle, and returns the number of commands
// done.
func (e *Executor) applySettingsOrRefuse(s *Session, handle StoreHandle, args [][]byte) int {
	defer handle.Release()
	if !route.IsSettings(args) {
		e.refuseRouted(s, args)
		return 0
	}
	set, err := route.ParseSettings(args, s.Name())
	if err != nil {
		s.conn.drop = true
		return 0
	}
	if handle.View().Revision() < set.MinRevision { // The Router's next session waits for that view.
		e.refuseRouted(s, args)
		return 0
	}
	s.info.setName(set.Name)
	s.selectDB(set.DB)
	s.Out.SetProto(set.Proto)
	s.push.SetProto(3)
	s.noTouch.Store(set.NoTouch)
	s.place.pinned = set.Shard
	s.sharedFlush = nil
	if set.Flush.Number != 0 {
		s.sharedFlush = &set.Flush
	}
	if set.Tracking != nil {
		s.push.OpenQueue(s.ns.state.hub.Account())
		e.sessions.tracked.InvalidateIfStoreReplaced(handle.Store())
	}
	s.setTracking(set.Tracking)
	s.tracking.Caching = set.Caching
	if set.Unwatch {
		s.unwatch()
	}
	if set.Blocked > 0 {
		s.routeTarget.blockedSince = e.env.Clock().Add(-set.Blocked)
	}
	return 1
}

// reportScriptCost tells the Router what a routed session's script has cost, if the namespace has rate limits.
func (s *Session) reportScriptCost(c ScriptCost) {
	if r := s.ns.restrictions; r != nil && r.limits.Commands.Hard|r.limits.InBytes.Hard|r.limits.OutBytes.Hard != 0 {
		s.push.OpenQueue(s.ns.state.hub.Account())
		s.push.SendBytes(route.EncodeNotice(&atollpb.RouteNotice{ScriptCommands: c.Commands, ScriptInBytes: c.InBytes, ScriptOutBytes: c.OutBytes}))
	}
}
