package command

import (
	"cmp"

	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Sessions that come through a load balancer (guarantee P12).
//
// A balancer gives each connection of an application's pool to any node. If every node served its connections, then
// all that lives on one node would differ between two calls of the application: how far a replica has applied the log,
// scan cursors, cached scripts, subscriber counts and rate limits. So a tenant's session from a balancer's listener
// follows the primary. Every other node hands it off (placement_handoff.go), as it does for a namespace of another group.
//
// What must hold:
//
//   - A batch of such a session runs only while the view names this node as the primary and the store has that role.
//     The store then checks the lease before each reply, so a read sees every write that was acknowledged before it.
//     The view alone is not enough. A new primary may not have applied its log yet, and one that has stopped for its
//     successor checks no lease. In both cases the commands wait, and are routed again. So does a
//     PUBLISH without a lease, since the subscribers may be on a successor by now.
//   - A node that is no longer the primary gives its sessions up, also those that send nothing. Otherwise they would
//     close when the node stops, which is the usual reason for a switchover.
//   - Open transactions and subscriptions travel (pubsub_move.go). Watched keys count as changed, and connections that
//     track keys or monitor are closed.

// SetFollowsPrimary marks a session that has come through a balancer. Call it before the session's first command.
func (s *Session) SetFollowsPrimary() { s.handoff.balanced = true }

// runsAtHome reports whether ns is sharded and the session is a plain client's. Such a session follows the primary of the group that
// has slot 0, on whichever listener it came.
func (s *Session) runsAtHome(ns *tenant.Namespace) bool {
	return ns != nil && ns.Sharded() && !ns.ClusterMode && s.kind.has(servesClient) && !s.Peer.Sentinel
}

// followsPrimary reports whether the session, whose grant is g, must run on the primary.
func (s *Session) followsPrimary(g *tenant.Grant) bool {
	return (s.handoff.balanced || s.handoff.atHome.Load()) && s.mayFollow(g)
}

// followsPrimaryIn is like followsPrimary, for a grant or a record of its namespace that the session may not have yet.
func (s *Session) followsPrimaryIn(ns *tenant.Namespace, g *tenant.Grant) bool {
	return (s.handoff.balanced || s.runsAtHome(ns)) && s.mayFollow(g)
}

// mayFollow reports whether the session can be handed off with grant g. Admins work with single nodes.
func (s *Session) mayFollow(g *tenant.Grant) bool {
	return s.handoff.allowed && g.Valid() && !g.IsAdmin() && !g.IsAnonymous()
}

// mayBeOnWrongNode reports whether the session's commands may have to leave this node, or to wait until it is the primary.
func (s *Session) mayBeOnWrongNode(handle StoreHandle) bool {
	return s.place.foreign || s.followsPrimary(&s.auth.grant) && (!s.followedShard().local || !handle.Primary() || handle.Store().Role() != store.Primary)
}

// followedShard returns the shard whose primary the session follows, if it follows one.
func (s *Session) followedShard() *activeShard {
	if s.place.pinned == 0 {
		return s.ns.shards.home()
	}
	return cmp.Or(s.ns.shards.find(s.place.pinned), s.ns.shards.home())
}

// recordPrimaryEpoch records the epoch of the owner's primary, for a session that follows it. followed is false if the session
// only begins to do so.
func (s *Session) recordPrimaryEpoch(owner *atollpb.Group, isPrimary, followed bool) {
	switch last := s.place.epoch.Load(); {
	case !s.followsPrimary(&s.auth.grant):
		s.place.epoch.Store(0)
	case isPrimary:
		// If another node was the primary in between, its messages were not delivered here.
		s.conn.closing = s.conn.closing || followed && s.Subscribed() && last != owner.GetEpoch() && !position.IsPreviousEpoch(owner, last)
		s.place.epoch.Store(owner.GetEpoch())
	}
}

// holdForPrimary makes a command wait until the store has the role that the view gives this node, and a lease. It returns
// false if the command has waited for too long. It is then refused, unless it only concerns the connection.
func (e *Executor) holdForPrimary(s *Session) bool {
	if s.request.gaveUp == "" && !e.scheduleRetry(s, s.group()) {
		s.request.gaveUp = waitRules[waitPrimary].afterTimeout
	}
	return s.attemptStopped()
}

// WakeOnPrimaryChange wakes the sessions that follow a primary and have not noticed that it has changed in view v. Unless all
// is true, it only looks for them if this node's group has a new epoch. Only one goroutine may call it at a time.
func (e *Executor) WakeOnPrimaryChange(v *tenant.View, all bool) {
	epoch := v.Group(e.groupID()).GetEpoch()
	if !all && epoch == e.followedEpoch {
		return
	}
	demoted := epoch != e.followedEpoch && v.Group(e.groupID()).GetPrimary() != e.nodeID()
	e.followedEpoch = epoch
	for _, st := range e.stats.namespaces.activeStates() {
		e.wakeFollowers(v, st)
		if demoted {
			e.wakeOnFormerPrimary(st)
		}
	}
}

// wakeFollowers is the part of WakeOnPrimaryChange for one namespace.
func (e *Executor) wakeFollowers(v *tenant.View, st *namespaceState) {
	ns, owner := v.Namespace(st.id), v.GroupOf(st.id)
	here := owner.GetPrimary() == e.nodeID()
	behind := func(s *Session) bool {
		if !s.handoff.balanced && !s.runsAtHome(ns) {
			return false
		}
		g := s.info.sharedGrant()
		return s.followsPrimaryIn(ns, &g) && (!here || s.place.epoch.Load() < owner.GetEpoch())
	}
	for _, s := range st.sessionsWhere(behind) {
		if !here && s.Subscribed() && s.pubsub.sentinelEvents.Load() {
			// It must hear of the new primary from this node, so it stays until its next command, as a replica's subscriber.
			s.place.epoch.Store(0)
			continue
		}
		s.handoff.mustRelocate.Store(true)
		if w := s.block.waiter.Load(); w != nil && !here {
			w.Unblock(errMoved)
		}
		s.push.Notify()
	}
}
