package command

import (
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/eviction"
	"github.com/atolldb/atoll/datanode/command/internal/admission/pause"
	"github.com/atolldb/atoll/datanode/command/internal/failover/outage"
	"github.com/atolldb/atoll/datanode/command/internal/failover/sentinel"
	"github.com/atolldb/atoll/datanode/command/internal/handler/browse"
	"github.com/atolldb/atoll/datanode/command/internal/handler/changefeed"
	"github.com/atolldb/atoll/datanode/command/internal/handler/config"
	"github.com/atolldb/atoll/datanode/command/internal/handler/rdbexport"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/observe/exectime"
	"github.com/atolldb/atoll/datanode/command/internal/observe/hotkeys"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/replica/readbarrier"
	"github.com/atolldb/atoll/datanode/internal/scripting/scriptsync"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/guess"
)

// Executor runs the commands of every session of a node.
type Executor struct {
	node              Node
	nodeID            func() string
	groupID           func() uint32
	view              func() *tenant.View
	leadingEpoch      func() uint64
	visibleAcks       func(w readbarrier.Writes, request bool) Acks
	barriers          *readbarrier.Set
	followedEpoch     uint64 // The group's epoch at the last call of WakeOnPrimaryChange.
	table             *Table
	sessions          *Registry
	env               *Env
	limits            Limits
	log               *slog.Logger
	beforeRouting     []precheck
	afterRouting      []precheck
	guard             *guess.Guard
	exports           *fairshare.Pool[uint64] // By namespace id.
	exportLinks       rdbexport.Links
	changes           *changefeed.Feed
	stats             nodeStats
	tunables          config.Tunables
	pauses            pause.Pauses
	announcer         *sentinel.Announcer[*pubsub.Hub]
	disconnector      sentinel.Disconnector
	scripts           *script.Engine
	scriptSync        *scriptsync.Syncer
	multiShard        sync.Pool // Of *multiShardBatch.
	budget            *budget.Node
	shares            exectime.Shares
	exemptExecution   exectime.Meter // Of all exempt sessions (limits_exemption.go). It has no limit.
	cursors           cursorTables
	longCursors       browse.Cursors
	eviction          *eviction.Worker
	blocked           atomic.Int64  // The number of sessions that are blocked on keys.
	waitersCheckedAt  atomic.Int64  // The elapsed time at which UnblockIfNotPrimary last found the node serving, or nobody blocked.
	firstRevision     atomic.Uint64 // The revision of the first view that HandleNamespaceMoves has seen.
	routes            nodeRoutes
	openWriteStream   OpenWriteStream
	noteForwarding    func()
	outage            outage.Tracker
	broker            pubsub.Broker
	forwardedSessions forwardedSessions
	delayed           atomic.Int64 // The number of sessions that wait for something other than keys, such as a pause or replicas.
	shutdown          func()
	yield             func()
	requestBudget     func() time.Duration // Returns Limits.LoopBudget, unless exectest.SetRequestBudget replaces it.
	started           time.Time
	version           string
	zone              string
}

// Limits are the executor's size limits, timeouts and other settings.
type Limits = config.Limits

// Config holds the dependencies and settings of an Executor.
type Config struct {
	Node     Node
	GroupID  func() uint32 // Returns the ID of this node's group. If nil, that is the first group.
	Sessions *Registry
	Specs    []family.Spec // All(), except in tests.
	Env      *Env
	Limits   Limits
	Version  string // Atoll's version.
	Zone     string // The node's availability zone. It may be empty.
	Shutdown func() // Starts stopping the process and returns at once. If nil, SHUTDOWN is refused.
	Yield    func() // Yields the processor. Long scripts and eviction call it.
	Log      *slog.Logger
	// OpenRoute may be nil. Commands that need several shards, or another group's, are then refused.
	OpenRoute OpenRoute
	// OpenWriteStream may be nil. A replica then forwards all writes with Node.Forward.
	OpenWriteStream OpenWriteStream
	// NoteForwarding is called before each batch of a write stream, because the replica's next reads wait for the log. It must not
	// block, and may be nil.
	NoteForwarding func()
	// LeadingEpoch returns the epoch in which this node's store is the primary, or 0 if it is a replica. It must not block,
	// and may be nil.
	LeadingEpoch func() uint64
	// View returns the node's newest view, or nil if it has none. It must not block. It may be nil if no namespace is sharded.
	View func() *tenant.View
	// VisibleAcks counts the replicas on which no read can miss a session's writes. If request is set, it sends the others a read
	// barrier. If it is nil, WAIT uses Node.Acks.
	VisibleAcks func(w readbarrier.Writes, request bool) Acks
	// ReadBarriers are the barriers that this node has received as a replica. It may be nil.
	ReadBarriers *readbarrier.Set
	// ScriptSync copies cached scripts between nodes. It may be nil.
	ScriptSync *scriptsync.Syncer
}

