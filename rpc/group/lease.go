package group

import (
	"math"
	"time"
)

// All times in this package are readings of the local node's monotonic clock, which must keep running while the process
// is paused. Nodes never compare their clocks. The clocks only have to run at about the same rate: a lease lasts three
// quarters of failover_after, which leaves a quarter for drift.

// HoldsLease reports whether the primary holds its lease, which it needs to reply to a read or to an `async` or `local`
// write. Call it after the command has run, not before, because the process may have been paused in between.
func (p Primary) HoldsLease(now time.Duration) bool { return now >= p.Opens && now < p.LeaseEnd() }

// LeaseEnd returns when the primary's lease ends. The metadata leader can grant a lease. So can the in-sync replicas, if
// all of them agree, because the next primary is one of them. A lease counts from the time of the request, because the
// response may have been delayed. If the primary waits for no replica, its lease never ends.
func (p Primary) LeaseEnd() time.Duration {
	if p.Known.Failover == Off { // Only a forced failover can replace a running primary without stopping it first.
		return math.MaxInt64
	}
	end := func(asked time.Duration) time.Duration {
		if asked == 0 {
			return 0
		}
		return asked + p.Known.TargetFailoverAfter()*3/4
	}
	members := time.Duration(math.MaxInt64)
	p.forEachAwaitedMember(func(peer Peer) { members = min(members, end(peer.Confirmed)) })
	return max(end(p.Leased), members)
}

// RenewLease records that the metadata leader granted the lease that the primary requested at time asked.
func (p Primary) RenewLease(asked time.Duration) Primary {
	p.Leased = max(p.Leased, asked)
	return p
}

// Given records when a member last granted a lease to a primary. If the member becomes the primary, it must wait for
// those leases to expire.
//
// It has two times, because the previous primary may be known to have stopped. That primary's lease then no longer
// matters, but the primary of an earlier epoch may still rely on one that was granted at Older.
type Given struct {
	Epoch uint64        // Epoch of the last lease granted, or 0 if this process has granted none.
	Last  time.Duration // When the last lease was granted. Before the first, when this process started.
	Older time.Duration // Like Last, but for leases of epochs before Epoch.
}

// Began returns the lease state of a process that has just started. To be safe, it assumes that the node's previous
// process granted a lease just now.
func Began(now time.Duration) Given { return Given{Last: now, Older: now} }

// RecordLease records that the member grants a lease to the primary of an epoch.
func (g Given) RecordLease(epoch uint64, now time.Duration) Given {
	if epoch != g.Epoch {
		g.Epoch = epoch
		g.Older = g.Last
	}
	g.Last = now
	return g
}

// earliestServingTime returns when this node, as the primary of the record's epoch, may start serving: after every lease that it
// granted has expired. If the previous primary is known to have stopped, only the leases of older epochs count.
func (g Given) earliestServingTime(r Record) time.Duration {
	switch {
	case r.Before.Epoch == 0: // There is no earlier primary to wait for.
		return 0
	case r.Before.Ended && r.Before.Opened: // It has stopped, and had itself waited for all older leases.
		return 0
	case r.Before.Ended && g.Epoch == r.Before.Epoch: // The last lease went to the primary that has stopped.
		return g.Older + r.FailoverAfter
	}
	return g.Last + r.FailoverAfter
}
