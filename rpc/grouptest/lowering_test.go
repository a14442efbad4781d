package grouptest

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// In each schedule, A is replaced while it holds a lease from B, and never learns of that. The metadata leader tries to lower
// failover_after, and to fail over, as early as it may. A step that the protocol forbids has no effect.
func TestLoweringSchedules(t *testing.T) {
	const a, b = 0, 1
	wait := func(ms uint16) []Step { return []Step{{op: pass, n: ms}} }
	lower := []Step{{op: retime, n: 1000}}
	aLearns := []Step{{op: learn, a: a}}
	aAsks := []Step{{op: ask, a: a}}
	finish := []Step{{op: shorten}, {op: commit}}
	leaseFromB := []Step{{op: ship, a: a, b: b}}
	electB := []Step{{op: end, a: b}, {op: choose}, {op: commit}, {op: learn, a: b}, {op: ask, a: b}}
	for name, schedule := range map[string][]Step{
		"the primary never learns the value": slices.Concat(lower, aAsks, wait(10_000), finish, leaseFromB, electB, wait(1000)),
		"the primary misses the last stage":  slices.Concat(lower, aLearns, aAsks, wait(10_000), finish, leaseFromB, electB, wait(1000)),
		"only the successor learns the value": slices.Concat(
			lower, wait(10_000), leaseFromB, electB, finish, wait(1000), []Step{{op: end, a: b, n: 1}}, electB),
		"the primary knows only a cancelled request": slices.Concat(
			lower, aLearns, aAsks, []Step{{op: retime, n: 10_000}}, aLearns, lower, wait(10_000), finish, leaseFromB, electB, wait(1000)),
	} {
		t.Run(name, func(t *testing.T) {
			v := &Violation{Setup: &Setup{Nodes: 2, MinInSync: 1, Epochs: 4, Operations: 3, FailoverAfter: 10 * time.Second, instant: true}}
			v.Steps, v.Why = v.replay(schedule)
			if v.Why != "" {
				t.Fatal(v)
			}
			if !slices.Contains(v.Steps, Step{op: ask, a: b}) {
				t.Errorf("B never became the primary%v", v)
			}
		})
	}
}

// Random schedules in which an operator keeps changing failover_after, time passes quickly, and records arrive late.
func TestRandomLowering(t *testing.T) {
	odds := weights
	odds[retime], odds[shorten] = 15, 150
	odds[pass], odds[ask] = 150, 60
	odds[learn], odds[write] = 60, 10
	total := 0
	for _, n := range odds {
		total += n
	}
	for i := range uint64(cmp.Or(*schedules, sizetest.Pick(t, 500, 20_000))) {
		r := rand.New(rand.NewPCG(*seed+i, 0))
		setup := draw(r)
		setup.FailoverAfter = 3 * time.Second
		setup.Operations = 8
		setup.OlderDisk = false
		setup.instant = r.IntN(2) == 0
		if v := simulate(r, setup, odds, total, *steps); v != nil {
			t.Fatalf("seed %d: %v", *seed+i, v)
		}
	}
}
