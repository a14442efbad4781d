package command

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/command/internal/handler/config"
	"github.com/atolldb/atoll/datanode/command/internal/observe/flushaudit"
	"github.com/atolldb/atoll/datanode/command/internal/observe/hotkeys"
	"github.com/atolldb/atoll/datanode/command/internal/observe/latency"
	"github.com/atolldb/atoll/datanode/command/internal/observe/slowlog"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/command/internal/observe/usagereport"
)

// The slow logs may take 1/slowLogShare as much as the memory budget, so that they fit into a small node.
const slowLogShare = 24

// init prepares the statistics of a node whose command table has that many commands.
func (n *nodeStats) init(commands int, c *Config, tunables *config.Tunables, started time.Time) {
	n.env, n.started, n.tunables, n.flushes = c.Env, started, tunables, flushaudit.New(c.Log)
	n.slow.BytesMax = c.Limits.BudgetBytes / slowLogShare
	n.processors = min(runtime.GOMAXPROCS(0), runtime.NumCPU()) // Package resp adds a spare one to GOMAXPROCS later.
	namespaces := func(yield func(*stats.Namespace) bool) {
		n.namespaces.states(func(st *namespaceState) bool { return yield(&st.counters) })
	}
	sessions := c.Sessions
	n.counters = stats.NewNode(commands, namespaces, func() (accepted, rejected, evicted uint64) {
		return sessions.TotalOpened(), sessions.rejected.Load(), sessions.evicted.Load()
	})
}

// CountExpired counts keys and hash fields of a shard that were deleted because they had expired.
func (e *Executor) CountExpired(shard uint64, keys, fields int) {
	st := e.namespaceState(tenantOf(e.view(), shard))
	st.counters.Add(stats.ExpiredKeys, uint64(keys))
	st.counters.Add(stats.ExpiredFields, uint64(fields))
	st.usage.MarkForReport()
}

// CountDiskUse counts bytes that the store has read from the disk, and has logged, for a shard.
func (e *Executor) CountDiskUse(shard, read, logged uint64) {
	st := e.namespaceState(tenantOf(e.view(), shard))
	st.counters.Add(stats.DiskReadBytes, read)
	st.counters.Add(stats.LoggedBytes, logged)
	st.usage.MarkForReport()
}

// visibleStats returns the statistics that the session may see: the node's for an admin, and otherwise its namespace's.
func (c *Ctx) visibleStats() stats.View {
	if c.Session.auth.grant.IsAdmin() {
		return c.ex.stats.counters
	}
	return &c.Session.ns.state.counters
}

// nodeStats records what the node's sessions do, for INFO, the slow log, the metrics and the reports to the metadata
// leader.
type nodeStats struct {
	env        *Env
	started    time.Time
	tunables   *config.Tunables
	processors int // That the process may use.

	namespaces namespaceTable
	counters   *stats.Node
	active     usagereport.Queue
	slow       slowlog.Logs
	denials    permission.Log
	latency    latency.Monitor
	hotKeys    *hotkeys.Registry
	flushes    *flushaudit.Recorder

	authFailures atomic.Uint64

	handoffs handoffStats

	scripts      atomic.Int64  // The memory of all namespaces' compiled scripts, in bytes.
	scriptsEnded atomic.Uint64 // Scripts that were aborted, for example by SCRIPT KILL or a limit.
	longScripts  atomic.Int64  // The number of long scripts that are running now.
}
