// Package scriptsync copies a namespace's cached scripts to the nodes on which its clients continue.
//
// The cache of the node that serves a session decides what EVALSHA means. The simple way is to leave that cache behind at a move or a
// switchover, and to answer NOSCRIPT. But Redis loses its scripts only together with its connections, so some clients load a script once,
// and again after a disconnect. In a transaction, NOSCRIPT fails one command while the others take effect. Writing scripts to the log
// would turn SCRIPT LOAD and each new EVAL into a write, also on replicas and for read-only tokens. So a node fetches scripts from the
// memory of another node, and merges them into its own cache (package scriptcopy). It has two reasons to do so:
//
//   - Its view shows that it takes over from that node (takeover.go). This serves new connections too, and happens at once, because the
//     other node may be about to stop.
//   - A session arrives, and names a version of a cache that this node hasn't merged yet. This covers the caches of replicas, scripts
//     that were loaded at the last moment, and views that this node has skipped.
//
// What must hold:
//
//   - While a namespace's transfer is pending, no command reads or flushes its cache. Other commands don't wait.
//   - A session learns whether its transfer has failed, and package command then closes its connection.
//   - Fetched scripts are charged and evicted like those that a client sends.
//   - A transfer only waits for transfers of an earlier revision, so two nodes never wait for each other.
package scriptsync

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/scriptcopy"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

// prefetchBackoff is how long Prefetch ignores a cache after a failed transfer.
const prefetchBackoff = time.Minute

// Caches are the script caches of a node.
type Caches interface {
	// Namespaces returns the namespaces whose caches have ever changed.
	Namespaces() []uint64
	// Find returns a namespace's cache, or nil if it has none.
	Find(namespace uint64) *script.Cache
	// Open returns a namespace's cache, which stays the current one until release is called.
	Open(namespace uint64) (cache *script.Cache, release func())
	// TransferFailed is called after a transfer of the namespace's scripts has failed.
	TransferFailed(namespace uint64)
}

// Config configures a Syncer.
type Config struct {
	NodeID       string
	GroupID      func() uint32
	Views        *tenant.Views
	Conn         func(address string) (grpc.ClientConnInterface, error)
	TimeoutScale rpc.TimeoutScale
	Log          *slog.Logger
}

// Syncer fetches and serves the scripts of one node. It is safe for concurrent use.
type Syncer struct {
	cfg    Config
	caches Caches

	seen       atomic.Pointer[tenant.View] // The last view whose transfers were queued. Only a holder of mu changes it.
	unfinished atomic.Int64                // The number of transfers in pending.
	neededAt   atomic.Pointer[time.Time]   // When another node last fetched scripts, or got a reason to.
	stalledAt  atomic.Uint64               // The revision at which a wait for a newer view has last timed out.
	queued     chan struct{}               // Wakes a worker.
	flushed    chan struct{}               // Wakes announceFlushes.

	mu        sync.Mutex
	pending   map[uint64][]*Transfer        // Queued and running transfers, by namespace.
	awaited   map[uint64]bool               // The namespaces in pending for which a command or another node waits.
	connected map[uint64]bool               // The namespaces in pending whose sessions have arrived.
	receipts  map[uint64]map[string]receipt // By namespace and node.
	flushes   map[uint64]int64              // The timestamps that haven't been announced yet, by namespace.
}

// receipt records the transfers of one namespace from one node.
type receipt struct {
	merged   scriptcopy.Version
	failedAt time.Time
}

// New returns a Syncer. Call Attach before any other method.
func New(c Config) *Syncer {
	s := &Syncer{
		cfg:       c,
		queued:    make(chan struct{}, workers),
		flushed:   make(chan struct{}, 1),
		pending:   make(map[uint64][]*Transfer),
		awaited:   make(map[uint64]bool),
		connected: make(map[uint64]bool),
		receipts:  make(map[uint64]map[string]receipt),
		flushes:   make(map[uint64]int64),
	}
	s.seen.Store(c.Views.Current())
	return s
}

// Attach sets the caches that the Syncer reads and fills.
func (s *Syncer) Attach(caches Caches) { s.caches = caches }

// Run follows the view and carries out transfers, until ctx ends.
func (s *Syncer) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for range workers {
		tasks.Go(func() { s.work(ctx) })
	}
	tasks.Go(func() { s.announceFlushes(ctx) })
	for range s.cfg.Views.Updates(ctx) {
		s.followView()
	}
}

// Idle reports, without taking a lock, that Pending is false for all namespaces. s may be nil.
func (s *Syncer) Idle() bool {
	return s == nil || s.seen.Load() == s.cfg.Views.Current() && s.unfinished.Load() == 0
}

// Pending reports whether scripts of a namespace are on their way to this node, as of the current view. If so, they are fetched before
// those of other namespaces.
func (s *Syncer) Pending(namespace uint64) bool {
	s.followView()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.pending[namespace]) > 0 {
		s.awaited[namespace] = true
		return true
	}
	return len(s.pending[allNamespaces]) > 0
}

// Offer returns the version of a namespace's cache for a session that leaves this node, or nil if there is nothing to fetch.
func (s *Syncer) Offer(namespace uint64) *atollpb.ScriptsVersion {
	cache := s.caches.Find(namespace)
	if cache == nil {
		return nil
	}
	state := cache.State()
	if state.Created == 0 {
		return nil
	}
	s.markNeeded()
	return &atollpb.ScriptsVersion{Node: s.cfg.NodeID, NamespaceId: namespace, Created: state.Created, Changed: state.Changed, UsedBySha: state.UsedBySHA}
}

// Require returns the transfer that brings an offered version to this node, or nil if none is needed. offer may be nil.
func (s *Syncer) Require(offer *atollpb.ScriptsVersion) *Transfer {
	if offer.GetNamespaceId() == allNamespaces || offer.GetNode() == s.cfg.NodeID {
		return nil
	}
	wanted := order{namespace: offer.NamespaceId, node: offer.Node, version: scriptcopy.Version{Created: offer.Created, Changed: offer.Changed}}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.receipts[wanted.namespace][wanted.node].merged.Includes(wanted.version) {
		return nil
	}
	s.connected[wanted.namespace] = true
	return s.enqueue(wanted)
}

// Prefetch is like Require for a new connection. It doesn't repeat a transfer that has just failed, which would make each new
// connection delay the namespace's scripts.
func (s *Syncer) Prefetch(offer *atollpb.ScriptsVersion) {
	if offer != nil && time.Since(s.receiptOf(offer.NamespaceId, offer.Node).failedAt) >= prefetchBackoff {
		s.Require(offer)
	}
}

func (s *Syncer) receiptOf(namespace uint64, node string) receipt {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.receipts[namespace][node]
}

// signal wakes a goroutine that waits for the channel, without blocking.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}
