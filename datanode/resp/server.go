package resp

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/internal/peer/proxyproto"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// Limits are the server's limits. A zero field takes its default. MaxClients, MemoryBytes and IdleTimeout are only
// initial values: the Executor holds the current ones, which CONFIG SET can change.
type Limits struct {
	Reader ReaderLimits
	// Threads is the number of event loops. The default is half of the processors, and at least one. The other
	// processors are left for compaction, the log, garbage collection and the kernel's network stack.
	Threads int
	// ParkDelay is the number of pipelines beyond the first that a new connection sends before it moves to an event loop. It
	// applies to one new connection for each that has closed after so few pipelines.
	ParkDelay   int
	MaxClients  int // Maximum number of connections. The default is 10,000.
	ClientsMost int // Descriptors for clients, and so the upper bound for MaxClients in CONFIG SET. The default is no bound.
	// OutputBytes limits the unsent replies of one connection, and the size of a single reply. At the limit, the
	// connection's commands wait. The default is 1 GiB.
	OutputBytes int
	// MemoryBytes limits the buffers of all connections together, not counting the first 4 KiB of each. Unauthenticated
	// connections may use an eighth of it. The default is 1 GiB.
	MemoryBytes int
	IdleTimeout time.Duration // Closes connections that neither send nor read for this long. The default is never.
	// AuthTimeout is how long a connection may take to authenticate after it was opened or RESET. The default is 60 s.
	AuthTimeout time.Duration
	// WriteTimeout closes a connection with unsent replies in two cases: the client's host has acknowledged nothing for
	// this long, or the client has read nothing for this long while it is at its output limit and has sent more
	// commands. A client that is merely slow is never closed. The default is 1 min.
	WriteTimeout time.Duration
	// DrainTimeout is how long Run waits for running commands at shutdown. The default is 5 s.
	DrainTimeout time.Duration
}

const (
	// sweepEvery is the interval at which all connections are checked against their timeouts, and so bounds how late a
	// timeout fires. Revocations in a new view are applied at once.
	sweepEvery = time.Second
	// writeChunk is the size of one blocking write. WriteTimeout is measured from the start of each chunk.
	writeChunk = 256 << 10
	// keepOutput is the size of the largest output buffer that is kept between pipelines.
	keepOutput = 64 << 10
)

// Listener is a TCP port or a Unix socket that clients connect to.
type Listener struct {
	net.Listener
	Certificates *tlsfiles.Certificates // Nil if the listener doesn't use TLS.
	Sentinel     bool                   // Serves only Sentinel commands, and requires no token.
	Balanced     bool                   // The connections come through a load balancer, so tenants' sessions follow the primary.
	Handoffs     bool                   // The connections come from other nodes, which hand off their clients' sessions.
}

// Config configures a Server.
type Config struct {
	Listeners []Listener
	Executor  *command.Executor
	Sessions  *command.Registry
	Views     *tenant.Views
	Limits    Limits
	Log       *slog.Logger
	Machine   machine.Machine // The machine that the listeners belong to.
	// OpenHere treats clients on the same host as loopback clients, on listeners without TLS.
	OpenHere bool
	// TrustedProxies are the peers that may send a PROXY header. Their connections are never local. It may be nil.
	TrustedProxies *proxyproto.Trust
	// Handoffs passes sessions to the group that owns their namespace. If it is nil, their commands are refused.
	Handoffs *handoff.Service
}

