package group

import (
	"slices"
	"time"
)

// Watch is what the metadata leader knows of a group's primary, and of who may follow it. It lasts for one term of that leader, and one epoch.
type Watch struct {
	Epoch    uint64
	Leased   time.Duration // when the leader last confirmed the epoch to the primary, or began to watch
	Gone     bool          // the primary's connections have ended and new ones are refused, since the last promise
	Proposed bool          // a new primary, which the record may have any moment
	Promises []Promise
}

// Watch starts to watch the epoch. An earlier leader may have confirmed it just now, so it counts from here.
func (r Record) Watch(now time.Duration) Watch { return Watch{Epoch: r.Epoch, Leased: now} }

// Confirm answers a primary that asks for its lease. The leader must have heard from its majority since the question came in: else a deposed leader would
// prolong a deposed primary's lease. Once a new primary is proposed, there is no way back to the old one.
func (w Watch) Confirm(r Record, epoch uint64, now time.Duration) (Watch, bool) {
	if w.Epoch != epoch || r.Epoch != epoch || w.Proposed {
		return w, false
	}
	w.Leased, w.Gone = now, false
	return w, true
}

// Lost notes that a node's process is gone: its connections have ended, and new ones are refused. Where it has promised it can't be chosen, until it does
// so again.
func (w Watch) Lost(r Record, node string) Watch {
	w.Promises = slices.DeleteFunc(slices.Clone(w.Promises), func(p Promise) bool { return p.Member.Node == node })
	w.Gone = w.Gone || node == r.Primary.Node
	return w
}

// Due reports whether the members have to promise the end of the epoch. refused says that a node has promised that already, to an earlier
// leader perhaps: it can't come back to the set, or keeps every guaranteed write from it, until a new epoch begins, which may be the same primary's. What was
// begun is brought to an end for the same reason. A primary that is gone or silent keeps its epoch where nobody could replace it.
func (w Watch) Due(r Record, refused bool, now time.Duration) bool {
	return w.Proposed || refused || r.Marked(r.Primary) || !r.Alone() && (w.Gone && r.Failover != Off || w.silent(r, now))
}

// silent reports whether the primary has had no lease for so long that it answers nothing any more. One that may not know yet that it needs a lease is never
// silent.
func (w Watch) silent(r Record, now time.Duration) bool {
	return r.Failover == On && now-w.Leased >= r.FailoverAfter
}

// Heard notes a member's promise. Whether the primary is gone has to be looked at again after it: a new process of the primary may have got a lease from
// this member before.
func (w Watch) Heard(p Promise) Watch {
	if p.Epoch < w.Epoch {
		return w
	}
	w.Promises = append(slices.DeleteFunc(slices.Clone(w.Promises), func(q Promise) bool { return q.Member.Node == p.Member.Node }), p)
	w.Gone = false
	return w
}

// Choose proposes the next primary: of those that have promised and may lead, the one with most. In a planned hand-over target names it; then the present
// primary must have promised, and the target have all of its log. ok is false as long as nobody can be proposed.
func (w Watch) Choose(r Record, target string, now time.Duration) (next Watch, c Change, ok bool) {
	at := slices.IndexFunc(w.Promises, func(p Promise) bool { return p.Member == r.Primary })
	stopped := at >= 0
	ended := w.Gone || stopped || r.rebooted()
	if w.Epoch != r.Epoch || !ended && !w.silent(r, now) {
		return w, c, false
	}
	best, found := w.bestPromise(r)
	if !found {
		return w, c, false
	}
	if target != "" {
		i := slices.IndexFunc(w.Promises, func(p Promise) bool { return p.Member.Node == target && r.MayLead(p.Member) })
		if !stopped || i < 0 || w.Promises[i].Log.End().before(best.Log.End()) {
			return w, c, false
		}
		best = w.Promises[i]
	}
	w.Proposed = true
	return w, Change{Kind: Lead, Revision: r.Revision, Member: best.Member, Log: best.Log, Ended: ended, Opened: stopped && w.Promises[at].Opened}, true
}

// bestPromise returns the promise of the member that may lead and has most; the present primary, if others have as much. After a power cut of the whole set all of
// it must have come back, since only the best of its logs has all `durable` writes.
func (w Watch) bestPromise(r Record) (best Promise, found bool) {
	if r.AllMarked() && !w.allPromised(r) {
		return best, false
	}
	for _, p := range w.Promises {
		if !r.MayLead(p.Member) || r.follows(p.Member) && !r.AllMarked() || p.Log.History != r.History && !r.forced(p.Member) {
			continue
		}
		end, had := p.Log.End(), best.Log.End()
		if !found || had.before(end) || had == end && p.Member == r.Primary {
			best, found = p, true
		}
	}
	return best, found
}

func (w Watch) allPromised(r Record) bool {
	for _, m := range r.InSync {
		if !slices.ContainsFunc(w.Promises, func(p Promise) bool { return p.Member.Node == m.Node && r.MayLead(p.Member) }) {
			return false
		}
	}
	return true
}
