package grouptest

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/group"
)

const promotedRevision = 10_000_000

// A region of random nodes is promoted at a random moment. It may include in-sync members and the primary, as during a switch. The other
// region goes on with the old metadata service, and returns later.
func TestRegionPromotion(t *testing.T) {
	for i := range uint64(cmp.Or(*schedules, sizetest.Pick(t, 500, 5000))) {
		if why := simulatePromotion(rand.New(rand.NewPCG(*seed+i, 0))); why != "" {
			t.Fatalf("seed %d: %s", *seed+i, why)
		}
	}
}

func simulatePromotion(r *rand.Rand) (violation string) {
	setup := draw(r)
	setup.OlderDisk = false
	setup.EarlierRelease = false
	setup.Operations = 3
	setup.BeginEntries = true
	setup.Outside = r.IntN(setup.Nodes - setup.MinInSync + 1)
	old := New(setup)
	old.runWithout(r, nil)
	order := r.Perm(setup.Nodes)
	size := 1 + r.IntN(setup.Nodes-1)
	region, others := order[:size], order[size:]

	promoted := old.clone()
	promoted.promoteRegion(region)
	promoted.runWithout(r, others)
	old.runWithout(r, region)
	for _, i := range others { // A node stops at its first contact with the new lineage.
		promoted.nodes[i] = old.nodes[i]
		promoted.nodes[i].kill()
		promoted.nodes[i].view = new(promoted.record)
	}
	promoted.runWithout(r, nil)
	return cmp.Or(old.violation, promoted.violation, promoted.checkAllRecoveries())
}

// runWithout takes random steps while some nodes are down.
func (w *World) runWithout(r *rand.Rand, absent []int) {
	for _, i := range absent {
		w.nodes[i].kill()
	}
	odds, total := odds(r)
	for range r.IntN(5 * *steps) {
		s := w.randomStep(r, &odds, total)
		if s.op == wipe || s.op == start && slices.Contains(absent, int(s.a)) {
			continue
		}
		if w.Do(s) && w.CheckInvariants() != "" {
			return
		}
	}
}

// promoteRegion fences some nodes, and continues with them.
func (w *World) promoteRegion(region []int) {
	var promises []group.Promise
	for _, i := range region {
		w.Do(Step{op: start, a: uint8(i)})
		n := &w.nodes[i]
		n.lead = nil
		n.paused = false
		n.synced = len(n.log)
		promises = append(promises, group.Promise{Member: n.Member, Log: n.logSummary()})
	}
	w.net = nil // The gate refuses the calls of the old lineage.
	w.pending = nil
	w.operations = w.Operations // An operator has made the in-sync set smaller than min_insync.
	w.commitRecord(w.record.PromoteStandby(group.MostCurrent(promises), promotedRevision))
	w.forgetEntriesOutside(region)
	for _, i := range region {
		w.nodes[i].view = new(w.record)
		w.applyRecord(&w.nodes[i])
	}
	primary := &w.nodes[w.primary()]
	if !primary.leads() || primary.lead.Opens > primary.clock {
		w.recordViolation("%s doesn't serve at once", primary.Node)
	}
	for _, n := range w.nodes {
		if _, hasDropped := w.record.DroppedAfter(n.logSummary()); hasDropped {
			w.recordViolation("%s would halt the group", n.Node)
		}
	}
}

// forgetEntriesOutside accepts the loss of the entries that no node of the region has.
func (w *World) forgetEntriesOutside(region []int) {
	w.required = slices.Clone(w.required)
	for index, required := range w.required {
		has := func(i int) bool { return len(w.nodes[i].log) > index && w.nodes[i].log[index] == required.entry }
		if !slices.ContainsFunc(region, has) {
			w.required[index] = requiredEntry{}
		}
	}
}

func TestOrphanGetsNoPrimary(t *testing.T) {
	for i := range uint64(100) {
		r := rand.New(rand.NewPCG(*seed+i, 0))
		setup := draw(r)
		setup.OlderDisk = false
		w := New(setup)
		w.commitRecord(w.record.Orphan(promotedRevision))
		w.Do(Step{op: learn})
		if w.nodes[0].leads() {
			t.Fatal("the former primary leads")
		}
		w.runWithout(r, nil)
		if !w.record.IsOrphan() {
			t.Fatalf("seed %d: %v", *seed+i, w)
		}
	}
}