// Server accepts client connections and has the Executor run their commands.
type Server struct {
	Config
	sockets      machine.Sockets
	memory       memoryAccount
	mu           sync.Mutex
	conns        map[*conn]struct{}
	routed       int // The number of conns with routed sessions or write streams.
	writeStreams int // The number of conns with write streams.
	routedSlots  routedSlots
	shortLived   shortLivedPredictor // Guarded by mu.
	draining     atomic.Bool
	// anonymous lists the connections that may still have to authenticate, oldest first. At MaxClients, the oldest is
	// closed to make room.
	anonymous    list.List
	provisional  list.List               // Of *conn, oldest first (max_clients.go).
	connCounts   connCounts              // Guarded by mu.
	headerWaits  list.List               // The sockets of trusted proxies whose PROXY header hasn't been read yet, oldest first.
	wg           sync.WaitGroup          // Counts the open connections.
	loops        atomic.Pointer[[]*loop] // The event loops. Nil until the first connection moves to a loop.
	raised       atomic.Bool             // GOMAXPROCS was raised for the loops.
	startLoops   sync.Once
	proxyLoops   proxyLoops
	started      time.Time
	yieldThread  func()          // schedYield, throttled because the kernel may give the CPU to another program for milliseconds.
	readAhead    atomic.Int64    // The memory of all connections' readAhead, in bytes.
	parked       atomic.Uint32   // Counts moves of connections to event loops, to pick loops round-robin.
	barriers     sync.Map        // Maps a namespace id to its *subscribeBarrier.
	scanBuffers  sync.Pool       // Shared by the barriers.
	barrierWaits atomic.Uint64   // Number of waits for pending SUBSCRIBEs that have started.
	commands     context.Context // The context of all commands. It ends up to DrainTimeout after the context of Run.

	evictionLog, crossProtocolLog, pushOverflowLog, stuckLog, handoffLog, badHeaderLog, refusedHeaderLog logLimiter
	displacedLog                                                                                         logLimiter
}

// WithDefaults returns l with the defaults in place of zero fields.
func (l Limits) WithDefaults() Limits {
	l.Reader.setDefaults()
	orDefault(&l.AuthTimeout, time.Minute)
	orDefault(&l.WriteTimeout, time.Minute)
	orDefault(&l.DrainTimeout, 5*time.Second)
	orDefault(&l.Threads, max(1, runtime.GOMAXPROCS(0)/2))
	orDefault(&l.MaxClients, 10_000)
	orDefault(&l.OutputBytes, 1<<30)
	orDefault(&l.MemoryBytes, 1<<30)
	return l
}

func orDefault[T comparable](v *T, d T) { *v = cmp.Or(*v, d) }

// NewServer returns a server. Call Run to start it.
func NewServer(c Config) *Server {
	l := c.Limits.WithDefaults()
	c.Limits = l
	c.Executor.ConnLimits().SetInitial(l.MaxClients, l.MemoryBytes, l.IdleTimeout, l.ClientsMost)
	s := &Server{Config: c, sockets: c.Machine.Sockets(), started: time.Now(), yieldThread: func() {}, conns: make(map[*conn]struct{})}
	if c.Machine.IsReal() {
		s.yieldThread = work.ThrottleYields(schedYield, 0.5)
	}
	return s
}

// Run serves until ctx ends. It then stops accepting, gives each connection up to DrainTimeout to finish and answer its
// current pipeline, and closes all connections.
func (s *Server) Run(ctx context.Context) error {
	var stop context.CancelFunc
	s.commands, stop = context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var own sync.WaitGroup
	own.Go(func() { s.runPeriodicChecks(ctx) })
	if s.Machine.IsReal() {
		own.Go(func() { s.trackCPULimit(ctx) })
	}
	if s.Handoffs != nil {
		s.Handoffs.ServeOwn(func(in handoff.Inbound) { s.acceptStream(ctx, in) })
		own.Go(func() { s.Handoffs.Run(ctx) })
	}
	if s.TrustedProxies != nil {
		s.TrustedProxies.Resolve(ctx, s.Log)
		own.Go(func() { s.TrustedProxies.Run(ctx, s.Log) })
	}
	errs := make([]error, len(s.Listeners))
	var watched *tlsfiles.Certificates
	for i, l := range s.Listeners {
		own.Go(func() {
			defer cancel()
			errs[i] = s.accept(ctx, l)
		})
		own.Go(func() {
			<-ctx.Done()
			_ = l.Close() // This unblocks Accept.
		})
		if l.Certificates != nil && l.Certificates != watched { // The listeners share their certificates.
			watched = l.Certificates
			own.Go(func() { l.Certificates.Watch(ctx, s.Log) })
		}
	}
	own.Wait()
	s.drain(stop)
	if s.Handoffs != nil {
		s.Handoffs.Close()
	}
	s.sweepBarriers(true)
	s.proxyLoops.close()
	if loops := s.loops.Load(); loops != nil {
		closeLoops(*loops)
	}
	return errors.Join(errs...)
}

