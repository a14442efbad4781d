package usagereport

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/observe/exectime"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/command/internal/shard/shardrefusal"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Queue holds the namespaces with activity since the last report. The zero value is ready for use.
type Queue struct {
	Clock shardrefusal.Clock // The Reporter advances it.

	mu     sync.Mutex
	marked []*Namespace
}

// take empties the queue, and returns its namespaces.
func (q *Queue) take() []*Namespace {
	q.mu.Lock()
	defer q.mu.Unlock()
	marked := q.marked
	q.marked = nil
	return marked
}

// Namespace is what the reports need to know of one namespace. The fields up to Shard must be set before its first use,
// and not change afterwards.
type Namespace struct {
	ID        uint64
	Counters  *stats.Namespace
	Execution *exectime.Meter
	Queue     *Queue // The node's queue.
	// Connections returns the number of the namespace's sessions.
	Connections func() int
	// WithTokens brings the times of the tokens' last use up to date, and calls read while no session joins or leaves.
	WithTokens func(read func(*Tokens))
	// Forget is called when the namespace was deleted and has no sessions left. It may be called again.
	Forget func()
	// Shard returns the activity of one of the shards.
	Shard func(placement.ShardID) *Shard

	Unshardable shardrefusal.Tally // While the namespace has one shard: the requests that several would refuse.
	Refused     shardrefusal.Tally // The requests that were refused because it has several.

	marked     atomic.Bool // The namespace is already scheduled for the next report.
	largeValue atomic.Bool // A value has exceeded the soft limit since the Reporter last checked.
	heavyNanos atomic.Uint64
	reported   lastReport // Only the Reporter accesses this field.
}

// MarkForReport schedules the namespace to be checked for the next report. It takes no lock if that is already scheduled. Any
// goroutine may call it.
func (n *Namespace) MarkForReport() {
	if n.marked.Load() || n.marked.Swap(true) {
		return
	}
	n.Queue.mu.Lock()
	defer n.Queue.mu.Unlock()
	n.Queue.marked = append(n.Queue.marked, n)
}

// HeavyNanos returns the namespace's recent execution time per second if that is at least 1% of a processor, and otherwise 0. Any
// goroutine may call it.
func (n *Namespace) HeavyNanos() uint64 { return n.heavyNanos.Load() }

// NoteLargeValue records that a value has exceeded the soft limit on its size. Any goroutine may call it.
func (n *Namespace) NoteLargeValue() { n.largeValue.Store(true) }

// lastReport remembers what was last reported and logged for a namespace.
type lastReport struct {
	use               *atollpb.NamespaceUse // Nil if nothing was reported.
	commands, in, out uint64
	limited           limitedCounts
	logged            map[string]time.Time // The time of the last warning, by the limit's name.
	activity          activityCounts       // The counters when the namespace was last put into a report.
	at                int64                // When that was, in Unix milliseconds.
	latencies         latencies            // Those that were measured since then.
	measured          work                 // The counters when they were last added to the window.
	window            window
	working           bool // The namespace has done or awaited work between its last two measurements.
	overSoft          bool // It exceeded a soft limit when it was last checked.
	packed            bool // A Packed has replaced the Namespace, so late marks are ignored.
}
