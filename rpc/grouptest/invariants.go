package grouptest

import (
	"fmt"
	"slices"

	"github.com/atolldb/atoll/rpc/group"
)

// requiredEntry is a log entry that the group must never lose. An epoch of 0 means that no entry is required at this
// index.
type requiredEntry struct {
	entry
	acknowledged bool
}

func (w *World) recordViolation(format string, args ...any) {
	if w.violation == "" {
		w.violation = fmt.Sprintf(format, args...)
	}
}

// markEntryRequired records that the entry at position i became visible to clients on a node, so the group must not lose it.
func (w *World) markEntryRequired(i int, e entry, at *node) {
	if e.kind == epochBegins || e.kind != durable && e.epoch < w.since {
		return
	}
	for len(w.required) <= i {
		w.required = append(slices.Clip(w.required), requiredEntry{})
	}
	switch had := w.required[i]; {
	case had.epoch == 0:
		w.required = slices.Clone(w.required)
		w.required[i] = requiredEntry{entry: e}
	case had.entry != e:
		w.recordViolation("entry %d was acknowledged or seen as %v, and is seen at %s as %v", i+1, had.entry, at.Node, e)
	}
}

// CheckInvariants describes the first violated guarantee, or returns "". It must be called after every step. It assumes that
// primaries reply as early as they may, which is the worst case.
func (w *World) CheckInvariants() string {
	answering := -1
	for i := range w.nodes {
		n := &w.nodes[i]
		if !n.leads() || n.paused || n.clock < n.lead.Opens {
			continue
		}
		w.ackCommittedWrites(n)
		if w.FailoverAfter == 0 || !n.lead.HoldsLease(n.clock) {
			continue
		}
		if answering >= 0 {
			w.recordViolation("%s and %s both answer by a lease", w.nodes[answering].Node, n.Node)
		}
		answering = i
		w.checkHasRequiredEntries(n, "answers")
	}
	// The primary in the group's record must have all required entries, unless it has lost power since its election. One with
	// an older disk must have them if it leads.
	p := &w.nodes[w.primary()]
	leading := p.leads() && p.lead.Epoch == w.record.Epoch
	if p.Member == w.record.Primary && (leading || !w.hasOlderDisk(p)) {
		w.checkHasRequiredEntries(p, "was made primary")
	}
	w.checkLogsMatch()
	for i := range w.nodes {
		if n := &w.nodes[i]; n.rows > len(n.log) {
			w.recordViolation("%s has cut entries that it has applied", n.Node)
		}
	}
	return w.violation
}

// ackCommittedWrites simulates a primary sending every reply that it is allowed to send.
func (w *World) ackCommittedWrites(n *node) {
	for i, e := range n.log {
		if e.kind != replicated && e.kind != durable || e.kind == replicated && e.epoch < w.since || !n.lead.IsCommitted(uint64(i+1), e.kind == durable) {
			continue
		}
		w.markEntryRequired(i, e, n)
		if e.epoch != n.lead.Epoch || w.required[i].acknowledged || !n.lead.MayAcknowledge(uint64(i+1), e.kind == durable, n.clock) {
			continue
		}
		w.required = slices.Clone(w.required)
		w.required[i].acknowledged = true
		copies := 0
		for m := range w.nodes {
			if o := &w.nodes[m]; len(o.log) > i && o.log[i] == e && (e.kind != durable || o.synced > i) {
				copies++
			}
		}
		if copies < n.lead.Known.MinInSync && w.cuts+w.wiped == 0 && !w.rolledBack {
			w.recordViolation("entry %d, %v, was acknowledged with %d copies", i+1, e, copies)
		}
	}
}

// checkHasRequiredEntries checks that a node has all required entries.
func (w *World) checkHasRequiredEntries(n *node, does string) {
	for i, e := range w.required {
		if e.epoch != 0 && (len(n.log) <= i || n.log[i] != e.entry) {
			w.recordViolation("%s %s without entry %d, %v, which was acknowledged or seen", n.Node, does, i+1, e.entry)
			return
		}
	}
}

// checkLogsMatch checks that entries with the same epoch and index are identical on all nodes.
func (w *World) checkLogsMatch() {
	for a := range w.nodes {
		for b := range a {
			x, y := w.nodes[a].log, w.nodes[b].log
			for i := range min(len(x), len(y)) {
				if x[i].epoch == y[i].epoch && x[i] != y[i] {
					w.recordViolation("%s and %s have two entries %d of epoch %d", w.nodes[a].Node, w.nodes[b].Node, i+1, x[i].epoch)
				}
			}
		}
	}
}

// recordElection updates the required entries when a new primary is elected. After the whole in-sync set has lost power, only
// `durable` entries must survive.
func (w *World) recordElection(c group.Change) {
	w.elections++
	n := &w.nodes[slices.Index(ids[:], c.Member.Node)]
	// If the in-sync set fell below min_insync without an operator or a disk loss, the protocol is at fault. No loss of
	// entries is tolerated then.
	alone := len(w.record.InSync) < w.record.MinInSync && w.operations+w.wiped == 0
	// Likewise if the only member that has kept its power has the older disk.
	powerLost := !slices.ContainsFunc(w.record.InSync, func(m group.Member) bool {
		return !w.record.IsStale(m) && !w.hasOlderDisk(&w.nodes[slices.Index(ids[:], m.Node)])
	})
	if !powerLost || alone {
		return
	}
	w.since = w.revision + 1 // A delayed message from an earlier epoch may still expose a lost entry.
	w.required = slices.Clone(w.required)
	for i, e := range w.required {
		if e.epoch == 0 || e.kind == durable || len(n.log) > i && n.log[i] == e.entry {
			continue
		}
		for j := i; j < len(w.required); j++ {
			if w.required[j].kind != durable {
				w.required[j] = requiredEntry{}
			}
		}
		return
	}
}

func (e entry) String() string {
	return fmt.Sprintf("%c%d", " ard|"[e.kind], e.epoch)
}
