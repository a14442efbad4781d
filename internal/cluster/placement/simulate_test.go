package placement

import (
	"flag"
	"hash/maphash"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var (
	schedules = flag.Int("schedules", 0, "number of random schedules; 0 chooses by tier")
	depth     = flag.Int("depth", 0, "length of the schedules that are all searched; 0 chooses by tier")
)

const scheduleSteps = 1500

// TestSimulate runs random schedules. Each draws its own weights for the steps, so that some schedules starve a step
// and others are dominated by it.
//
// It shares its model with TestSearch: two groups with lagging views and replicas, late messages, restarts, failovers,
// leases, forced failovers and restored metadata. Where both a seal and the metadata are lost, it checks only that no
// acknowledged write is dropped and that the conflict is reported. It models neither the rows' transfer nor clients.
func TestSimulate(t *testing.T) {
	seed, steps := seedtest.Seed(t), allSteps(true)
	n := *schedules
	if n == 0 {
		n = sizetest.Pick(t, 1000, 10_000)
	}
	faults, moved, assigned := regexp.MustCompile("abort|restore|fails|forced|restarts"), 0, 0
	for i := range n {
		random := rand.New(rand.NewPCG(seed, uint64(i)))
		var urn []step
		for _, s := range steps {
			weights := []int{4, 16, 32, 64}
			if faults.MatchString(s.name) {
				weights = []int{0, 0, 1, 2} // Frequent faults would let no move finish.
			}
			urn = append(urn, slices.Repeat([]step{s}, weights[random.IntN(len(weights))])...)
		}
		w := newWorld(budget{writes: 30, moves: 8, failovers: int8(random.IntN(4)), forced: int8(random.IntN(4) / 3), restores: int8(random.IntN(5) / 3)})
		var schedule []string
		if i%3 == 0 {
			schedule = []string{"(both groups have copies, and the source's seal is not replicated)"}
			w.arriveBeforeDisaster()
		}
		for range scheduleSteps {
			s, before := urn[random.IntN(len(urn))], w
			if s.do(&w); w == before {
				continue
			}
			schedule = append(schedule, s.name)
			if why := w.violation(); why != "" {
				t.Fatalf("%s, after %d schedules:\n%s", why, i+1, strings.Join(schedule, "\n"))
			}
		}
		if len(w.now.placement.GetPast()) > 1 {
			moved++
		}
		if w.now.placement.GetAssignment() != nil {
			assigned++
		}
	}
	t.Logf("of %d schedules, %d changed the owner at least twice and %d ended with an assignment", n, moved, assigned)
	if n >= 1000 && (moved < n/10 || assigned == 0) {
		t.Error("too few schedules got that far")
	}
}

// TestSearch visits every state that a short schedule can reach, breadth first, so a failure shows a shortest schedule.
func TestSearch(t *testing.T) {
	for name, c := range map[string]struct {
		budget      budget
		replicas    bool
		quick, long int
	}{
		"moves":     {budget{writes: 1, moves: 2}, false, 14, 20},
		"replicas":  {budget{writes: 1, moves: 1}, true, 12, 18},
		"failovers": {budget{writes: 1, moves: 1, failovers: 1}, false, 12, 18},
		"forced":    {budget{writes: 1, moves: 1, forced: 1}, false, 12, 18},
		"restores":  {budget{writes: 1, moves: 1, restores: 1}, false, 12, 16},
	} {
		t.Run(name, func(t *testing.T) {
			limit := *depth
			if limit == 0 {
				limit = sizetest.Pick(t, c.quick, c.long)
			}
			search(t, newWorld(c.budget), allSteps(c.replicas), limit)
		})
	}
}

func search(t *testing.T, start world, steps []step, limit int) {
	type path struct {
		before *path
		step   string
	}
	type state struct {
		world
		path *path
	}
	seed := maphash.MakeSeed()
	level, seen := []state{{world: start}}, map[uint64]bool{}
	for range limit {
		var next []state
		var w world
		for _, from := range level {
			for _, s := range steps {
				w = from.world
				if s.do(&w); w == from.world {
					continue
				}
				sum := maphash.Comparable(seed, w)
				if seen[sum] {
					continue
				}
				seen[sum] = true
				to := state{w, &path{from.path, s.name}}
				if why := w.violation(); why != "" {
					var schedule []string
					for p := to.path; p != nil; p = p.before {
						schedule = slices.Insert(schedule, 0, p.step)
					}
					t.Fatalf("%s:\n%s", why, strings.Join(schedule, "\n"))
				}
				next = append(next, to)
			}
		}
		level = next
	}
	t.Logf("%d states within %d steps; %d of them at the last", len(seen), limit, len(level))
}
