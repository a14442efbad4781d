package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Subscribers follow their namespace at a move or a switchover. Package pubsub explains how they miss no message.

const errMessagesMissed = Error("TRYAGAIN the namespace has moved to another node, and this connection's subscriptions could not be transferred: reconnect and subscribe again")

// RequestRelocationCheck makes a session that follows the primary, or relies on scripts, check at once whether it is on the right node.
func (s *Session) RequestRelocationCheck() {
	if s.followsWhileIdle() {
		s.handoff.mustRelocate.Store(true)
	}
}

func (s *Session) followsWhileIdle() bool {
	return s.followsPrimary(&s.auth.grant) || s.usesScriptsBySHA()
}

// MustRelocate reports whether the session must follow its namespace without waiting for a command. The caller must then
// call Executor.Relocate and check TakeHandoff. The callback of OnPushes announces that MustRelocate has become true.
func (s *Session) MustRelocate() bool { return s.handoff.mustRelocate.Load() }

// Relocate prepares the handoff of an idle session that belongs on another node in view v, or marks its connection for closing.
func (e *Executor) Relocate(s *Session, v *tenant.View) {
	if !e.renewGrant(s, v, e.env.NowMS()) {
		s.conn.closing = true
	}
	s.handoff.mustRelocate.Store(false)
	s.collectScriptTransfer()
	switch passing := s.handoff.subscriptions != nil; {
	case s.conn.closing:
	case s.scripts.lost:
		e.stats.handoffs.closed.Add(1)
		s.conn.closing = true
	case (passing || s.Subscribed() || s.followsWhileIdle()) && e.belongsElsewhere(s, v, &s.auth.grant), e.followsScriptsToPrimary(s):
		e.prepareHandoff(s, s.auth.grant, nil, false)
	case passing: // The namespace has moved again, so the session has missed a placement.
		e.stats.handoffs.closed.Add(1)
		s.conn.closing = true
	}
}

// takeSubscriptions ends the subscriptions of a session that leaves, and returns them for the next node. Its queued
// messages go to its reply buffer.
func (s *Session) takeSubscriptions() *atollpb.HandoffSubscriptions {
	if !s.Subscribed() {
		return s.handoff.subscriptions
	}
	s.ns.state.delivering.Lock()
	list := s.pubsub.TakeSubscriptions(s.place.epoch.Load())
	s.ns.state.delivering.Unlock()
	s.DrainPushesToReply()
	return list
}

// resumeSubscriptions subscribes a session that has come from another node, and queues the messages that it has missed. If
// the namespace is served elsewhere, the session keeps the list for its next handoff.
func (e *Executor) resumeSubscriptions(s *Session, v *tenant.View, list *atollpb.HandoffSubscriptions) error {
	if list == nil || !s.auth.grant.Valid() {
		return nil
	}
	if e.belongsElsewhere(s, v, &s.auth.grant) {
		s.handoff.subscriptions = list
		s.handoff.mustRelocate.Store(true)
		return nil
	}
	c, h, group := Ctx{Session: s, ex: e}, &s.ns.state.hub, s.group()
	formerGroup, formerPlacement := s.ns.shards.formerHome()
	arrival := pubsub.Arrival{
		List: list, Placement: s.ns.homePlacement(), FromPreviousPlacement: formerGroup != 0 && formerPlacement == list.GetPlacedBy(),
		Epoch: group.GetEpoch(), FromPreviousEpoch: position.IsPreviousEpoch(group, list.GetEpoch()),
		Admit: func(kind pubsub.Kind, names [][]byte) bool {
			return !s.place.foreign && s.auth.maySubscribe(kind, names) && c.admitSubscriptions(h, kind, names) == ""
		},
	}
	if !s.pubsub.ResumeSubscriptions(h, arrival) {
		e.stats.handoffs.closed.Add(1)
		return errMessagesMissed
	}
	return nil
}
