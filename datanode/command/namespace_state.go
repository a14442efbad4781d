package command

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/admission/longscript"
	"github.com/atolldb/atoll/datanode/command/internal/admission/ratelimit"
	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/command/internal/failover/sentinel"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/command/internal/observe/exectime"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/command/internal/observe/usagereport"
	"github.com/atolldb/atoll/datanode/internal/limit/semaphore"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/tenant"
)

// namespaceState is the state that all sessions of one namespace share on this node. See namespaceTable for its lifetime.
type namespaceState struct {
	id uint64
	*compiledCode
	activity  namespaceActivity
	counters  stats.Namespace
	execution exectime.Meter

	shards      atomic.Pointer[shardMap] // A cache for shardMapOf.
	root        shardState
	otherShards sync.Map // Maps a placement.ShardID to its *shardState.

	rates         ratelimit.Namespace
	delayed       atomic.Int64 // The number of sessions that wait for anything other than keys.
	proxies       atomic.Int64 // The number of connections that this node hands off, or has handed off, to the owner.
	exemptProxies atomic.Int64 // Such connections with an exempt token, which proxies leaves out.
	forwarded     position.Forwarded
	long          longscript.List
	scriptTurns   script.Turns
	hub           pubsub.Hub
	delivering    sync.RWMutex // Shared by calls of publishAtHome, and locked by a subscriber that leaves this node.
	masterNames   sentinel.Names
	notify        notifyGate
	tracking      tracking.Namespace
	mapVersion    atomic.Uint64 // The last shardMap.version that handleNamespaceMove has seen.

	routeVersion    atomic.Uint64  // The last route.MapVersion that invalidateIfRoutesChanged has seen.
	routedExclusive semaphore.Lazy // Held while a session flushes all shards, or changes their functions.

	apiOwnRequests   atomic.Int64 // The tenant's own requests of the admin API that are in progress.
	apiOtherRequests atomic.Int64 // Such requests of other callers.

	usage usagereport.Namespace

	mu       sync.Mutex
	sessions map[*Session]membership
	admins   int // How many of the sessions are admins.
	exempt   int // How many of the sessions are exempt.
	tokens   usagereport.Tokens

	// drained is a read-only record of the namespace whose earlier writes are known to have ended (cmd_changes.go).
	drained atomic.Pointer[tenant.Namespace]
}

// namespaceMember records the namespace in which a session counts as a connection.
type namespaceMember struct {
	of     *namespaceState // Nil if the session is in no namespace.
	as     membership
	pinned *namespaceState // The state that the session keeps active, even if it doesn't count as a connection.
}

// membership describes the credentials with which a session has entered a namespace.
type membership struct {
	token  string // The token's ID, or empty for none.
	admin  bool
	exempt bool
}

// namespaceState returns the state of a namespace, and makes it active.
func (e *Executor) namespaceState(id uint64) *namespaceState { return e.stats.namespaces.acquire(id) }

// newNamespaceState returns an empty state. code is that of the namespace's previous state, or nil.
func (e *Executor) newNamespaceState(id uint64, code *compiledCode) *namespaceState {
	if code == nil {
		code = e.newCompiledCode(id)
	}
	made := &namespaceState{id: id, compiledCode: code}
	made.execution = exectime.Meter{Counters: &made.counters, Clock: e.elapsed, Processors: e.stats.processors, Shares: &e.shares}
	made.hub.Init(&e.broker)
	made.tracking.Init(&e.sessions.tracked, id, made.hub.Account(), func(bytes int) { e.countPushBytes(made, bytes) })
	e.stats.initUsage(made)
	return made
}

// connectionsMax returns how many connections a namespace may have on this node, or 0 if only max-clients limits them.
// Without a limit of its own, a tenant leaves an eighth of max-clients to the other tenants, if there are any.
// That also bounds exempt connections, which the namespace's own limit doesn't.
func (e *Executor) connectionsMax(v *tenant.View, g *tenant.Grant) uint64 {
	namespace := g.NamespaceID
	if limit := v.Namespace(namespace).ConnectionsMax(); limit != 0 && !g.Exempt {
		return limit
	}
	if tenants := v.NamespaceCount() - 1; tenants < 2 || namespace == v.Cluster().GetDefaultNamespaceId() { // Admins are in the default namespace.
		return 0
	}
	all := uint64(e.ConnLimits().MaxClients.Load())
	return all - all/8
}

// proxyCounter returns the counter for a proxied connection with the grant g.
func (st *namespaceState) proxyCounter(g *tenant.Grant) *atomic.Int64 {
	if g.Exempt {
		return &st.exemptProxies
	}
	return &st.proxies
}

// join adds the session to a namespace's connections, and removes it from its previous namespace. It returns
// false if the namespace already has limit connections; 0 means no limit. Forwarded and internal sessions are not
// counted.
func (st *namespaceState) join(s *Session, g *tenant.Grant, limit uint64) bool {
	as := membership{g.TokenID, g.IsAdmin(), g.Exempt}
	if !s.kind.has(servesClient) || (s.member.of == st && s.member.as == as) {
		return true
	}
	if !st.addSession(s, as, limit) {
		return false
	}
	if s.member.of != st {
		s.leaveNamespace()
	}
	s.member.of, s.member.as = st, as
	st.usage.MarkForReport()
	return true
}

