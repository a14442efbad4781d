package grouptest

import (
	"fmt"
	"slices"

	"github.com/atolldb/atoll/rpc/group"
)

// Heal lets everything work again, but for one node that is gone for good (-1: none), and returns what is still wrong after a fair time: the others
// must have the same log, with all that was promised, and take guaranteed writes.
func (w *World) Heal(gone int) string {
	w = w.clone()
	setup := *w.Setup
	setup.instant, setup.search, setup.healing, setup.Epochs, setup.Entries = true, false, true, 1<<30, 1<<30
	w.Setup, w.net, w.cut, w.pending = &setup, nil, 0, nil
	if gone >= 0 {
		w.nodes[gone].kill()
	}
	why := ""
	for range 12 {
		if why = w.recover(gone); why == "" || w.Check() != "" {
			break
		}
	}
	if broken := w.Check(); broken != "" {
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

// recover is one round of what goes on all the time.
func (w *World) recover(gone int) string {
	w.pass(w.record.FailoverAfter * 5 / 4) // as long as the slowest clock needs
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
	due := w.refused()
	if w.FailoverAfter > 0 { // else the primary is always suspected
		due = w.watch.Due(w.record, due, w.clock)
	}
	if p := &w.nodes[w.primary()]; due || !p.leads() || p.lead.Epoch != w.record.Epoch {
		w.replace()
	}
	at := w.primary()
	p := &w.nodes[at]
	if len(w.record.InSync) == 0 && w.wiped > 0 && (w.Setup.MinInSync == 1 || w.operations > 0) {
		return "" // the only copy that the group waited for is gone, and an operator decides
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
	return w.checkRecovered(at, gone)
}

// replace elects a new primary.
func (w *World) replace() {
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
	w.pass(w.record.FailoverAfter * 5 / 4)
}

// replicate has all members take the primary's log and fsync it.
func (w *World) replicate(at, gone int) {
	w.Do(Step{op: ask, a: uint8(at)})
	w.Do(Step{op: fsync, a: uint8(at)})
	for i := range w.nodes {
		if i == gone {
			w.Do(Step{op: miss, a: uint8(at), b: uint8(i)})
			continue
		}
		all := Step{op: ship, a: uint8(at), b: uint8(i), n: unheard - 1}
		w.Do(all) // joins
		w.Do(all)
		w.Do(Step{op: fsync, a: uint8(i)})
		w.Do(all)
	}
}

// checkRecovered has the primary take a guaranteed write where enough nodes are there for one, and says what is wrong.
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
		if !p.lead.Acknowledges(uint64(len(p.log)), true, p.clock) {
			return "a guaranteed write isn't acknowledged"
		}
	} else if dead := &w.nodes[gone]; w.record.Before.Primary == dead.Member && !p.lead.Keeps(uint64(p.inherited), true) {
		return "what the dead primary has left can't be read"
	}
	if w.FailoverAfter > 0 && !p.lead.Answers(p.clock) {
		return "the primary has no lease"
	}
	for i := range w.nodes {
		if i != gone && !slices.Equal(w.nodes[i].log, p.log) {
			return fmt.Sprintf("%s has another log than the primary", w.nodes[i].Node)
		}
	}
	return ""
}

// Whole reports whether the group can go on without a node: a member of the set that surely has everything is left.
func (w *World) Whole(gone int) bool {
	return slices.ContainsFunc(w.record.InSync, func(m group.Member) bool {
		i := slices.Index(ids[:], m.Node)
		return i != gone && !w.record.Marked(m) && w.nodes[i].Member == m
	})
}
