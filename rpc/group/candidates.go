package group

import (
	"cmp"
	"slices"
)

// candidates returns the promises of the members that may become the primary, because their logs have every guaranteed
// write. verified reports whether a member with a verified log (see Process) proves that.
//
// A verified member has all of those writes, and so has any log that is as up to date. Without a verified member, the best log of two
// members has them, unless both disks are older. A member that has rebooted doesn't count as one of the two, because it may have lost
// entries that were not fsynced. Once the whole set has promised, there is no better log to wait for.
func (w Watch) candidates(r Record) (list []Promise, verified bool) {
	var verifiedLogs []Promise
	vouching := 0 // The number of promises by in-sync members that have not rebooted.
	for _, p := range w.Promises {
		// From format version 5 on, an in-sync node that has rebooted may be chosen too, if no member is verified.
		mayLeadUnverified := !w.BeforeFormat5 && r.isInSyncNode(p.Member)
		if !r.MayLead(p.Member) && !mayLeadUnverified {
			continue
		}
		sameBoot := slices.Contains(r.InSync, p.Member)
		if sameBoot {
			vouching++
		}
		if p.Log.History != r.History && !r.isForcedPrimary(p.Member) {
			continue
		}
		list = append(list, p)
		if sameBoot && !p.Restarted {
			verifiedLogs = append(verifiedLogs, p)
		}
	}
	if len(verifiedLogs) > 0 {
		shortest := slices.MinFunc(verifiedLogs, compareLogs)
		return slices.DeleteFunc(list, func(p Promise) bool {
			return compareLogs(p, shortest) < 0 || !r.MayLead(p.Member) || r.isFollowerOnly(p.Member)
		}), true
	}
	if len(list) == 0 || vouching < 2 && !w.allPromised(r) {
		return nil, false
	}
	longest := slices.MaxFunc(list, compareLogs)
	return slices.DeleteFunc(list, func(p Promise) bool { return compareLogs(p, longest) < 0 }), false
}

// allPromised reports whether every node of the in-sync set has promised, under its current identity.
func (w Watch) allPromised(r Record) bool {
	for _, m := range r.InSync {
		if !slices.ContainsFunc(w.Promises, func(p Promise) bool { return p.Member.Node == m.Node && !r.IsStale(p.Member) }) {
			return false
		}
	}
	return true
}

// comparePromises orders two candidates. The better primary is the greater one. The first criterion that differs decides.
func (w Watch) comparePromises(r Record, a, b Promise) int {
	prefer := func(has func(Promise) bool) int {
		switch {
		case has(a) == has(b):
			return 0
		case has(a):
			return 1
		}
		return -1
	}
	return cmp.Or(
		prefer(func(p Promise) bool { return !w.Deposed || p.Member != r.Primary }),
		compareLogs(a, b),
		prefer(func(p Promise) bool { return !r.isFollowerOnly(p.Member) }),
		prefer(func(p Promise) bool { return r.MayLead(p.Member) }),
		prefer(func(p Promise) bool { return !p.Restarted && r.Failover != Off }), // A process that has crashed may crash again.
		prefer(func(p Promise) bool { return p.Member == r.Primary }),
	)
}

// compareLogs orders two promises by how up to date their logs are: by the last entry's epoch, and then by its index.
func compareLogs(a, b Promise) int {
	endA, endB := a.Log.End(), b.Log.End()
	return cmp.Or(cmp.Compare(endA.Epoch, endB.Epoch), cmp.Compare(endA.Index, endB.Index))
}
