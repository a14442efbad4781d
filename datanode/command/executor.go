package command

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/guess"
)

// Executor runs the commands of every session of a node.
type Executor struct {
	node              Node
	table             *Table
	sessions          *Registry
	env               *Env
	limits            Limits
	log               *slog.Logger
	prechecks         []precheck
	guard             *guess.Guard
	flushes           flushes
	exports           exports
	stats             stats
	tunables          tunables
	slow              slowLogs
	latency           latencies
	pauses            pauses
	sentinel          sentinelState
	scripts           *script.Engine
	budget            *budget.Node
	cursors           cursorTables
	blocked           atomic.Int64 // sessions that wait for keys
	outage            writeOutage
	publishQueues     [2]publishQueue // of replicated writes, and of durable ones
	forwardedSessions forwardedSessions
	delayed           atomic.Int64 // that wait for the end of a pause, or for replicas
	// followed is the generation whose keys clients track.
	trackedStoreMu sync.Mutex
	trackedStore   atomic.Pointer[store.Store]
	shutdown       func()
	started        time.Time
	version        string
}

// Limits bound what one run holds.
type Limits struct {
	RunCommands int // commands of one run; default 128
	RunBytes    int // argument bytes, reply bytes, and bytes of rows, of one run; default 1 MiB
	// ForwardWrites passes writes on a replica to the primary; else they are refused.
	ForwardWrites bool
	// ForwardTimeout is how long the primary may show no sign of life before a forwarded command is given up; default 5 s.
	ForwardTimeout time.Duration
	// ApplyTimeout bounds how long a read waits for the session's forwarded write; default 5 s.
	ApplyTimeout time.Duration
	// HoldTimeout bounds how long a write waits for a primary that takes it; default 10 s.
	HoldTimeout time.Duration
	// TimeoutScale multiplies the defaults of ForwardTimeout and HoldTimeout, FAILOVER's default timeout, and the time
	// that a forwarded command waits for this node's promotion.
	TimeoutScale rpc.TimeoutScale
	// NamespaceTimeout bounds a change of the namespaces; default 10 s.
	NamespaceTimeout time.Duration
	// SecretBytesMin is the least that a token has which NAMESPACE ADD or SET names; default 1.
	SecretBytesMin int
	// ViewStaleMax is how old what was last heard of the metadata may be where a session is let in, or goes on, by a token; 0 is for ever.
	ViewStaleMax time.Duration
	// ScriptTime is after which a script is ended, and what it has written is dropped; default 1 min.
	ScriptTime time.Duration
	// BudgetBytes is the node's memory budget, which the namespaces' commands and scripts share; default budget.DefaultBytes.
	BudgetBytes int
	// ScriptBytes is four times what the Lua values of one script may take; default 256 MiB. All scripts together are bounded by BudgetBytes.
	ScriptBytes int
	// SentinelNames are the names of the primary that SENTINEL MASTERS lists; default mymaster.
	SentinelNames []string
	// SentinelToken refuses SENTINEL, and the port for it, to who has no token.
	SentinelToken bool
	// BulkBytes is the edge's own limit, which CONFIG GET tells.
	BulkBytes int
	// Threads is how many the edge has, which CONFIG GET tells as io-threads.
	Threads int
}

// Config is what an Executor is made of.
type Config struct {
	Node     Node
	Sessions *Registry
	Specs    []family.Spec // All(), but for tests
	Env      *Env
	Limits   Limits
	Version  string // Atoll's
	Shutdown func() // begins to stop the process, and doesn't wait for that; nil refuses SHUTDOWN
	Yield    func() // lets others have the processor; long scripts call it
	Log      *slog.Logger
}

// NewExecutor builds the table of c.Specs and an executor over it.
func NewExecutor(c Config) *Executor {
	l := &c.Limits
	setDefault(&l.RunCommands, 128)
	setDefault(&l.RunBytes, 1<<20)
	setDefault(&l.ForwardTimeout, l.TimeoutScale.Of(5*time.Second))
	setDefault(&l.ApplyTimeout, 5*time.Second)
	setDefault(&l.HoldTimeout, l.TimeoutScale.Of(10*time.Second))
	setDefault(&l.NamespaceTimeout, 10*time.Second)
	setDefault(&l.SecretBytesMin, 1)
	setDefault(&l.ScriptTime, time.Minute)
	setDefault(&l.BudgetBytes, budget.DefaultBytes)
	setDefault(&l.ScriptBytes, 256<<20)
	if len(l.SentinelNames) == 0 {
		l.SentinelNames = []string{"mymaster"}
	}
	e := &Executor{
		node: c.Node, table: NewTable(c.Specs), sessions: c.Sessions, env: c.Env, limits: *l,
		log: c.Log, version: c.Version, shutdown: c.Shutdown, started: c.Env.Clock(), budget: budget.New(l.BudgetBytes),
	}
	e.prechecks, e.guard, e.flushes = prechecks(), guess.NewGuard(), newFlushes()
	e.scripts = script.NewEngine(l.ScriptBytes, c.Yield)
	for i := range e.publishQueues {
		e.publishQueues[i].ready = make(chan struct{}, 1)
	}
	e.tunables.begin()
	e.tunables.tracked = &e.sessions.tracked.keysMax
	e.sessions.tracked.keysMax.Store(trackedKeysMaxDefault)
	e.sessions.tracked.memory = &e.tunables.edge.MemoryBytes
	e.stats.commands = make([]commandStats, len(e.table.list))
	return e
}

func setDefault[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}

// stats are the counters of INFO.
type stats struct {
	commands   []commandStats // by command.order
	namespaces sync.Map       // uint64 to *namespaceState
	owners     commandStatsOwners
	base       atomic.Pointer[counts] // what the node had counted at an admin's CONFIG RESETSTAT
	flow       rateMeter
	deletedMu  sync.Mutex
	deleted    counts // of namespaces that are not in namespaces any more
	marksMu    sync.Mutex
	marks      []*namespaceState // what Usage has to look at

	authFailures atomic.Uint64

	scripts      atomic.Int64  // bytes that all namespaces' take
	scriptsEnded atomic.Uint64 // from outside
	longScripts  atomic.Int64  // that run now

	published, delivered  atomic.Uint64 // messages: of this node's clients, and to them, each time
	patternBudgetExceeded atomic.Uint64 // messages that were not held against all patterns
	droppedMessages       atomic.Uint64 // messages of writes that were never kept, or for which too many waited
	slowClients           atomic.Uint64 // sessions that didn't read what they were sent
}
