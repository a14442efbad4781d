package group

import (
	"slices"
	"time"
)

// Watch is the metadata leader's in-memory failover state for a group. It tracks the primary's lease, and the members
// that have promised to accept no more entries from that primary. It is valid for one Raft term of the leader and one
// epoch of the group.
type Watch struct {
	Epoch uint64
	// Leased is when the leader last granted the primary a lease, or created the Watch. Leases aren't stored in Raft,
	// so a new leader must assume that its predecessor has just granted one. The primary counts as silent once
	// failover_after has passed since then.
	Leased time.Duration
	// Gone means that the primary's process was found dead, so its successor need not wait for its lease to expire.
	//
	// The probe must be later than every promise and every lease. The process may have restarted since, and obtained
	// a lease from the leader, or from a member that had not promised yet. GrantLease and RecordPromise therefore clear
	// the flag, and the caller must probe the primary again.
	Gone bool
	// Proposed means that a new primary has been proposed. The proposal may be committed at any moment, even if the
	// call has timed out, so the old primary gets no more leases from this Watch.
	Proposed bool
	Promises []Promise // The latest promise of each node that has made one.

	// Deposed means that the primary makes no progress. It gets no more leases, and is chosen again only if no other member can lead.
	Deposed bool
	// BeforeFormat5 means that the metadata service can't commit Change.Unverified yet.
	BeforeFormat5 bool

	lowering loweringAck
}

// NewFailoverWatch returns a new Watch for the record's epoch. It assumes that a previous metadata leader granted a lease just
// now.
func (r Record) NewFailoverWatch(now time.Duration) Watch { return Watch{Epoch: r.Epoch, Leased: now} }

// GrantLease decides whether to grant the primary's request for a lease. The caller must have confirmed its Raft
// leadership after the request arrived; otherwise a deposed leader could extend a deposed primary's lease. No lease is
// granted once a new primary has been proposed, or is certain to be needed.
func (w Watch) GrantLease(r Record, epoch uint64, now time.Duration) (next Watch, granted bool) {
	if w.Epoch != epoch || r.Epoch != epoch || w.Proposed {
		return w, false
	}
	if w.Deposed || r.IsStale(r.Primary) {
		return w, false
	}
	w.Leased = now
	w.Gone = false
	return w, true
}

// MarkProcessDead records that a node's process is gone, which ends its lease. The node can't be chosen as primary
// until it again promises to reject the old primary, and reports its log.
func (w Watch) MarkProcessDead(r Record, node string) Watch {
	w = w.ForgetPromise(node)
	w.Gone = w.Gone || node == r.Primary.Node
	return w
}

// ForgetPromise keeps a node from being chosen as the primary until it promises again.
func (w Watch) ForgetPromise(node string) Watch {
	w.Promises = slices.DeleteFunc(slices.Clone(w.Promises), func(p Promise) bool { return p.Member.Node == node })
	return w
}

// FailoverDue reports whether a new epoch is needed, so that the leader must collect promises. That is the case if:
//   - a new primary has already been proposed, or the current one is deposed;
//   - some node has already promised to end this epoch (refused), perhaps to an earlier metadata leader. That node
//     can't follow the primary again until a new epoch begins, even if the primary stays the same;
//   - the primary has rebooted or lost its disk; or
//   - failover is on, the primary is gone or silent, and the in-sync set has another member.
func (w Watch) FailoverDue(r Record, refused bool, now time.Duration) bool {
	switch {
	case w.Proposed, w.Deposed, refused, r.IsStale(r.Primary):
		return true
	case r.PrimaryIsAlone():
		return false
	}
	replaceDeadPrimary := w.Gone && r.Failover != Off
	return replaceDeadPrimary || w.primaryTimedOut(r, now)
}

// primaryTimedOut reports whether the leader has granted the primary no lease for failover_after. It is false unless failover is
// On, because until then the primary may not know that it needs a lease.
func (w Watch) primaryTimedOut(r Record, now time.Duration) bool {
	return r.Failover == On && now-w.Leased >= r.FailoverAfter
}

// RecordPromise records a member's promise to accept no more entries of the current epoch. It clears Gone, so the primary's
// port must be probed again. The primary may have restarted since the last probe, and obtained a lease from this member
// before the promise.
func (w Watch) RecordPromise(p Promise) Watch {
	if p.Epoch < w.Epoch {
		return w
	}
	w = w.ForgetPromise(p.Member.Node)
	w.Promises = append(w.Promises, p)
	w.Gone = false
	return w
}

// ChoosePrimary returns the change that appoints the next primary. The candidates are the members that have promised to accept
// no more entries of the current epoch, and the eligible one with the most up-to-date log wins. In a switchover, target
// names the new primary instead. The current primary must then have stopped, and the target must have its whole log. ok
// is false if no member can be proposed yet.
func (w Watch) ChoosePrimary(r Record, target string, now time.Duration) (next Watch, change Change, ok bool) {
	primaryAt := slices.IndexFunc(w.Promises, func(p Promise) bool { return p.Member == r.Primary })
	stopped := primaryAt >= 0
	// A new boot id doesn't prove that the primary has ended. It is accepted instead of proof only if the lease would never expire.
	endlessLease := r.Failover != On || len(r.InSync) == 1
	assumedEnded := r.primaryRebooted() && endlessLease
	ended := w.Gone || stopped || assumedEnded
	timedOut := w.primaryTimedOut(r, now)
	if w.Epoch != r.Epoch || !ended && !timedOut {
		return w, change, false
	}
	candidates, verified := w.candidates(r)
	if len(candidates) == 0 {
		return w, change, false
	}
	best := slices.MaxFunc(candidates, func(a, b Promise) int { return w.comparePromises(r, a, b) })
	bestIsDeposed := w.Deposed && best.Member == r.Primary
	if bestIsDeposed && !timedOut && r.Failover == On { // Another member may still promise.
		return w, change, false
	}
	if target != "" {
		targetAt := slices.IndexFunc(w.Promises, func(p Promise) bool { return p.Member.Node == target && r.MayLead(p.Member) })
		if !stopped || targetAt < 0 || w.Promises[targetAt].Log.End().before(best.Log.End()) {
			return w, change, false
		}
		best = w.Promises[targetAt]
	}
	w.Proposed = true
	change = Change{Kind: Lead, Revision: r.Revision, Member: best.Member, Log: r.withEarlierEpochs(best.Log), Ended: ended}
	change.Opened = stopped && w.Promises[primaryAt].Opened
	change.Unverified = !verified && !w.BeforeFormat5
	return w, change, true
}
