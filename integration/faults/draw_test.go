package faults

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/atolldb/atoll/integration/internal/workload"
)

// losesFiles are the faults of which an episode has at most one, because the guarantees cover the loss of one disk.
const losesFiles pattern = "*,*,power|files"

// slowCopyRate is the lowest rate that a move accepts, in bytes per second.
const slowCopyRate = 64 << 10

// drawSchedule returns the same schedule for the same seed and tables.
func drawSchedule(seed uint64, cells []cell) schedule {
	t := themeOf(seed)
	d := drawing{theme: t, random: newRandom(seed), cells: t.usable(cells)}
	s := schedule{seed: seed, layout: t.layout, groups: t.groups}
	s.args = []string{"--flush-grace", pick(d.random, []string{"0s", "1s", "24h"})}
	for range t.episodes {
		s.episodes = append(s.episodes, d.episode())
	}
	return s
}

// usable returns the cells that have a meaning in the theme's cluster.
func (t theme) usable(cells []cell) []cell {
	cells = pattern(t.layout).filter(cells)
	if t.groups == 1 {
		cells = slices.DeleteFunc(cells, needsTwoGroups.matches)
	}
	return cells
}

type drawing struct {
	theme
	random *rand.Rand
	cells  []cell
}

func (d drawing) episode() episode {
	e := episode{seed: d.random.Uint64(), change: pick(d.random, d.changes)}
	e.tenant = workload.Durability(d.random.IntN(int(workload.Durable) + 1))
	if d.groups > 1 {
		e.churn = oneIn(d.random, 2)
		e.copyRate = pick(d.random, []uint64{0, slowCopyRate})
		if oneIn(d.random, 6) {
			e.cancelAt = new(pick(d.random, moveSteps))
		}
	}
	for _, choice := range pick(d.random, d.sequences) {
		f := d.fault(choice)
		if losesFiles.matches(f.cell) && e.has(losesFiles) {
			continue
		}
		if len(e.faults) > 0 {
			d.follow(&f, e.faults[len(e.faults)-1], choice.steps)
		} else if e.change.request != nil && !oneIn(d.random, 8) { // One first fault in eight strikes when the request is sent.
			f.step = new(pick(d.random, e.change.steps))
		}
		e.faults = append(e.faults, f)
	}
	return e
}

func (d drawing) fault(choice faultChoice) fault {
	f := fault{cell: d.cell(pick(d.random, choice.patterns)), seed: d.random.Uint64()}
	f.onTarget = d.groups > 1 && oneIn(d.random, 2)
	if oneIn(d.random, 4) { // Some faults strike between two steps.
		f.delay = stepPause + between(d.random, time.Millisecond, stepPause)
	}
	if f.duration == lasting {
		f.length = between(d.random, workload.FailoverAfter, lastingMin)
	} else {
		f.length = between(d.random, max(choice.shortest, time.Millisecond), workload.FailoverAfter)
	}
	return f
}

// cell draws by rendezvous hashing, so that a new cell changes only the schedules that draw it.
func (d drawing) cell(p pattern) cell {
	salt := d.random.Uint64()
	rank := func(c cell) uint64 { return xxhash.Sum64String(fmt.Sprint(salt, c)) }
	return slices.MinFunc(p.filter(d.cells), func(a, b cell) int { return cmp.Compare(rank(a), rank(b)) })
}

// follow times a fault so that it strikes at one of the steps. Without steps, it strikes during the previous fault, soon after it, or in
// the failover that it causes.
func (d drawing) follow(f *fault, previous fault, steps []step) {
	if !oneIn(d.random, 4) {
		f.onTarget = previous.onTarget
	}
	if steps == nil && oneIn(d.random, 6) {
		steps = failoverSteps
	}
	if steps != nil {
		f.step = new(pick(d.random, steps))
		return
	}
	f.step = previous.step
	f.delay = previous.delay + between(d.random, 2*stepPause, previous.length+2*stepPause)
}

func newRandom(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }

func pick[T any](random *rand.Rand, list []T) T { return list[random.IntN(len(list))] }

func oneIn(random *rand.Rand, n int) bool { return random.IntN(n) == 0 }

// between draws a duration for which each order of magnitude is equally likely.
func between(random *rand.Rand, shortest, longest time.Duration) time.Duration {
	factor := math.Pow(float64(longest)/float64(shortest), random.Float64())
	return time.Duration(factor * float64(shortest)).Round(time.Millisecond)
}
