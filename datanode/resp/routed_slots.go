package resp

import (
	"maps"

	"github.com/atolldb/atoll/internal/fairshare"
)

// routedPerClient times MaxClients limits the routed sessions. They have a limit of their own, because one tenant's clients may have
// a routed session each on their own node, and would otherwise take the connections that are left for other tenants.
const routedPerClient = 2

// routedSlots holds the routed sessions that have been admitted. At their limit, the namespace with the most yields its idlest, as it
// does at MaxClients. Server.mu guards it.
type routedSlots struct {
	byNamespace map[uint64]map[*conn]struct{}
	namespaceOf map[*conn]uint64
}

// add admits a session of the namespace. The caller must close the displaced connection, if there is one.
func (r *routedSlots) add(c *conn, namespace uint64, limit int) (displaced *conn, ok bool) {
	if len(r.namespaceOf) >= limit {
		displaced = r.connToDisplace(namespace)
		if displaced == nil {
			return nil, false
		}
		r.remove(displaced)
	}
	if r.namespaceOf == nil {
		r.byNamespace = make(map[uint64]map[*conn]struct{})
		r.namespaceOf = make(map[*conn]uint64)
	}
	if r.byNamespace[namespace] == nil {
		r.byNamespace[namespace] = make(map[*conn]struct{})
	}
	r.byNamespace[namespace][c] = struct{}{}
	r.namespaceOf[c] = namespace
	return displaced, true
}

// connToDisplace returns the connection that must yield to a new one of the given namespace, or nil.
func (r *routedSlots) connToDisplace(namespace uint64) (idlest *conn) {
	wanted := len(r.byNamespace[namespace]) + 1
	largest, _ := fairshare.LargestAbove(wanted, maps.Values(r.byNamespace), func(conns map[*conn]struct{}) int { return len(conns) })
	for c := range largest {
		if idlest == nil || c.isIdlerThan(idlest) {
			idlest = c
		}
	}
	return idlest
}

// remove frees the slot of c, if it has one.
func (r *routedSlots) remove(c *conn) {
	namespace, held := r.namespaceOf[c]
	if !held {
		return
	}
	delete(r.namespaceOf, c)
	delete(r.byNamespace[namespace], c)
	if len(r.byNamespace[namespace]) == 0 {
		delete(r.byNamespace, namespace)
	}
}

// claimRoutedSlot admits a routed session once its namespace is known, or returns errMaxClients.
func (c *conn) claimRoutedSlot() error {
	s := c.server
	namespace, _ := c.session.NamespaceID()
	limit := routedPerClient * int(s.Executor.ConnLimits().MaxClients.Load())
	s.mu.Lock()
	displaced, ok := s.routedSlots.add(c, namespace, limit)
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
