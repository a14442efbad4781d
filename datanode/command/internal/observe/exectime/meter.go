// Package exectime measures the time that a namespace's commands and its other work take to execute on a node, and limits it.
//
// The simple way is to add up the durations of batches when they end, and to delay commands while that sum is ahead of the
// limit. That isn't enough for commands that take long:
//
//   - A command of ten seconds would count as nothing for nine reports, and as ten processors in the tenth.
//   - Sixteen commands that share two processors take eight times as long each, and would count as sixteen processors.
//   - The cost of a command is only known afterwards. Whenever the debt is paid, every connection would start a command.
//
// So a batch that may take long is bracketed by Begin and End. Its time counts while it runs, and no more batches count at
// once than there are processors. Under a limit, such a batch also needs a turn, of which there is one for each processor
// that the limit allows. A batch of short commands needs no turn, and is added when it has ended. Without a limit, that
// takes no lock.
//
// The limit is a token bucket that may go into debt. The debt is kept as execution time and not as a time to wait, so a
// higher limit pays it off sooner. Delayed commands and exports wait in one queue. Short commands pass it while there
// is no debt, and after a new view the commands queue again in any order.
//
// Namespaces that compete for the processors also take turns without a limit, as Shares explains. Background jobs take turns without
// waiting, as background.go explains.
package exectime

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/internal/base/histogram"
)

// Meter measures and limits the execution time of one namespace. Its exported fields must be set before its first use. It is
// safe for concurrent use.
type Meter struct {
	Counters   *stats.Namespace     // Receives the time, as stats.ExecutionNanos.
	Clock      func() time.Duration // Monotonic.
	Processors int
	Shares     *Shares // The same for all namespaces of a node. It may be nil.

	latencies atomic.Pointer[[histogram.Buckets]atomic.Uint32] // Since the last TakeLatencies; nil if there are none.

	mu        sync.Mutex
	at        time.Duration // The time up to which the counter and the debt are current.
	running   int           // The batches between Begin and End.
	share     share
	stepDueAt [work.Jobs]time.Duration // When each paced job may do its next step.
	stepTime  [work.Jobs]time.Duration // The time charged for each job since its last paced step began.
	limiter
}

// advance counts the time of the running batches up to now, and pays off the debt. The caller holds m.mu.
func (m *Meter) advance(now time.Duration) {
	if now <= m.at {
		return
	}
	passed := now - m.at
	m.at = now
	batches := m.running + m.waiting
	if batches > 0 {
		m.share.demand.recent.Add(int64(passed) * int64(batches))
	}
	if batches > 1 {
		m.share.overlapUntil.Store(int64(now + overlapMemory))
	}
	m.use(passed*time.Duration(min(m.running, m.Processors)), passed)
}

// use counts execution time that was used while the time passed went by. The caller holds m.mu.
func (m *Meter) use(used, passed time.Duration) {
	if used > 0 {
		m.Counters.Add(stats.ExecutionNanos, uint64(used))
	}
	m.addDebt(used - m.allowance(passed))
}

// Begin starts to count a batch that may take long. now is the time of the Clock. The caller must call End.
func (m *Meter) Begin(now time.Duration) {
	m.mu.Lock()
	m.advance(now)
	m.running++
	m.mu.Unlock()
	m.Shares.track(m)
	m.Shares.divideIfDue(now, m.Processors)
}

// End ends what Begin has started.
func (m *Meter) End(now time.Duration) {
	m.Shares.divideIfDue(now, m.Processors)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	m.running--
}

// Add counts a short batch, or work outside a batch, that has ended at now.
func (m *Meter) Add(took, now time.Duration) {
	m.Shares.addShort(m, max(took, 0), now)
	if m.limit.Load() == 0 {
		m.Counters.Add(stats.ExecutionNanos, uint64(max(took, 0)))
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	m.use(max(took, 0), 0)
}

// Update adds the time of the batches that are still running to the counter. It reports whether the limit is delaying commands.
func (m *Meter) Update() (delaying bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(m.Clock())
	return m.waiting > 0 && m.limit.Load() != 0
}

// Observe records the latency of n commands, each of which took that long to execute.
func (m *Meter) Observe(each time.Duration, n int) {
	buckets := m.latencies.Load()
	if buckets == nil {
		buckets = new([histogram.Buckets]atomic.Uint32)
		if !m.latencies.CompareAndSwap(nil, buckets) {
			m.Observe(each, n)
			return
		}
	}
	buckets[histogram.BucketOf(each)].Add(uint32(n))
}

// TakeLatencies returns the latencies since its last call, and frees their memory. It may miss a concurrent Observe.
func (m *Meter) TakeLatencies() histogram.Counts {
	buckets := m.latencies.Swap(nil)
	if buckets == nil {
		return nil
	}
	counts := histogram.Counts{}
	for i := range buckets {
		if n := buckets[i].Load(); n > 0 {
			counts[uint32(i)] = uint64(n)
		}
	}
	return counts
}

// IsRested reports whether the namespace has saved up its whole allowance, as with a new Meter.
func (m *Meter) IsRested() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(m.Clock())
	return m.debt <= -m.allowance(burst)
}
