package command

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/command/internal/observe/exectime"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// boundNamespace caches the state and settings of a session's namespace. It is empty while the session is
// unauthenticated. applyGrant updates it whenever the view changes.
type boundNamespace struct {
	state        *namespaceState
	shards       *shardMap
	shard        *activeShard // The current shard (shard_choice.go), to which data and restrictions belong.
	sharded      bool
	data         *store.Namespace // Use Session.namespaceIn, which notices a new store.
	store        *store.Store     // The store that data belongs to.
	durability   store.Durability
	restrictions *restrictions           // Nil if the namespace has no limits and is writable, or if the session is exempt.
	execution    *exectime.Meter         // The namespace's meter, or that of the node's exempt sessions.
	notify       keyevent.Classes        // The keyspace events to publish; 0 for none.
	wantsEvent   func(event string) bool // Reports whether an event is in notify.
	ignoreSelect bool
	clusterMode  bool   // The session sees a Redis Cluster (cluster_redirect.go).
	format       uint64 // The cluster's format version.
	countedIn    uint64 // The namespace that last counted this connection.
}

// configure copies the namespace's settings.
func (b *boundNamespace) configure(ns *tenant.Namespace) {
	if classes := ns.Notify.ZeroIfDisabled(); classes != b.notify {
		b.notify, b.wantsEvent = classes, classes.Includes
	}
	b.durability, b.ignoreSelect, b.sharded = durabilities[ns.Durability], ns.IgnoreSelect, ns.Sharded()
}

// homePlacement returns the placement of the shard that has slot 0, which may be nil.
func (b *boundNamespace) homePlacement() *atollpb.Placement {
	if b.shards == nil {
		return nil
	}
	return b.shards.home().Placement
}

// countConnection increments the namespace's connection counter, unless this connection was last counted in the same
// namespace.
func (s *Session) countConnection() {
	if b := &s.ns; b.countedIn != b.state.id && !s.isExempt() {
		b.countedIn = b.state.id
		b.state.counters.Add(stats.Connections, 1)
	}
}

// durabilities maps a namespace's durability setting to the store's level. Other values map to the zero value,
// store.Async.
var durabilities = map[atollpb.Durability]store.Durability{
	atollpb.Durability_DURABILITY_LOCAL:      store.Local,
	atollpb.Durability_DURABILITY_REPLICATED: store.Replicated,
	atollpb.Durability_DURABILITY_DURABLE:    store.Durable,
}

// namespaceIn returns the session's current shard in st. The result is cached until the node's store is replaced.
func (s *Session) namespaceIn(st *store.Store) *store.Namespace {
	if s.ns.store != st {
		s.ns.data, s.ns.store = st.Shard(s.ns.shard.ID), st
	}
	return s.ns.data
}

// shardIn is like namespaceIn, for a shard that may not be the current one yet. Nil stands for the current shard.
func (s *Session) shardIn(st *store.Store, shard *activeShard) *store.Namespace {
	if shard == nil || shard == s.ns.shard {
		return s.namespaceIn(st)
	}
	return st.Shard(shard.ID)
}

// renewGrant checks the session's token against view v before a batch, and returns false if the token is no longer
// valid. It also admits an unauthenticated loopback client to the default namespace, if that namespace needs no token.
func (e *Executor) renewGrant(s *Session, v *tenant.View, nowMS int64) bool {
	if s.auth.view == v && !s.auth.grant.Expired(nowMS) {
		return true
	}
	s.auth.view = v
	if !s.auth.grant.Valid() {
		if s.auth.inProgress { // The next command authenticates, so don't count the session in the default namespace first.
			s.auth.view = nil
			return true
		}
		if g, ok := v.AnonymousGrant(); ok && s.Peer.Loopback {
			e.applyGrant(s, v, g)
			s.countConnection()
		}
		return true
	}
	g, ok := v.RenewGrant(s.auth.grant, nowMS)
	if !ok {
		s.auth.view = nil // Make the next call check again, and fail again.
		return false
	}
	e.applyGrant(s, v, g)
	return true
}

// revoked reports whether the session is ending because renewGrant has found its token invalid.
func (s *Session) revoked() bool { return s.conn.closing && s.auth.view == nil }

