package resp

import (
	"maps"
	"time"

	"github.com/atolldb/atoll/internal/base/fairshare"
)

// routedPerClient times MaxClients limits the routed sessions. They have a limit of their own, because one tenant's clients may have
// a routed session each on their own node, and would otherwise take the connections that are left for other tenants.
const routedPerClient = 2

// routedSlots holds the routed sessions that have been admitted. At their limit, the namespace with the most yields its idlest, as it
// does at MaxClients. Server.mu guards it.
type routedSlots struct {
	namespaceOf map[*conn]uint64
	counts      connCounts // As of the last refusal.
}

// add admits a session of the namespace. The caller must close the displaced connection, if there is one.
func (r *routedSlots) add(c *conn, namespace uint64, limit int, now time.Time) (displaced *conn, ok bool) {
	if len(r.namespaceOf) >= limit {
		displaced = r.connToDisplace(namespace, now)
		if displaced == nil {
			return nil, false
		}
		r.remove(displaced)
	}
	if r.namespaceOf == nil {
		r.namespaceOf = make(map[*conn]uint64)
	}
	r.namespaceOf[c] = namespace
	return displaced, true
}

// connToDisplace returns the connection that must yield to a new one of the given namespace, or nil.
func (r *routedSlots) connToDisplace(namespace uint64, now time.Time) *conn {
	if now.Before(r.counts.expires) && r.counts.refuses(namespace) {
		return nil
	}
	r.counts = connCounts{}
	counts := make(map[uint64]int)
	idlest := make(map[uint64]*conn)
	for c, id := range r.namespaceOf {
		if _, spared := c.session.NamespaceID(); spared {
			continue
		}
		counts[id]++
		if other := idlest[id]; other == nil || c.isIdlerThan(other) {
			idlest[id] = c
		}
	}
	largest, _ := fairshare.Largest(maps.Keys(counts), func(id uint64) int { return counts[id] })
	current := connCounts{byNamespace: counts, highest: counts[largest], expires: now.Add(connCountsLifetime)}
	if current.refuses(namespace) {
		r.counts = current
		return nil
	}
	return idlest[largest]
}

// remove frees the slot of c, if it has one.
func (r *routedSlots) remove(c *conn) { delete(r.namespaceOf, c) }

// claimRoutedSlot admits a routed session once its namespace is known, or returns errMaxClients.
func (c *conn) claimRoutedSlot() error {
	s := c.server
	namespace, _ := c.session.NamespaceID()
	limit := routedPerClient * int(s.Executor.ConnLimits().MaxClients.Load())
	s.mu.Lock()
	displaced, ok := s.routedSlots.add(c, namespace, limit, time.Now())
	s.mu.Unlock()
	if !ok {
		c.countRejected()
		return errMaxClients
	}
	if displaced != nil {
		displaced.countRejected()
		displaced.session.Close()
	}
	return nil
}
