package grouptest

import (
	"cmp"
	"math/rand/v2"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// Random schedules in which nodes become standbys and active again, and the primary waits for replicas that trail it.
func TestRandomStandbys(t *testing.T) {
	for i := range uint64(cmp.Or(*schedules, sizetest.Pick(t, 1000, 10_000))) {
		r := rand.New(rand.NewPCG(*seed+i, 0))
		setup := draw(r)
		setup.EarlierRelease = false
		setup.Outside = r.IntN(setup.Nodes - setup.MinInSync + 1)
		setup.instant = r.IntN(2) == 0
		odds, total := odds(r)
		odds[setStandbys] = 5 << r.IntN(5)
		odds[awaitDistant] = 100 << r.IntN(4)
		total += odds[setStandbys] + odds[awaitDistant]
		if v := simulate(r, setup, odds, total, *steps); v != nil {
			t.Fatalf("seed %d: %v", *seed+i, v)
		}
	}
}

// B and C lack an acknowledged write. While the primary waits for B, neither may become its successor.
func TestDistantReplicaJoinsWithAllEntries(t *testing.T) {
	const a, b, c = 0, 1, 2
	for _, successor := range []uint8{b, c} {
		v := &Violation{Setup: &Setup{Nodes: 3, MinInSync: 1, Outside: 2, Entries: 1, Epochs: 2, Faults: 1, instant: true}}
		v.Steps, v.Why = v.replay([]Step{
			{op: write, a: a, n: uint16(replicated)}, {op: ship, a: a, b: b}, {op: ship, a: a, b: c},
			{op: awaitDistant, a: a, b: b}, {op: decide, a: a}, {op: commit},
			{op: kill, a: a}, {op: lost, a: a}, {op: end, a: successor}, {op: choose}, {op: commit},
		})
		if v.Why != "" {
			t.Error(v)
		}
	}
}
