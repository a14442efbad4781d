package control

import (
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// causeCounts counts, by cause, the changes of primary that this process has made as the metadata leader.
type causeCounts struct {
	mu     sync.Mutex
	counts map[Cause]int
}

func (t *causeCounts) add(c Cause) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts[c]++
}

func (t *causeCounts) get(c Cause) float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return float64(t.counts[c])
}

// failoverProgress describes the latest failover or switchover under this metadata leader.
type failoverProgress struct {
	// report is shown as GroupState.Last. It is nil until the first failover, and stays after a failover has ended.
	//
	// It also affects two decisions. A failover keeps the report's cause through all its attempts. And the report's Epoch, which is the
	// new epoch, shows that this leader has chosen the current primary (see primaryBlocksFailover).
	report *atollpb.GroupState_Failover

	// epoch is the old epoch, which the failover is ending or has ended. One epoch can have several reports in turn: after a switchover
	// has failed, the next attempt to end the epoch begins a new report.
	epoch uint64

	noticedAt time.Time // When the failover began. The report's durations count from then.
}

// reportOf returns the report if it is about the end of the given epoch, and otherwise nil.
func (p *failoverProgress) reportOf(epoch uint64) *atollpb.GroupState_Failover {
	if p.epoch != epoch {
		return nil
	}
	return p.report
}

// isEnding reports whether a failover of the epoch has begun, and has not failed.
func (p *failoverProgress) isEnding(epoch uint64) bool {
	report := p.reportOf(epoch)
	return report != nil && report.Failed == ""
}

func (p *failoverProgress) elapsedUs() int64 { return time.Since(p.noticedAt).Microseconds() }

// recordFailoverStart begins the progress report of a failover, unless a failover of this epoch is already in
// progress.
func (fc *failoverController) recordFailoverStart(r group.Record, cause Cause, reason string) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if fc.progress.isEnding(r.Epoch) {
		return
	}
	fc.progress.epoch = r.Epoch
	fc.progress.report = &atollpb.GroupState_Failover{Cause: string(cause), Reason: reason, From: r.Primary.Node, NoticedMs: time.Now().UnixMilli()}
	fc.progress.noticedAt = time.Now()
	fc.log.Info("the group needs a new epoch", "cause", cause, "reason", reason, "primary", r.Primary.Node, "epoch", r.Epoch)
}

// recordProposedPrimary adds the proposed primary to the progress report, with the number of entries that only the old primary
// has. The caller must hold mu.
func (fc *failoverController) recordProposedPrimary(r group.Record, change group.Change) {
	report := fc.progress.reportOf(r.Epoch)
	if report == nil {
		return
	}
	report.To = change.Member.Node
	report.ChosenUs = fc.progress.elapsedUs()
	report.Lost, report.LostExact = fc.countLostEntries(r, change)
}

// countLostEntries returns the number of entries that the old primary has and the proposed one lacks. The count is exact if the old
// primary has promised to stop writing. Otherwise only its last heartbeat is known, which gives a lower bound. The caller must hold mu.
func (fc *failoverController) countLostEntries(r group.Record, change group.Change) (lost uint64, exact bool) {
	kept := change.Log
	promise, promised := fc.promiseOf(r.Primary)
	if promised && promise.Log.History == kept.History {
		return promise.Log.Last - min(promise.Log.Last, kept.Last), true
	}
	primary := fc.nodes[r.Primary.Node]
	if primary == nil || change.Member.Node == r.Primary.Node {
		return 0, false
	}
	written := primary.last.GetWritten()
	if written.GetHistoryId() != kept.History || written.GetIndex() <= kept.Last {
		return 0, false
	}
	return written.GetIndex() - kept.Last, false
}

// recordFailoverComplete completes and logs the progress report after the new epoch has been committed.
func (fc *failoverController) recordFailoverComplete(was group.Record) {
	_, r, _ := fc.refreshFailoverConfig()
	fc.mu.Lock()
	defer fc.mu.Unlock()
	report := fc.progress.reportOf(was.Epoch)
	if report == nil {
		return
	}
	report.Epoch = r.Epoch
	report.DecidedUs = fc.progress.elapsedUs()
	if report.From != report.To {
		fc.counts.add(Cause(report.Cause))
		fc.switchovers.autoBackoff.Reset()
	}
	ms := func(us int64) time.Duration {
		return (time.Duration(us) * time.Microsecond).Round(100 * time.Microsecond)
	}
	args := []any{
		"cause", report.Cause, "primary", report.To, "was", report.From, "epoch", report.Epoch,
		"promised_after", ms(report.PromisedUs), "chosen_after", ms(report.ChosenUs), "decided_after", ms(report.DecidedUs),
	}
	if report.Lost > 0 {
		args = append(args, "entries_only_the_former_primary_has", report.Lost)
	}
	if report.From == report.To {
		fc.log.Info("the primary goes on in a new epoch", args...)
		return
	}
	fc.log.Info("the group has a new primary", args...)
}
