package command

import (
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/failover/sentinel"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// This file connects sessions and their pub/sub hubs to the events of package sentinel. A subscriber on the Sentinel
// port sees a move as a failover. On a data port, a move closes the subscribers' connections.

// newAnnouncer returns the publisher of Sentinel events for the executor's sessions.
func (e *Executor) newAnnouncer() *sentinel.Announcer[*pubsub.Hub] {
	return sentinel.NewAnnouncer(sentinel.Config[*pubsub.Hub]{
		MasterNames: e.limits.SentinelNames,
		Status:      func() *topology.Status { return topologyStatus(e.node.Facts(), e.disconnector.IsLeaseLost()) },
		Namespaces: func(yield func(uint64, sentinel.Audience[*pubsub.Hub]) bool) {
			for _, st := range e.stats.namespaces.activeStates() {
				if !yield(st.id, st.sentinelAudience()) {
					return
				}
			}
		},
		NewHub: func() *pubsub.Hub {
			h := new(pubsub.Hub)
			h.Init(&e.broker)
			return h
		},
		Subscribed: func(h *pubsub.Hub) bool { return h.SubscriptionCount() > 0 },
		Unused:     (*pubsub.Hub).Unused,
		Publish: func(h *pubsub.Hub, tls bool, channel, text string) {
			h.DeliverFilteredByTLS(&Message{Channel: []byte(channel), Payload: []byte(text)}, tls)
		},
	})
}

func (st *namespaceState) sentinelAudience() sentinel.Audience[*pubsub.Hub] {
	return sentinel.Audience[*pubsub.Hub]{Hub: &st.hub, Names: &st.masterNames}
}

// sentinelAudience returns the clients with which the session shares its Sentinel events. A local client without a token is in
// the default namespace, but is told this node's group, which may not be that namespace's owner.
func (c *Ctx) sentinelAudience() sentinel.Audience[*pubsub.Hub] {
	s := c.Session
	if s.ns.state != nil && (!s.auth.grant.IsAnonymous() || c.handle == nil || tenant.GroupID(c.handle.Group()) == placement.FirstGroup) {
		return s.ns.state.sentinelAudience()
	}
	return c.ex.announcer.AnonymousAudience(s.Peer.Remote)
}

// pubSubHub returns the registry of pub/sub subscriptions that the session uses. Each namespace has one. Clients without a
// token share one registry per host.
func (c *Ctx) pubSubHub() *pubsub.Hub {
	if h := c.Session.pubsub.Hub(); h != nil {
		return h
	}
	return c.sentinelAudience().Hub
}

// The functions below choose the sessions that are closed so that their clients find the new primary. sentinel.Disconnector
// explains when and why.

// lacksLease reports whether the store is the primary but has no valid lease, and so may not answer clients.
func lacksLease(st *store.Store) bool {
	return st.Role() == store.Primary && !st.IsDurable(0, store.Async)
}

// HandleTopologyChanges publishes Sentinel events for changes of the primary and the replicas, and closes the
// connections of clients that should move to another node. A single goroutine must call it, for each new view and about
// once a second.
func (e *Executor) HandleTopologyChanges(v *tenant.View) {
	if v == nil {
		return
	}
	e.announcer.Announce(v)
	now := e.env.Clock()
	e.disconnector.CloseDue(now)
	cutOff, demoted := e.disconnector.DetectRoleLoss(now, currentRole(e.node))
	if !cutOff && (!demoted || e.limits.ForwardWrites) {
		return
	}
	for _, session := range e.sessions.All() {
		// A demoted node can still answer Sentinel queries, so Sentinel clients stay connected. Sessions that follow
		// the primary are handed off. The grant is read first, because that orders the check after the session's setup.
		if g := session.info.sharedGrant(); cutOff || g.Valid() && !session.Peer.Sentinel && !session.followsPrimary(&g) {
			e.disconnector.CloseSoon(session, now)
		}
	}
	if cutOff {
		e.log.Warn("this primary has no lease: closing client connections so that the clients look for another primary")
	} else {
		e.log.Info("this node is no longer the primary and refuses writes, so it closes its clients' connections")
	}
}

// currentRole returns the node's role and the state of its lease.
func currentRole(node Node) sentinel.Role {
	handle, err := node.Acquire(0)
	if err != nil {
		return sentinel.Role{Loading: true}
	}
	defer handle.Release()
	r := sentinel.Role{Primary: handle.Primary(), Leaseless: handle.Primary() && lacksLease(handle.Store())}
	if r.Leaseless && !reportsExpiredLease(node) {
		r.Grace = time.Duration(handle.Group().GetRecord().GetFailoverAfterMs()) * time.Millisecond
	}
	return r
}

// reportsExpiredLease reports whether the node has told its replicas that its lease as the primary has expired.
func reportsExpiredLease(node Node) bool {
	status := topologyStatus(node.Facts(), false)
	return status.LeaseExpired(status.NodeID)
}
