package command

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// boundNamespace caches what the commands of a session need of its namespace. It is empty while the session has no
// grant, and applyGrant updates it whenever the view changes.
type boundNamespace struct {
	state        *namespaceState
	data         *store.Namespace // Use Session.namespaceIn, which notices a new store.
	store        *store.Store     // The store that data belongs to.
	durability   store.Durability
	rules        *rules                  // Nil if the namespace has no limits and is writable.
	notify       keyevent.Classes        // The keyspace events to publish; 0 for none.
	wantsEvent   func(event string) bool // Reports whether an event is in notify.
	ignoreSelect bool
	countedIn    uint64 // The namespace that last counted this connection.
}

// configure takes over the namespace's settings.
func (b *boundNamespace) configure(ns *tenant.Namespace) {
	b.rules = b.state.rulesOf(ns)
	if classes := ns.Notify.Told(); classes != b.notify {
		b.notify, b.wantsEvent = classes, classes.Tells
	}
	b.durability, b.ignoreSelect = durabilities[ns.Durability], ns.IgnoreSelect
}

// countConnection counts the connection in the namespace, unless it was counted there last.
func (b *boundNamespace) countConnection() {
	if b.countedIn != b.state.id {
		b.countedIn = b.state.id
		b.state.counters.connections.Add(1)
	}
}

// durabilities are those of namespaces; one that isn't set is async.
var durabilities = map[atollpb.Durability]store.Durability{
	atollpb.Durability_DURABILITY_LOCAL:      store.Local,
	atollpb.Durability_DURABILITY_REPLICATED: store.Replicated,
	atollpb.Durability_DURABILITY_DURABLE:    store.Durable,
}

// namespaceIn returns the runtime of the session's namespace in a generation.
func (s *Session) namespaceIn(st *store.Store) *store.Namespace {
	if s.ns.store != st {
		s.ns.data, s.ns.store = st.Namespace(s.auth.grant.NamespaceID), st
	}
	return s.ns.data
}

// renewGrant renews the session's grant against the view of its next run, and reports whether it still
// stands. It gives a loopback peer the open default namespace.
func (e *Executor) renewGrant(s *Session, v *tenant.View, nowMS int64) bool {
	if s.auth.view == v && !s.auth.grant.Expired(nowMS) {
		return true
	}
	s.auth.view = v
	if !s.auth.grant.Valid() {
		if s.auth.inProgress { // it is about to enter a namespace, perhaps another one, whose connections aren't to be seen here
			s.auth.view = nil
			return true
		}
		if g, ok := v.OpenGrant(); ok && s.Peer.Loopback {
			e.applyGrant(s, v, g)
			s.ns.countConnection()
		}
		return true
	}
	g, ok := v.Renew(s.auth.grant, nowMS)
	if !ok {
		s.auth.view = nil // whoever asks again gets the same answer
		return false
	}
	e.applyGrant(s, v, g)
	return true
}

// applyGrant gives the session a grant of view v.
func (e *Executor) applyGrant(s *Session, v *tenant.View, g tenant.Grant) {
	var tracked *trackingMode
	if s.auth.grant.NamespaceID != g.NamespaceID {
		e.leaveHub(s)
		tracked = s.endTracking()
		s.unwatch()
		s.ns.data, s.ns.store = nil, nil
		s.ns.state = e.namespaceState(g.NamespaceID)
		s.writes.awaited = logPosition{}
	}
	e.joinNamespace(s, s.ns.state, &g, 0) // if authenticate didn't
	s.auth.grant, s.auth.view = g, v
	ns := v.Namespace(g.NamespaceID)
	s.ns.configure(ns)
	e.publishGrant(s, g, ns.Name)
	e.moveTracking(s, tracked)
}

// publishGrant has others see to whom the session belongs. One that monitors is shown what it may see by the old grant up to here, before the
// reply, and by the new one from here on.
func (e *Executor) publishGrant(s *Session, g tenant.Grant, namespace string) {
	monitors := s.push.monitoring.Load()
	if monitors {
		e.sessions.monitors.mu.Lock() // else somebody may be about to show it something
	}
	s.info.mu.Lock()
	entered := s.info.grant.NamespaceID != g.NamespaceID
	s.info.grant, s.info.namespace = g, namespace
	s.info.mu.Unlock()
	if monitors {
		e.sessions.monitors.mu.Unlock()
		if p := s.Pushes(); entered && p != nil {
			p.hold(s.Out)
		}
	}
	if entered && s.auth.onEnter != nil {
		s.auth.onEnter(g.NamespaceID)
	}
}

// isAuthCommand reports whether a connection's command is to authenticate it.
func isAuthCommand(args [][]byte) bool {
	return is(args[0], "auth") || is(args[0], "hello") && slices.ContainsFunc(args[1:], func(a []byte) bool { return is(a, "auth") })
}

// deauthenticate takes the session's grant away. Where authentication is asked for, its time begins again.
func (s *Session) deauthenticate(now time.Time) {
	s.unsubscribeAll()
	s.endTracking()
	s.leaveNamespace()
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	if s.auth.grant.Valid() { // else a peer that never authenticates could stay for ever
		s.info.anonymousSince = now
	}
	s.info.grant, s.info.namespace = tenant.Grant{}, ""
	s.auth.grant, s.auth.view, s.ns.data, s.ns.store, s.ns.state, s.ns.rules = tenant.Grant{}, nil, nil, nil, nil, nil
	s.writes.awaited = logPosition{}
	s.discardMulti()
}