// addSession registers a session with the namespace. It returns false if the namespace already has limit connections. A
// session that is already registered keeps its slot even if it changes its token, so no other session can take the slot
// in between. An exempt session has no such slot.
func (st *namespaceState) addSession(s *Session, as membership, limit uint64) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	was, in := st.sessions[s]
	taken := len(st.sessions)
	if !as.exempt {
		taken -= st.exempt
	}
	keepsSlot := in && (as.exempt || !was.exempt)
	if !keepsSlot && limit != 0 && uint64(taken) >= limit {
		return false
	}
	if in {
		st.removeSession(s, was)
	}
	if st.sessions == nil {
		st.sessions = make(map[*Session]membership)
	}
	st.sessions[s] = as
	if as.admin {
		st.admins++
	}
	if as.exempt {
		st.exempt++
	}
	st.tokens.AddSession(as.token, s.activity.lastActiveMS.Load())
	return true
}

// leaveNamespace removes the session from its namespace's connections.
func (s *Session) leaveNamespace() {
	st := s.member.of
	if st == nil {
		return
	}
	st.mu.Lock()
	st.removeSession(s, s.member.as)
	st.mu.Unlock()
	st.usage.MarkForReport()
	s.member.of, s.member.as = nil, membership{}
}

// removeSession removes a session from the namespace and from its token's connection count. The caller holds st.mu.
func (st *namespaceState) removeSession(s *Session, as membership) {
	delete(st.sessions, s)
	if len(st.sessions) == 0 { // A map doesn't shrink.
		st.sessions = nil
	}
	if as.admin {
		st.admins--
	}
	if as.exempt {
		st.exempt--
	}
	st.tokens.RemoveSession(as.token, s.activity.lastActiveMS.Load())
}

// sessionCount returns the current number of the namespace's sessions that are not exempt.
func (st *namespaceState) sessionCount() int {
	st.mu.Lock()
	defer st.mu.Unlock()
	return len(st.sessions) - st.exempt
}

// tenantSessionCount returns the number of the namespace's sessions that are neither admins nor exempt.
func (st *namespaceState) tenantSessionCount() int {
	st.mu.Lock()
	defer st.mu.Unlock()
	return len(st.sessions) - st.admins - st.exempt
}

// orderedSessions returns the namespace's sessions in the order in which they were opened.
func (st *namespaceState) orderedSessions() []*Session {
	st.mu.Lock()
	list := slices.AppendSeq(make([]*Session, 0, len(st.sessions)), maps.Keys(st.sessions))
	st.mu.Unlock()
	return inOrder(list)
}

// CloseRevokedSessions closes the sessions whose token or namespace is no longer valid in view v. It checks only the given
// namespaces, so the cost of a metadata change is proportional to the sessions that it affects.
func (e *Executor) CloseRevokedSessions(v *tenant.View, namespaces []uint64, now time.Time) {
	revoked := func(s *Session) bool { return !s.CredentialsValid(v, now.UnixMilli()) }
	for i, id := range namespaces {
		st, ok := e.stats.namespaces.find(id)
		if !ok || (i > 0 && namespaces[i-1] == id) {
			continue
		}
		st.usage.MarkForReport()     // The namespace's limits may have changed.
		e.applyExecutionLimit(st, v) // A running export doesn't look at new views.
		for _, s := range st.sessionsWhere(revoked) {
			e.log.Debug("session ended: its token or namespace is gone, or its rules no longer allow it to listen", "session", s.ID)
			s.Close()
		}
	}
}

// CloseSessionsIfViewStale closes all sessions that use a token if the node has not heard from the metadata service for longer than
// ViewStaleMax. Their tokens may have been revoked in the meantime.
func (e *Executor) CloseSessionsIfViewStale() {
	if !e.viewIsStale() {
		return
	}
	ended := 0
	for _, st := range e.stats.namespaces.activeStates() {
		for _, s := range st.sessionsWhere(func(s *Session) bool { return s.info.hasToken() }) {
			s.Close()
			ended++
		}
	}
	if ended > 0 {
		e.log.Warn("sessions ended: this node has not heard from the metadata service for longer than view-stale-max", "sessions", ended, "view_stale_max", e.limits.ViewStaleMax)
	}
}

// viewIsStale reports whether the node's view of the metadata is too old to trust its tokens.
func (e *Executor) viewIsStale() bool {
	return e.limits.ViewStaleMax > 0 && e.node.Facts().ViewAge > e.limits.ViewStaleMax
}

// sessionsWhere returns the namespace's sessions that match. It calls match with st.mu held.
func (st *namespaceState) sessionsWhere(match func(*Session) bool) (list []*Session) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for s := range st.sessions {
		if match(s) {
			list = append(list, s)
		}
	}
	return list
}