// drain closes all connections: idle ones at once, and busy ones after their current pipeline or at DrainTimeout.
func (s *Server) drain(stop context.CancelFunc) {
	if view := s.Views.Current(); view != nil { // The sweep may not have seen a switchover that has preceded the shutdown.
		s.Executor.WakeOnPrimaryChange(view, true)
	}
	s.draining.Store(true)
	for _, c := range s.listConns() {
		c.wake()
		c.session.InterruptWaits()
	}
	s.Executor.InterruptForwardedSessions()
	done := make(chan struct{})
	go func() {
		s.wg.Wait()
		close(done)
	}()
	t := time.NewTimer(s.Limits.DrainTimeout)
	defer t.Stop()
	select {
	case <-done:
		return
	case <-t.C:
		s.Log.Warn("connections are cut off: they did not finish in time", "after", s.Limits.DrainTimeout)
	}
	stop()
	for _, c := range s.listConns() {
		c.requestClose()
	}
	<-done
}

// CloseClients closes all current connections, without waiting for their commands.
func (s *Server) CloseClients() {
	for _, c := range s.listConns() {
		c.session.Close()
	}
}

func (s *Server) listConns() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.AppendSeq(make([]*conn, 0, len(s.conns)), maps.Keys(s.conns))
}

// runPeriodicChecks runs the periodic checks until ctx ends. Every sweepEvery it checks all connections for timeouts and expired
// tokens. On each new view it closes the sessions whose token or namespace was removed, looking only at the namespaces
// that changed.
func (s *Server) runPeriodicChecks(ctx context.Context) {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	var seen *tenant.View
	for all := true; ; {
		changed := s.Views.Changed()
		view, touched, ok := s.Views.ChangedNamespaces(seen)
		if !ok && seen != nil && view != nil { // A check of all namespaces visits only the active ones, but an idle one may be moving here.
			for ns := range view.DifferingNamespaces(seen) {
				touched = append(touched, ns.ID)
			}
		}
		if view != nil {
			s.Executor.HandleNamespaceMoves(view, touched, all || !ok)
			s.Executor.WakeOnPrimaryChange(view, all)
		}
		if seen = view; all || !ok {
			s.checkAllConns(view, time.Now())
			s.Executor.CloseSessionsIfViewStale()
		}
		if ok { // Also after a check of all connections, because it applies the namespaces' new limits too.
			s.Executor.CloseRevokedSessions(view, touched, time.Now())
		}
		s.Executor.HandleTopologyChanges(view)
		s.Executor.UnblockIfNotPrimary()
		s.Executor.InvalidateAfterFullSync()
		select {
		case <-changed:
			all = false
		case <-tick.C:
			all = true
		case <-ctx.Done():
			return
		}
	}
}

func (s *Server) checkAllConns(view *tenant.View, now time.Time) {
	list := s.listConns()
	s.shrinkIdle(list, now)
	s.sweepBarriers(false)
	s.enforceMemoryLimit()
	for _, c := range list {
		c.parkIfQuiet()
		c.closeIfProvisionalExpired(now)
		if reason := c.stuckReason(now); reason != "" {
			s.Sessions.CountStuck()
			if suppressed, ok := s.stuckLog.allow(now); ok {
				unsent, _ := s.unsentBytes(c)
				s.Log.Warn("connection cut: "+reason, "session", c.session.ID, "remote_addr", c.session.Peer.Remote, "waiting_bytes", unsent,
					"after", s.Limits.WriteTimeout, "suppressed", suppressed)
			}
			c.session.Close()
			continue
		}
		if reason := c.timeoutReason(view, now); reason != "" {
			s.Log.Debug("connection closed", "session", c.session.ID, "reason", reason)
			c.session.Close()
		}
	}
}

// logEvery is the minimum interval between log lines of a kind that clients can provoke. Without this limit, clients
// could fill the disk.
const logEvery = time.Minute

// logLimiter allows one log line per logEvery, and counts the lines that it suppresses.
type logLimiter struct {
	mu         sync.Mutex
	next       time.Time
	suppressed int
}

// allow reports whether a line may be logged at now, and how many were suppressed since the last one.
func (r *logLimiter) allow(now time.Time) (suppressed int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Before(r.next) {
		r.suppressed++
		return 0, false
	}
	suppressed = r.suppressed
	r.next, r.suppressed = now.Add(logEvery), 0
	return suppressed, true
}
