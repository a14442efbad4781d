package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/failover/sentinel"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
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
