package grouptest

import (
	"fmt"
	"slices"

	"github.com/atolldb/atoll/rpc/group"
)

// CheckRecovery ends all faults, except that the node gone (-1 for none) stays down forever, and gives the group time to
// recover. The remaining nodes must then have identical logs with all required entries, and accept durable writes. Heal
// describes what is still wrong, or returns "".
func (w *World) CheckRecovery(gone int) string {
	w = w.clone()
	setup := *w.Setup
	setup.instant, setup.search, setup.healing, setup.Epochs, setup.Entries = true, false, true, 1<<30, 1<<30
	w.Setup, w.net, w.cut, w.pending = &setup, nil, 0, nil
	if gone >= 0 {
		w.nodes[gone].kill()
	}
	for i := range w.nodes {
		if n := &w.nodes[i]; n.lead != nil {
			for _, peer := range n.lead.Peers {
				n.lead = new(n.lead.SetLagging(peer.Member, false))
			}
		}
	}
	w.activateStandbysIfNeeded(gone)
	why := ""
	for range 12 {
		if why = w.runRecoveryRound(gone); why == "" || w.CheckInvariants() != "" {
			break
		}
	}
	if broken := w.CheckInvariants(); broken != "" {
		return "once all works again: " + broken
	}
	if why != "" && gone >= 0 {
		return fmt.Sprintf("doesn't recover without %s: %s: %v", ids[gone], why, w)
	}
	if why != "" {
		return fmt.Sprintf("doesn't recover: %s: %v", why, w)
	}
	return ""
}

// runRecoveryRound runs one round of the background work of all nodes and the metadata service. It describes what has not
// recovered yet, or returns "".
func (w *World) runRecoveryRound(gone int) string {
	// Long enough for the slowest clock, and for a wait that began before failover_after was lowered.
	w.advanceClocks(max(w.record.FailoverAfter, w.FailoverAfter) * 5 / 4)
	for i := range w.nodes {
		if i != gone {
			w.nodes[i].paused = false
			w.Do(Step{op: start, a: uint8(i)})
			w.Do(Step{op: register, a: uint8(i)})
		}
	}
	for i := range w.nodes {
		w.Do(Step{op: learn, a: uint8(i)})
	}
	w.Do(Step{op: ask, a: uint8(w.primary())})
	due := w.epochIsFenced() || w.watch.Deposed
	if w.FailoverAfter > 0 { // Without leases, Watch.FailoverDue would always treat the primary as unresponsive.
		due = w.watch.FailoverDue(w.record, due, w.clock)
	}
	if p := &w.nodes[w.primary()]; due || !p.leads() || p.lead.Epoch != w.record.Epoch {
		w.electNewPrimary()
	}
	at := w.primary()
	p := &w.nodes[at]
	if len(w.record.InSync) == 0 && w.wiped > 0 && (w.Setup.MinInSync == 1 || w.operations > 0) {
		return "" // The only in-sync copy is lost, so recovery needs an operator.
	}
	if !p.leads() || p.lead.Epoch != w.record.Epoch {
		return "nobody leads"
	}
	for range 3 {
		w.replicate(at, gone)
		if w.Do(Step{op: decide, a: uint8(at)}) && len(w.pending) > 0 {
			w.Do(Step{op: commit, n: uint16(len(w.pending) - 1)})
			w.Do(Step{op: learn, a: uint8(at)})
		}
	}
	if w.record.Lowering.To != 0 {
		if w.Do(Step{op: shorten}) {
			w.Do(Step{op: commit, n: uint16(len(w.pending) - 1)})
		}
		return "failover_after isn't lowered"
	}
	return w.checkRecovered(at, gone)
}

// electNewPrimary elects a new primary.
func (w *World) electNewPrimary() {
	for i := range w.nodes {
		w.Do(Step{op: end, a: uint8(i)})
	}
	for i := range w.nodes {
		w.Do(Step{op: lost, a: uint8(i)})
	}
	w.Do(Step{op: choose})
	w.Do(Step{op: commit, n: uint16(len(w.pending) - 1)})
	for i := range w.nodes {
		w.Do(Step{op: learn, a: uint8(i)})
	}
	w.advanceClocks(w.record.FailoverAfter * 5 / 4)
}

// replicate copies the primary's log to all members and fsyncs it there.
func (w *World) replicate(at, gone int) {
	w.Do(Step{op: ask, a: uint8(at)})
	w.Do(Step{op: fsync, a: uint8(at)})
	for i := range w.nodes {
		if i == gone {
			w.Do(Step{op: miss, a: uint8(at), b: uint8(i)})
			continue
		}
		all := Step{op: ship, a: uint8(at), b: uint8(i), n: unheard - 1}
		w.Do(all) // The first message only makes the member follow the primary.
		w.Do(all)
		w.Do(Step{op: fsync, a: uint8(i)})
		w.Do(all)
	}
}

// checkRecovered checks that the primary can commit a durable write, if enough nodes are alive for that. It describes
// what is wrong, or returns "".
func (w *World) checkRecovered(at, gone int) string {
	p := &w.nodes[at]
	live := len(w.nodes)
	if gone >= 0 {
		live--
	}
	if live >= w.record.MinInSync {
		if !w.Do(Step{op: write, a: uint8(at), n: uint16(durable)}) {
			return "guaranteed writes are refused"
		}
		w.replicate(at, gone)
		if !p.lead.MayAcknowledge(uint64(len(p.log)), true, p.clock) {
			return "a guaranteed write isn't acknowledged"
		}
	} else if dead := &w.nodes[gone]; w.record.Before.Primary == dead.Member && !p.lead.IsCommitted(uint64(p.inherited), true) {
		return "what the dead primary has left can't be read"
	}
	if w.FailoverAfter > 0 && !p.lead.HoldsLease(p.clock) {
		return "the primary has no lease"
	}
	for i := range w.nodes {
		if i != gone && !slices.Equal(w.nodes[i].log, p.log) {
			return fmt.Sprintf("%s has another log than the primary", w.nodes[i].Node)
		}
	}
	return ""
}

// CanContinueWithout reports whether the group can continue without the node gone: another in-sync member must be known to have all
// entries.
func (w *World) CanContinueWithout(gone int) bool {
	return slices.ContainsFunc(w.record.InSync, func(m group.Member) bool {
		i := slices.Index(ids[:], m.Node)
		return i != gone && !w.record.IsStale(m) && w.nodes[i].Member == m
	})
}

// canElectWithout reports whether the other members can vouch for a log: one that is verified, or two that have only restarted.
func (w *World) canElectWithout(gone int) bool {
	vouching := 0
	for i := range w.nodes {
		n := &w.nodes[i]
		if i == gone || w.record.IsStale(n.Member) || !slices.Contains(w.record.InSync, n.Member) {
			continue
		}
		if n.process.Joined && n.process.IsVerified(w.record.Epoch) || w.inSyncMember(ids[gone]).Node == "" {
			return true
		}
		vouching++
	}
	return vouching >= 2
}
