package control

import (
	"slices"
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

// recordFailoverStart begins the progress report of a failover in fc.last, unless a failover of this epoch is already in
// progress.
func (fc *failoverController) recordFailoverStart(r group.Record, cause Cause, reason string) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if fc.last != nil && fc.lastEpoch == r.Epoch && fc.last.Failed == "" {
		return
	}
	fc.lastEpoch = r.Epoch
	fc.last = &atollpb.GroupState_Failover{Cause: string(cause), Reason: reason, From: r.Primary.Node, NoticedMs: time.Now().UnixMilli()}
	fc.noticedAt = time.Now()
	fc.log.Info("the group needs a new epoch", "cause", cause, "reason", reason, "primary", r.Primary.Node, "epoch", r.Epoch)
}

// recordProposedPrimary adds the proposed primary to the progress report, with the number of entries that only the old primary
// has. The caller must hold mu.
func (fc *failoverController) recordProposedPrimary(r group.Record, c group.Change) {
	f := fc.last
	if f == nil || fc.lastEpoch != r.Epoch {
		return
	}
	f.To, f.ChosenUs = c.Member.Node, time.Since(fc.noticedAt).Microseconds()
	f.Lost, f.LostExact = 0, false
	// If the primary has promised to stop writing, the count of lost entries is exact. Otherwise only its last
	// heartbeat is known, which gives a lower bound.
	if i := slices.IndexFunc(fc.watch.Promises, func(p group.Promise) bool { return p.Member == r.Primary }); i >= 0 {
		if end := fc.watch.Promises[i].Log; end.History == c.Log.History {
			f.Lost, f.LostExact = end.Last-min(end.Last, c.Log.Last), true
			return
		}
	}
	if a := fc.nodes[r.Primary.Node]; a != nil && c.Member.Node != r.Primary.Node {
		if end := a.last.GetWritten(); end.GetHistoryId() == c.Log.History && end.GetIndex() > c.Log.Last {
			f.Lost = end.GetIndex() - c.Log.Last
		}
	}
}

// recordFailoverComplete completes and logs the progress report after the new epoch has been committed.
func (fc *failoverController) recordFailoverComplete(was group.Record) {
	_, r, _ := fc.refreshFailoverConfig()
	fc.mu.Lock()
	defer fc.mu.Unlock()
	f := fc.last
	if f == nil || fc.lastEpoch != was.Epoch {
		return
	}
	f.Epoch, f.DecidedUs = r.Epoch, time.Since(fc.noticedAt).Microseconds()
	if f.From != f.To {
		fc.counts.add(Cause(f.Cause))
		fc.autoSwitchoverBackoff.Reset()
	}
	ms := func(us int64) time.Duration {
		return (time.Duration(us) * time.Microsecond).Round(100 * time.Microsecond)
	}
	args := []any{
		"cause", f.Cause, "primary", f.To, "was", f.From, "epoch", f.Epoch, "promised_after", ms(f.PromisedUs), "chosen_after", ms(f.ChosenUs), "decided_after", ms(f.DecidedUs),
	}
	if f.Lost > 0 {
		args = append(args, "entries_only_the_former_primary_has", f.Lost)
	}
	if f.From == f.To {
		fc.log.Info("the primary goes on in a new epoch", args...)
		return
	}
	fc.log.Info("the group has a new primary", args...)
}
