package control

import (
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// A primary can renew its lease and still be of no use (guarantee P13). The controller then deposes it: it grants no more leases, and
// the members' promises end theirs. The rest is an ordinary failover, which needs nothing from the primary and is always safe.
const (
	// successorHealthyFor is how long a successor's disk must have been quick. Nodes on shared storage report the start and the end of a
	// stall at slightly different times.
	successorHealthyFor = 4 * time.Second

	// An overload can look like a fault, and follows the primary. So within deposeWindow, a second primary is deposed only once its fault
	// has lasted secondDeposeDelay longer, and a third isn't.
	deposeWindow      = 5 * time.Minute
	secondDeposeDelay = 5 * time.Second
)

// primaryHealth is the controller's memory of how well the group's primaries have worked.
type primaryHealth struct {
	// leasedEpoch is the last epoch for which this leader has granted a lease. group.Watch.Leased can't show whether a new primary has
	// ever called, because each epoch begins as if a lease had just been granted.
	leasedEpoch uint64

	// promisedAt is when the first promise of the current failover arrived. It is meaningful only while the watch has promises.
	promisedAt time.Time

	// faultySince is when the primary began to have a fault that another member would not have. It is reset to zero by any step that
	// finds no such fault, and when the primary is deposed, so only an unbroken fault counts towards secondDeposeDelay.
	faultySince time.Time

	// deposedAt has the times within deposeWindow at which a primary was deposed for such a fault. A primary that only blocked a failover
	// doesn't count. A new metadata leader starts with an empty list.
	deposedAt []time.Time
}

// mayDepose records whether the primary has a fault now, and reports whether it is time to act.
func (h *primaryHealth) mayDepose(faulty bool) bool {
	if !faulty {
		h.faultySince = time.Time{}
		return false
	}
	if h.faultySince.IsZero() {
		h.faultySince = time.Now()
	}
	h.deposedAt = slices.DeleteFunc(h.deposedAt, func(at time.Time) bool { return time.Since(at) > deposeWindow })
	secondIsDue := len(h.deposedAt) == 1 && time.Since(h.faultySince) >= secondDeposeDelay
	return len(h.deposedAt) == 0 || secondIsDue
}

// deposeIfUseless deposes a primary that makes no progress, if another member can do better.
func (fc *failoverController) deposeIfUseless(r group.Record) {
	fc.mu.Lock()
	cause, reason := fc.primaryFault(r)
	depose := fc.health.mayDepose(cause != "")
	if depose {
		fc.health.deposedAt = append(fc.health.deposedAt, time.Now())
		fc.health.faultySince = time.Time{}
	}
	if depose || fc.primaryBlocksFailover(r) {
		fc.watch.Deposed = true
	}
	fc.mu.Unlock()
	if depose {
		fc.recordFailoverStart(r, cause, reason)
	}
}

// primaryFault returns why a primary that may still hold its lease should be replaced, or "". The caller must hold mu.
func (fc *failoverController) primaryFault(r group.Record) (Cause, string) {
	if fc.watch.Deposed {
		return "", ""
	}
	primary := fc.liveHeartbeat(r.Primary)
	for _, successor := range fc.readySuccessors(r) {
		if fc.liveHeartbeat(successor).Restarted { // It may need the primary to vouch for its log.
			continue
		}
		if primary.GetStalled() {
			wait := time.Duration(primary.DiskWaitMs) * time.Millisecond
			return Stalled, fmt.Sprintf("the disk of node %s has hung or crawled for %v", r.Primary.Node, wait.Round(time.Second))
		}
		if fc.cutOffTogether(r, successor) >= max(2, r.MinInSync) {
			return Isolated, fmt.Sprintf("the replicas can reach each other, but not node %s", r.Primary.Node)
		}
	}
	return "", ""
}

// primaryBlocksFailover reports whether a failover that is due would get nowhere unless the primary is deposed. The caller must hold mu.
func (fc *failoverController) primaryBlocksFailover(r group.Record) bool {
	if len(fc.readySuccessors(r)) == 0 {
		return false
	}
	// This leader has chosen the primary, which has not called since. It would win every tie again.
	chosenHere := fc.progress.report.GetEpoch() == r.Epoch
	neverCalled := fc.health.leasedEpoch != r.Epoch
	if chosenHere && neverCalled && fc.untilLeaseExpires(r) == 0 {
		return true
	}
	// Members have left the epoch, while the primary renews its lease and doesn't promise.
	_, primaryPromised := fc.promiseOf(r.Primary)
	if len(fc.watch.Promises) == 0 || primaryPromised {
		return false
	}
	return time.Since(fc.health.promisedAt) >= fc.scale.Scale(stuckAfter)
}

// readySuccessors returns the members that could take over automatically. The caller must hold mu.
func (fc *failoverController) readySuccessors(r group.Record) (ready []group.Member) {
	if r.Failover != group.On {
		return nil
	}
	for _, n := range r.Nodes {
		if n.Node == r.Primary.Node || !fc.isFitToLead(r, n) {
			continue
		}
		if time.Since(fc.nodes[n.Node].slowAt) > fc.scale.Scale(successorHealthyFor) {
			ready = append(ready, n.Member)
		}
	}
	return ready
}

// cutOffTogether returns the number of nodes, including m, that can't reach the primary but could follow m. The caller must hold mu.
func (fc *failoverController) cutOffTogether(r group.Record, m group.Member) int {
	if fc.liveHeartbeat(m).GetCutOffEpoch() != r.Epoch {
		return 0
	}
	count := 1
	for _, n := range r.Nodes {
		if n.Draining || n.Standby { // It could not join the successor's in-sync set.
			continue
		}
		heartbeat := fc.liveHeartbeat(n.Member)
		if heartbeat.GetCutOffEpoch() == r.Epoch && slices.Contains(heartbeat.GetReaches(), m.Node) {
			count++
		}
	}
	return count
}
