package resp

import (
	"maps"
	"time"

	"github.com/atolldb/atoll/internal/base/fairshare"
)

// Connections at MaxClients.
//
// Refusing every new connection would let a few tenants lock out all others. But a connection's tenant is unknown until it has
// authenticated, and closing another one before that would let anyone close tenants' connections. So a full node with several
// tenants accepts a few provisional connections beyond its limit. Their first command must authenticate. An unauthenticated
// connection is then closed, or else one of a namespace that has more. Otherwise the provisional connection gets errMaxClients.

const (
	// A node has at most 1/provisionalShare of MaxClients as provisional connections, within these bounds. They use the file
	// descriptors that connlimit.Budget leaves over.
	provisionalShare = 16
	provisionalMin   = 16
	provisionalMax   = 256
	// provisionalTimeout is how long a provisional connection may take to authenticate.
	provisionalTimeout = time.Second
	// connCountsLifetime is how long the counts behind one refusal are used for further refusals.
	connCountsLifetime = 100 * time.Millisecond
)

// connCounts caches the namespaces' numbers of connections, so that clients which retry don't each cause a scan under Server.mu.
type connCounts struct {
	byNamespace map[uint64]int
	highest     int
	expires     time.Time
}

// refuses reports whether no namespace has enough connections to yield one to the given namespace.
func (n *connCounts) refuses(namespace uint64) bool { return n.highest <= n.byNamespace[namespace]+1 }

// isFull reports whether the server has MaxClients connections. s.mu must be held.
func (s *Server) isFull() bool {
	return int64(len(s.conns)-s.routed-s.provisional.Len()) >= s.Executor.ConnLimits().MaxClients.Load()
}

// mayDisplaceTenants reports whether one namespace, which may be the default one, could have to yield to another.
func (s *Server) mayDisplaceTenants() bool {
	v := s.Views.Current()
	return v != nil && v.NamespaceCount() > 1
}

// addProvisional makes a new connection provisional. If there are too many, it returns the oldest one, which the caller must close.
// s.mu must be held.
func (s *Server) addProvisional(c *conn) (displaced *conn) {
	c.provisional.Store(true)
	c.provisionalEntry = s.provisional.PushBack(c)
	c.session.OnAuthenticate(func(namespace uint64, atLimit bool) error {
		if atLimit && c.provisional.Load() {
			c.countRejected()
			return errMaxClients
		}
		return c.claimSlot(namespace)
	})
	most := int(s.Executor.ConnLimits().MaxClients.Load()) / provisionalShare
	if s.provisional.Len() <= min(max(most, provisionalMin), provisionalMax) {
		return nil
	}
	displaced = s.provisional.Remove(s.provisional.Front()).(*conn)
	delete(s.conns, displaced)
	return displaced
}

// claimSlot turns a provisional connection into a regular one of the namespace, or returns errMaxClients.
func (c *conn) claimSlot(namespace uint64) error {
	if !c.provisional.Load() {
		return nil
	}
	s := c.server
	displaced, ok := s.takeSlot(c, namespace)
	if !ok {
		c.countRejected()
		return errMaxClients
	}
	s.Sessions.CountAccepted()
	if displaced == nil {
		return nil
	}
	if suppressed, ok := s.displacedLog.allow(time.Now()); ok {
		largest, _ := displaced.session.NamespaceID()
		s.Log.Warn("connection cut: the node has max-clients connections, and it is unauthenticated or its namespace has the most",
			"namespace_id", largest, "remote_addr", displaced.session.Peer.Remote, "suppressed", suppressed)
	}
	displaced.countRejected()
	displaced.session.Close()
	return nil
}

// takeSlot is the part of claimSlot that runs under the lock. The caller must close the displaced connection, if there is one.
func (s *Server) takeSlot(c *conn, namespace uint64) (displaced *conn, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, open := s.conns[c]; !open {
		return nil, false
	}
	if s.isFull() {
		displaced = s.connToDisplace(namespace, time.Now())
		if displaced == nil {
			return nil, false
		}
		delete(s.conns, displaced)
	}
	s.provisional.Remove(c.provisionalEntry)
	c.provisional.Store(false)
	return displaced, true
}

// connToDisplace returns the connection that must yield to a new one of the given namespace, or nil. s.mu must be held.
func (s *Server) connToDisplace(namespace uint64, now time.Time) *conn {
	if now.Before(s.connCounts.expires) && s.connCounts.refuses(namespace) {
		return nil
	}
	s.connCounts = connCounts{}
	counts := make(map[uint64]int)
	idlest := make(map[uint64]*conn)
	for c := range s.conns {
		id, spared := c.session.NamespaceID()
		if spared || c.routed || c.provisional.Load() {
			continue
		}
		if id == 0 && c.isIdleAndAnonymous() {
			return c
		}
		counts[id]++
		if other := idlest[id]; other == nil || c.isIdlerThan(other) {
			idlest[id] = c
		}
	}
	largest, _ := fairshare.Largest(maps.Keys(counts), func(id uint64) int { return counts[id] })
	current := connCounts{byNamespace: counts, highest: counts[largest], expires: now.Add(connCountsLifetime)}
	if current.refuses(namespace) {
		s.connCounts = current
		return nil
	}
	return idlest[largest]
}

// isIdleAndAnonymous also finds connections that have logged out, which Server.anonymous lacks. A busy one may be authenticating.
func (c *conn) isIdleAndAnonymous() bool {
	if c.trusted || c.inUse() {
		return false
	}
	_, anonymous := c.session.AnonymousSince()
	return anonymous
}

func (c *conn) isIdlerThan(other *conn) bool {
	if inUse := c.inUse(); inUse != other.inUse() {
		return !inUse
	}
	return c.session.LastActive().Before(other.session.LastActive())
}

// inUse reports whether the client waits for a reply or for messages.
func (c *conn) inUse() bool { return c.busy.Load() || c.session.Waiting() || c.session.Subscribed() }

// countRejected counts a connection that is refused or displaced, once.
func (c *conn) countRejected() { c.rejected.Do(c.server.Sessions.CountRejected) }

// refuseProvisional ends a provisional connection whose first command doesn't authenticate.
func (c *conn) refuseProvisional() {
	c.countRejected()
	c.session.Out.Error(string(errMaxClients))
	if _, err := c.writeOrQueueReplies(); err == nil {
		c.hangUp()
	}
}

// closeIfProvisionalExpired closes a provisional connection that has sent no command in time.
func (c *conn) closeIfProvisionalExpired(now time.Time) {
	if !c.provisional.Load() || c.busy.Load() {
		return
	}
	if since, _ := c.session.AnonymousSince(); now.Sub(since) > provisionalTimeout {
		c.countRejected()
		c.trySendError(string(errMaxClients))
		c.session.Close()
	}
}