// applyGrant gives the session the namespace and role in g, which comes from view v. If the namespace changes, the
// session leaves its old namespace first.
func (e *Executor) applyGrant(s *Session, v *tenant.View, g tenant.Grant) {
	var tracked *tracking.Mode
	entered := s.auth.grant.NamespaceID != g.NamespaceID
	if entered && s.auth.grant.Valid() {
		s.place.pinned = 0
	}
	if entered {
		s.endNamespaceSubscriptions()
		tracked = s.tracking.Reset()
		s.unwatch()
		s.route.reset()
		s.scripts.reset()
		s.ns.state = s.member.pin(&e.stats.namespaces, g.NamespaceID)
		s.writes.clearReadBarrier()
	} else if g.TokenID != s.auth.grant.TokenID {
		s.endRemoteSessions()
	}
	if entered || g.TokenID != s.auth.grant.TokenID {
		s.writeStream.close() // It keeps the token that has opened it.
	}
	if g.Rules != s.auth.grant.Rules {
		s.route.rulesRevision = v.Revision()
	}
	s.ns.state.join(s, &g, 0) // This does nothing if authenticate has already joined.
	if g.Rules != nil && g.Rules != s.auth.grant.Rules {
		e.warnOfInvalidRules(v.Token(g.TokenID))
	}
	s.auth.grant, s.auth.view = g, v
	s.ns.execution = &s.ns.state.execution
	if g.Exempt {
		s.ns.execution = &e.exemptExecution
	}
	ns := v.Namespace(g.NamespaceID)
	s.ns.configure(ns)
	s.ns.format, s.ns.clusterMode = v.FormatVersion(), s.usesClusterMode(ns)
	e.applyPlacement(s, v, ns, entered)
	s.bindRestrictions()
	e.sessions.shareGrant(s, g, ns.Name)
	if tracked != nil { // Tracking goes on, but the client's cache holds keys of the old namespace.
		s.setTracking(tracked)
		s.tracking.InvalidateAll()
	}
}

// endRemoteSessions ends the forwarded and routed sessions of a client that changes its token, because they keep the token that has
// opened them. The keys that they watch or track count as changed. The client's next commands open new sessions.
func (s *Session) endRemoteSessions() {
	s.primary.closeSession()
	if s.primary.watches > 0 {
		s.place.watchLost = true
	}
	s.route.router.EndSessions()
	s.route.broadcast = nil
}

// shareGrant makes the session's new namespace and role visible to other goroutines. If the session is in MONITOR
// mode, the lines that it was allowed to see so far are sent before the current command's reply. All later lines are
// filtered by the new permissions.
func (r *Registry) shareGrant(s *Session, g tenant.Grant, namespace string) {
	s.info.mu.Lock()
	entered := s.info.grant.NamespaceID != g.NamespaceID
	s.info.grant, s.info.namespace, s.info.shards, s.info.revision = g, namespace, s.ns.shards, s.place.admission.Revision
	s.info.mu.Unlock()
	if s.monitoring.Load() {
		r.monitors.SetGrant(&s.push, g)
		if entered {
			s.push.DrainAndPause(s.Out)
		}
	}
	if entered && s.auth.onEnter != nil {
		s.auth.onEnter(g.NamespaceID)
	}
}

// isAuthCommand reports whether args is AUTH, or HELLO with the AUTH option.
func (t *Table) isAuthCommand(args [][]byte) bool {
	kind := t.kindOf(args)
	if kind == family.KindHello {
		return slices.ContainsFunc(args[1:], func(a []byte) bool { return is(a, "auth") })
	}
	return kind == family.KindAuth
}

// deauthenticate logs the session out, and removes all state that belongs to its namespace. The time limit for
// authenticating starts again at now.
func (s *Session) deauthenticate(now time.Time) {
	s.pubsub.Reset()
	s.tracking.Reset()
	s.route.reset()
	s.writeStream.close()
	s.leaveNamespace()
	s.member.unpin()
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	if s.auth.grant.Valid() { // Without this check, a client that never authenticates could stay connected forever.
		s.info.anonymousSince = now
	}
	s.info.grant, s.info.namespace = tenant.Grant{}, ""
	s.auth.grant, s.auth.view, s.ns.data, s.ns.store, s.ns.state, s.ns.restrictions = tenant.Grant{}, nil, nil, nil, nil, nil
	s.ns.execution = nil
	s.writes.clearReadBarrier()
	s.ns.shards, s.ns.shard, s.ns.sharded = nil, nil, false
	s.ns.clusterMode, s.replicaReads, s.place.foreign = false, false, false
	s.place.pinned = 0
	s.discardMulti()
}
