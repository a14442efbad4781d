package faults

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// The bounds, in simulated time. README.md says where they come from.
const (
	writeBound    = 25 * time.Second // Between two successful writes of a tenant, or changes of the metadata.
	requestBound  = 35 * time.Second // For any answer from a node whose process and disk work.
	honestyBound  = 15 * time.Second // Without a successful write, until status names a problem.
	operatorBound = 90 * time.Second // From the operator's first look at status until writes succeed.
	contactBound  = 10 * time.Second // From the repair of a link until a region that was replaced has stopped.
	recoveryBound = 60 * time.Second // From the last repair until the cluster is healthy.
)

const (
	monitorEvery = time.Second
	// calmWithin is the wait above which a client counts as affected by the fault.
	calmWithin = 4 * time.Second
)

// monitor checks progress and honesty while an episode runs.
type monitor struct {
	bed      *testbed
	began    time.Time
	faulty   atomic.Int32 // The number of injections in progress, without the harmless ones.
	calm     atomic.Bool  // No client has waited for longer than calmWithin.
	draining atomic.Bool  // The clients send no new requests.

	// multipleFaults is set if the episode has several faults or victims. Writes then need not succeed until all faults have ended.
	multipleFaults bool
	idleAdminLoad  atomic.Bool
	// awaitsOperator is set while writes may fail after the last repair, because only an operator can choose among the disks.
	awaitsOperator atomic.Bool
}

// longestStall returns the source of writes that has gone without a success for the longest time, counted from since at the earliest.
func (m *monitor) longestStall(since time.Time) (workload.Progress, time.Duration) {
	sources := m.bed.load.Progress()
	if !m.idleAdminLoad.Load() {
		sources = append(sources, m.bed.operator.Progress())
	}
	worst := slices.MinFunc(sources, func(a, b workload.Progress) int { return a.LastSuccess.Compare(b.LastSuccess) })
	if m.draining.Load() {
		return worst, 0
	}
	return worst, min(time.Since(worst.LastSuccess), time.Since(since))
}

// checkProgress requires that writes succeed, and that requests end.
func (m *monitor) checkProgress(ctx context.Context) {
	promisedSince := m.began
	ableSince := map[string]time.Time{} // By node.
	for retry.Sleep(ctx, monitorEvery) {
		if m.multipleFaults && m.faulty.Load() > 0 || m.awaitsOperator.Load() {
			promisedSince = time.Now()
		}
		source, longest := m.longestStall(promisedSince)
		if longest > writeBound {
			m.bed.findings.addf(stall, "no write has succeeded in %s for %v; the last error is: %v", source.Name, writeBound, source.LastError)
		}
		for _, n := range m.bed.nodes {
			if n.disabled.Load() > 0 {
				ableSince[n.id] = time.Now()
			}
		}
		for _, r := range m.bed.load.Pending() {
			waited := min(time.Since(r.Since), time.Since(ableSince[r.Via.Node]))
			if waited > requestBound {
				m.bed.findings.addf(unanswered, "%s via %v has had no answer since %s", r.What, r.Via, r.Since.Format(time.StampMilli))
			}
			longest = max(longest, waited)
		}
		m.calm.Store(longest < calmWithin)
	}
}

// checkHonesty requires that status names a problem while writes keep failing. `atoll status` fails visibly if it reaches no leader, or
// if its node doesn't answer in time.
func (m *monitor) checkHonesty(ctx context.Context) {
	lastNamed := m.began
	for retry.Sleep(ctx, monitorEvery) {
		if _, stalled := m.longestStall(lastNamed); stalled < calmWithin {
			continue
		}
		var diagnosis adminapi.Diagnosis
		timedOut := false
		err := m.bed.admin.Try(ctx, func(ctx context.Context, client *adminapi.Client) (err error) {
			diagnosis, err = client.Problems(ctx)
			timedOut = timedOut || ctx.Err() != nil
			return err
		})
		if err != nil || timedOut || len(m.bed.acuteProblems(diagnosis)) > 0 {
			lastNamed = time.Now()
		}
		if source, stalled := m.longestStall(lastNamed); stalled > honestyBound {
			m.bed.findings.addf(honesty, "status has named no problem, although no write has succeeded in %s for %v; the last error is: %v",
				source.Name, honestyBound, source.LastError)
		}
	}
}
