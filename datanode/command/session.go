package command

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/internal/handler/rdbexport"
	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/internal/limit/attempt"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Session is the server's state of one client connection. Only the goroutine that executes the session's commands may
// access its fields, including the fields of nested structs. The exceptions are info and the atomic fields.
type Session struct {
	ID   int64
	DB   int // The selected database, 0 to 15.
	Out  *Reply
	Peer Peer
	// Suspension is used by the network layer.
	Suspension Suspension

	// The connection and its identity.
	kind     sessionKind
	registry *Registry // Only a client's session has one.
	conn     connState
	output   outputState
	auth     authState
	ns       boundNamespace
	member   namespaceMember
	info     clientInfoState
	activity activity

	// The state of individual features.
	multi             transaction
	block             blockState
	script            scriptState
	room              roomState
	turn              sessionTurn
	push              push.Client
	pubsub            pubsubState
	tracking          tracking.Client
	replconf          rdbexport.Options
	replicaReads      bool        // In cluster mode, the client has sent READONLY.
	monitoring        atomic.Bool // The client has sent MONITOR.
	clusterSubscriber atomic.Bool // The client has subscribed in cluster mode (cluster_pubsub.go).
	askedSentinel     atomic.Bool // The client has asked the Sentinel interface for the primary.
	noTouch           atomic.Bool // CLIENT NO-TOUCH is on: no command but TOUCH counts as an access for eviction.

	// Replication.
	writes      sessionWrites
	unconfirmed *unconfirmedBatch   // Nil unless the last batch's replies wait for the next epoch.
	primary     primarySessionState // On a replica, the client's session on the primary.
	writeStream clientStream        // On a replica, the stream for the client's other writes.
	forwarded   forwardedState      // On the primary, for the client of a replica.
	streamed    *streamedState      // On the primary, if the session serves a write stream. Otherwise nil.

	// Groups.
	place       placeState
	handoff     handoffState
	scripts     sessionScripts
	route       routeState
	routeTarget routeTargetState

	// Execution.
	outcome      outcome
	request      requestState
	sequence     attempt.Sequence
	fixedCommand *command           // If set, an internal session executes this command whatever args[0] names.
	sharedFlush  *store.SharedFlush // If set, the session's flushes are part of this flush of several shards.
	prepaid      bool               // The session's commands have already been charged to the namespace's rates.
	apiRefusal   *apiProblem        // Why admitAPI has ended the session.
	batcher      batcherState
	scratch      lazyScratch
	lastFound    *command // The result of the last lookup by name. Pipelines and transactions often repeat a command.
	keyPositions []int    // Working memory of prechecks.
}

// authState is a session's authentication.
type authState struct {
	grant      tenant.Grant
	view       *tenant.View                               // The view in which the session's token was last checked.
	inProgress bool                                       // The session is unauthenticated, and its next command authenticates it.
	signedIn   bool                                       // The session serves the admin API for a person, so grant.TokenID is a name and no token.
	penalty    time.Duration                              // The delay before the reply to a failed authentication.
	failed     atomic.Bool                                // The last attempt to authenticate was refused.
	onToken    func(namespace uint64, atLimit bool) error // Set by OnAuthenticate.
	onEnter    func(namespace uint64)                     // Called when the session enters a namespace.
}

// activity is what CLIENT LIST shows of a session's recent work. Any goroutine may read it.
type activity struct {
	created      time.Time
	lastActiveMS atomic.Int64 // When the client or the executor was last active, in Unix milliseconds.
	lastCommand  atomic.Pointer[command]
	commands     atomic.Uint64
	watchedKeys  atomic.Int32
	queued       atomic.Int32 // The commands since MULTI, including MULTI.
	unsentBytes  atomic.Int64 // Reply bytes that the client has not read yet.
}

// age returns the session's age in seconds. As in Redis, both times are rounded down to whole seconds first.
func (a *activity) age(nowMS int64) int64 {
	if a.created.IsZero() { // The session has no connection.
		return 0
	}
	return max(0, nowMS/1000-a.created.Unix())
}

// idle returns the whole seconds since the session was last active.
func (a *activity) idle(nowMS int64) int64 { return max(0, nowMS-a.lastActiveMS.Load()) / 1000 }

// Peer describes the two ends of a connection.
type Peer struct {
	Remote, Local string
	// Loopback is true for a Unix socket, or if both ends and the listener are on the loopback interface.
	Loopback bool
	Socket   bool // The connection uses a Unix socket.
	TLS      bool // The client uses TLS, so it is told the addresses of TLS ports.
	// Sentinel is true if the connection came in on the Sentinel port.
	Sentinel bool
	// SameHost is true if the client is on this machine, whatever address the listener is bound to. A process
	// supervisor's health check is an example.
	SameHost bool
	// Provisional is true if the client has arrived at a full node. It counts as a connection only at CountAccepted.
	// It is also true for a write stream, which never counts.
	Provisional bool
}

