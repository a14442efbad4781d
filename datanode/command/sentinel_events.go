package command

import (
	"github.com/atolldb/atoll/datanode/command/internal/sentinel"
	"github.com/atolldb/atoll/datanode/command/internal/topology"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/placement"
)

// This file connects sessions and their pub/sub hubs to the events of package sentinel. A subscriber on the Sentinel
// port sees a move as a failover. On a data port, a move closes the subscribers' connections.

// anonymousSubscriptionsMax is how many subscriptions a session without a token may have.
const anonymousSubscriptionsMax = 64

// newAnnouncer returns the publisher of Sentinel events for the executor's sessions.
func newAnnouncer(e *Executor) *sentinel.Announcer[*hub] {
	return sentinel.NewAnnouncer(sentinel.Config[*hub]{
		MasterNames: e.limits.SentinelNames,
		Status:      func() *topology.Status { return topologyStatus(e.node.Facts(), e.disconnector.CutOff()) },
		Namespaces: func(yield func(uint64, sentinel.Audience[*hub]) bool) {
			e.namespaceStates(func(st *namespaceState) bool { return yield(st.id, st.audience()) })
		},
		NewHub: func() *hub {
			h := new(hub)
			h.account.Init(&e.sessions.pushed)
			return h
		},
		Subscribed: func(h *hub) bool { return h.live.Load() > 0 },
		Unused:     func(h *hub) bool { return h.live.Load() == 0 && h.account.Queues() == 0 },
		Publish: func(h *hub, tls bool, channel, text string) {
			m := &Message{Channel: []byte(channel), Payload: []byte(text)}
			receivers, _ := h.send(m, func(s *Session) bool { return s.Peer.TLS == tls })
			e.stats.delivered.Add(uint64(receivers))
		},
	})
}

func (st *namespaceState) audience() sentinel.Audience[*hub] {
	return sentinel.Audience[*hub]{Hub: &st.hub, Names: &st.masterNames}
}

// audience returns the clients with which the session shares its Sentinel events. A local client without a token is in
// the default namespace, but is told this node's group, which may not be that namespace's owner.
func (c *Ctx) audience() sentinel.Audience[*hub] {
	s := c.Session
	if s.ns.state != nil && (!s.auth.grant.IsAnonymous() || c.handle == nil || tenant.GroupID(c.handle.Group()) == placement.FirstGroup) {
		return s.ns.state.audience()
	}
	return c.ex.announcer.Anonymous(s.Peer.Remote)
}

// hub returns the registry of pub/sub subscriptions that the session uses. Each namespace has one. Clients without a
// token share one registry per host.
func (c *Ctx) hub() *hub {
	if subs := c.Session.pubsub.subs; subs != nil {
		return subs.hub
	}
	return c.audience().Hub
}
