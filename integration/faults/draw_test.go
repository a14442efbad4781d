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

// linesSkippedMax is about the number of lines that a cluster logs during a change.
const linesSkippedMax = 60

// slowCopyRate is the lowest rate that a move accepts, in bytes per second.
const slowCopyRate = 64 << 10

// drawSchedule returns the same schedule for the same seed and tables.
func drawSchedule(seed uint64, cells []cell) schedule {
	t := themeOf(seed)
	random := newRandom(seed)
	s := schedule{seed: seed, layout: pick(random, t.layouts), groups: t.groups, twoRegions: t.twoRegions, held: t.held}
	d := drawing{theme: t, random: random, cells: t.usable(cells, s.layout)}
	s.args = []string{"--flush-grace", pick(random, []string{"0s", "1s", "24h"})}
	s.backups = oneIn(random, 3)
	if t.twoRegions {
		s.roundTrip = drawRoundTrip(random)
	}
	for range t.episodes {
		e := d.episode()
		s.backups = s.backups || e.change.needsBackups
		s.episodes = append(s.episodes, e)
	}
	return s
}

// drawRoundTrip draws the round trip between the regions. The limits get a share of their own.
func drawRoundTrip(random *rand.Rand) time.Duration {
	const longest = 400 * time.Millisecond
	anywhere := time.Duration(random.Int64N(int64(longest))).Round(time.Millisecond)
	return pick(random, []time.Duration{0, longest, anywhere, anywhere, anywhere})
}

// usable returns the cells that have a meaning in the theme's cluster.
func (t theme) usable(cells []cell, l layout) []cell {
	cells = pattern(l).filter(cells)
	if t.groups == 1 {
		cells = slices.DeleteFunc(cells, needsTwoGroups.matches)
	}
	if !t.twoRegions {
		cells = slices.DeleteFunc(cells, cell.needsTwoRegions)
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
	if e.change.name == drill.name {
		return e
	}
	for _, choice := range pick(d.random, d.sequences) {
		f, ok := d.fault(choice)
		if !ok || e.excludes(f) {
			continue
		}
		d.aim(&f, e, choice)
		e.faults = append(e.faults, f)
	}
	e.switchBack = e.losesRegion() && oneIn(d.random, 2)
	return e
}

// excludes reports whether the guarantees don't cover a further fault.
func (e episode) excludes(f fault) bool {
	return losesFiles.matches(f.cell) && e.has(losesFiles) || f.duration == prolonged && e.has(prolongedFaults)
}

// aim chooses when a fault strikes in an episode.
func (d drawing) aim(f *fault, e episode, choice faultChoice) {
	switch {
	case len(e.faults) > 0:
		d.follow(f, e.faults[len(e.faults)-1], choice.steps)
	case choice.steps != nil:
		f.step = new(pick(d.random, choice.steps))
	case e.change.steps != nil && !oneIn(d.random, 8): // One first fault in eight strikes when the request is sent.
		f.step = new(pick(d.random, append([]step{someLine}, e.change.steps...)))
	}
	if f.step != nil && f.step.name == someLine.name && f.skip == 0 {
		f.skip = d.random.IntN(linesSkippedMax)
	}
	f.delay += choice.delay
}

// fault returns false if the layout has no cell for the choice.
func (d drawing) fault(choice faultChoice) (f fault, ok bool) {
	candidates := choice.cells(pick(d.random, choice.patterns), d.cells)
	if len(candidates) == 0 {
		return f, false
	}
	f = fault{cell: d.cell(candidates), seed: d.random.Uint64()}
	f.onTarget = d.groups > 1 && oneIn(d.random, 2)
	if oneIn(d.random, 4) { // Some faults strike between two steps.
		f.delay = stepPause + between(d.random, time.Millisecond, stepPause)
	}
	if f.duration == brief {
		f.length = between(d.random, max(choice.shortest, time.Millisecond), workload.FailoverAfter)
	} else {
		f.length = f.shortestLasting(between(d.random, max(choice.shortest, workload.FailoverAfter), max(choice.shortest, lastingMin)))
	}
	return f, true
}

// cell draws by rendezvous hashing, so that a new cell changes only the schedules that draw it.
func (d drawing) cell(candidates []cell) cell {
	salt := d.random.Uint64()
	rank := func(c cell) uint64 { return xxhash.Sum64String(fmt.Sprint(salt, c)) }
	return slices.MinFunc(candidates, func(a, b cell) int { return cmp.Compare(rank(a), rank(b)) })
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
	f.skip = previous.skip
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