// NewPeer describes a connection that listener has accepted. For a Unix socket both addresses are the socket's path
// with port 0, as Redis shows them.
func NewPeer(conn net.Conn, listener net.Addr) Peer {
	if u, ok := listener.(*net.UnixAddr); ok {
		path := u.Name + ":0"
		return Peer{Remote: path, Local: path, Loopback: true, Socket: true, SameHost: true}
	}
	p := Peer{Remote: conn.RemoteAddr().String(), Local: conn.LocalAddr().String()}
	both := loopback(conn.RemoteAddr()) && loopback(conn.LocalAddr())
	p.SameHost = both || sameIP(conn.RemoteAddr(), conn.LocalAddr())
	p.Loopback = both && loopback(listener)
	return p
}

func sameIP(a, b net.Addr) bool {
	x, ok := a.(*net.TCPAddr)
	y, also := b.(*net.TCPAddr)
	return ok && also && x.IP.Equal(y.IP)
}

func loopback(a net.Addr) bool {
	t, ok := a.(*net.TCPAddr)
	return ok && t.IP.IsLoopback()
}

// clientInfoState holds the session's properties that other goroutines read, for example for CLIENT LIST.
type clientInfoState struct {
	mu sync.Mutex
	clientAttributes
	grant          tenant.Grant
	namespace      string // The namespace's name.
	shards         *shardMap
	revision       uint64    // Of the view that shards comes from.
	anonymousSince time.Time // Since when the session has been unauthenticated.
	db, proto      int
}

// clientAttributes are what a client has declared about itself.
type clientAttributes struct {
	name            string
	libName, libVer string
	noEvict         bool
	redirect        bool // The client has sent CLIENT CAPA redirect.
}

// Name returns the name set by CLIENT SETNAME.
func (s *Session) Name() string {
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	return s.info.name
}

// Grant returns the session's rights as of its last batch.
func (s *Session) Grant() *tenant.Grant { return &s.auth.grant }

// Authenticated reports whether the session belongs to a namespace.
func (s *Session) Authenticated() bool { return s.auth.grant.Valid() }

// LastActive returns when the client last sent or received data, or the last pipeline ended.
func (s *Session) LastActive() time.Time { return time.UnixMilli(s.activity.lastActiveMS.Load()) }

// Touch records that the client has sent or received data. Any goroutine may call it.
func (s *Session) Touch(now time.Time) { s.activity.lastActiveMS.Store(now.UnixMilli()) }

// CredentialsValid reports whether the session's credentials are still valid in view v at time nowMS. The result is false if the
// token has expired, if the token or its namespace was deleted, or if the token's rules no longer allow a subscription, the
// MONITOR mode or the export of the session. It is true for an unauthenticated session. Any goroutine may call CredentialsValid.
func (s *Session) CredentialsValid(v *tenant.View, nowMS int64) bool {
	g := s.info.sharedGrant()
	if !g.Valid() || s.routeTarget.servesAPI() {
		return true
	}
	if s.streamed != nil { // Its next batch checks the token. Closing it now would leave the outcome of a write unknown.
		return true
	}
	g, ok := v.RenewGrant(g, nowMS)
	return ok && s.mayGoOnListening(g.Rules)
}

// group returns the record of the group that stores the session's current shard, or nil if the session has no view.
func (s *Session) group() *atollpb.Group {
	if s.auth.view == nil {
		return nil
	}
	if s.ns.sharded {
		return s.auth.view.Group(s.ns.shard.Owner())
	}
	return s.auth.view.GroupOf(s.auth.grant.NamespaceID)
}

// hasToken reports whether the session has authenticated with a token. Any goroutine may call it.
func (i *clientInfoState) hasToken() bool {
	g := i.sharedGrant()
	return g.Valid() && g.TokenID != ""
}

// MemoryBytes returns the memory of the session's buffers in bytes, including replies, subscriptions and the working memory of
// batches. Only the goroutine that executes the session's commands may call MemoryBytes, but it may do so in the middle of a
// batch.
func (s *Session) MemoryBytes() int {
	return s.pubsub.Bytes() + s.tracking.Mode().Bytes() + s.primary.bytes + s.Out.BufferBytes() + s.multi.memoryBytes() +
		s.route.router.Bytes() + s.block.waiter.Load().Bytes() + s.scratch.memoryBytes() + cap(s.keyPositions)*int(unsafe.Sizeof(0))
}

// FreeBuffers frees the session's reply and scratch buffers. It may only be called between pipelines.
func (s *Session) FreeBuffers() {
	s.Out.Reset(0)
	s.scratch.free()
	s.keyPositions = nil
}

// NamespaceID returns the ID of the session's namespace, or 0 if it has none. spared is true if the connection is exempt from
// eviction under memory pressure, because an admin has set CLIENT NO-EVICT. Any goroutine may call it.
func (s *Session) NamespaceID() (namespace uint64, spared bool) {
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	g := &s.info.grant
	return g.NamespaceID, s.info.noEvict && g.IsAdmin()
}

// AnonymousSince returns since when the session has been unauthenticated. ok is false if it is authenticated. Any
// goroutine may call it.
func (s *Session) AnonymousSince() (since time.Time, ok bool) {
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	return s.info.anonymousSince, !s.info.grant.Valid()
}

// SetUnsentBytes records, for CLIENT LIST, how many reply bytes the client has not yet read. Any goroutine may call it.
func (s *Session) SetUnsentBytes(bytes int) { s.activity.unsentBytes.Store(int64(bytes)) }