// NewExecutor returns an executor for the commands in c.Specs. Limits that are zero get their defaults.
func NewExecutor(c Config) *Executor {
	l := &c.Limits
	config.ApplyDefaults(l)
	e := &Executor{
		node: c.Node, table: NewTable(c.Specs), sessions: c.Sessions, env: c.Env, limits: *l,
		log: c.Log, version: c.Version, zone: c.Zone, shutdown: c.Shutdown, started: c.Env.Clock(), budget: budget.New(l.BudgetBytes),
	}
	e.beforeRouting, e.afterRouting = prechecks()
	e.guard = guess.NewGuard()
	e.changes = changefeed.New()
	e.exports = fairshare.NewPool[uint64](fairshare.Exports)
	e.stats.hotKeys = hotkeys.NewRegistry()
	e.routes.open = c.OpenRoute
	e.openWriteStream = c.OpenWriteStream
	e.noteForwarding = c.NoteForwarding
	if e.noteForwarding == nil {
		e.noteForwarding = func() {}
	}
	e.nodeID = sync.OnceValue(func() string { return c.Node.Facts().NodeID })
	e.groupID = c.GroupID
	if e.groupID == nil {
		e.groupID = func() uint32 { return placement.FirstGroup }
	}
	e.leadingEpoch = c.LeadingEpoch
	if e.leadingEpoch == nil {
		e.leadingEpoch = func() uint64 { return 0 }
	}
	e.view = c.View
	if e.view == nil {
		e.view = func() *tenant.View { return nil }
	}
	e.barriers = c.ReadBarriers
	e.visibleAcks = c.VisibleAcks
	if e.visibleAcks == nil {
		e.visibleAcks = func(w readbarrier.Writes, _ bool) Acks { return c.Node.Acks(w.Index) }
	}
	e.yield = c.Yield
	if e.yield == nil {
		e.yield = runtime.Gosched
	}
	e.requestBudget = func() time.Duration { return e.limits.LoopBudget }
	e.scripts = script.NewEngine(l.ScriptBytes, c.Yield)
	e.eviction = e.newEvictionWorker()
	e.announcer = e.newAnnouncer()
	e.tunables.Init(&e.sessions.tracked.KeysMax)
	e.initPushes()
	e.stats.init(len(e.table.list), &c, &e.tunables, e.started)
	e.stats.namespaces.init(e)
	e.exemptExecution = exectime.Meter{Counters: new(stats.Namespace), Clock: e.elapsed, Processors: e.stats.processors, Shares: &e.shares}
	if c.ScriptSync != nil {
		e.scriptSync = c.ScriptSync
		e.scriptSync.Attach(nodeScripts{&e.stats.namespaces})
	}
	return e
}

// HoldTimeout returns how long a command may wait for a primary or a move.
func (e *Executor) HoldTimeout() time.Duration { return e.limits.HoldTimeout }

// StoreListeners is a callback for store.Options. It lets blocked clients and client-side caching learn of changes that no
// session makes: log entries that a replica applies, and a restore that replaces a namespace's data. The store calls
// done after the last change, while it still holds the locks. Both results are nil if no client tracks keys or is
// blocked.
func (e *Executor) StoreListeners() (of func(shard uint64) store.Listener, done func()) {
	tracking, tracked := e.sessions.tracked.Listeners()
	if e.blocked.Load() == 0 {
		return tracking, tracked
	}
	var swapped []uint64
	of = func(shard uint64) store.Listener {
		return func(key []byte, what store.Change) {
			if tracking != nil {
				tracking(shard)(key, what)
			}
			if what == store.Everything && !slices.Contains(swapped, shard) {
				swapped = append(swapped, shard)
			}
		}
	}
	return of, func() {
		if tracked != nil {
			tracked()
		}
		for _, shard := range swapped {
			e.namespaceState(tenantOf(e.view(), shard)).shardState(placement.ShardID(shard)).blocked.RetryAll()
		}
	}
}
