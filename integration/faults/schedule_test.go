package faults

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/integration/internal/workload"
)

// schedule is everything that happens to one cluster.
type schedule struct {
	seed     uint64
	layout   layout
	groups   int
	episodes []episode
}

// episode is a change, and the faults that strike during it. Either may be missing.
type episode struct {
	seed      uint64
	change    change
	tenant    workload.Durability // Roles refer to the group of this tenant, which is also the one that moves or splits.
	cancelAt  *step               // If it is not nil, the operator cancels the move or split there.
	faults    []fault
	mustBeHit bool // It is an error if nothing uses the broken part.
}

// fault is a cell with a time.
type fault struct {
	cell
	seed     uint64
	onTarget bool  // The role refers to the other group, which is the target of a move.
	step     *step // If it is nil, the delay counts from the start of the episode.
	delay    time.Duration
	length   time.Duration // The only fault of an episode may last longer: see lastingMin.
}

func (s schedule) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "seed %d: %s, groups: %d, metadata nodes: %d", s.seed, s.layout, s.groups, s.metadataNodes())
	for i, e := range s.episodes {
		fmt.Fprintf(&text, "\n%d. %v", i+1, e)
	}
	return text.String()
}

func (e episode) String() string {
	parts := []string{fmt.Sprintf("%s (tenant %v)", e.change.name, e.tenant)}
	if e.cancelAt != nil {
		parts = append(parts, "canceled at "+e.cancelAt.name)
	}
	for _, f := range e.faults {
		parts = append(parts, f.String())
	}
	return strings.Join(parts, "; ")
}

func (f fault) String() string {
	text := f.cell.String()
	if f.onTarget {
		text += " in the target group"
	}
	origin := "start"
	if f.step != nil {
		origin = f.step.name
	}
	return fmt.Sprintf("%s at %s+%v for %v", text, origin, f.delay, f.length)
}

func (e episode) has(p pattern) bool {
	return slices.ContainsFunc(e.faults, func(f fault) bool { return p.matches(f.cell) })
}

// metadataNodes returns 1 unless the schedule tells metadata nodes apart, because idle nodes cost processor time too.
func (s schedule) metadataNodes() int {
	needsThree := func(e episode) bool {
		return e.has("*,leader|follower|all") || e.has("*,*,to-leader|to-follower") || e.change.name == leaderChange.name
	}
	if s.layout == servers || slices.ContainsFunc(s.episodes, needsThree) {
		return 3
	}
	return 1
}

// scheduleOf returns the schedule that has only one cell.
func scheduleOf(c cell, seed uint64) schedule {
	f := fault{cell: c, seed: seed, length: briefTime}
	if c.duration == lasting {
		f.length = lastingMin
	}
	// A data node calls any one metadata node, so its link to a certain one may be idle.
	const mayBeIdle pattern = "nodes,primary|replica,to-leader|to-follower"
	e := episode{seed: seed, change: noChange, faults: []fault{f}, mustBeHit: c.duration == lasting && !mayBeIdle.matches(c)}
	return schedule{seed: seed, layout: c.layout, groups: 1, episodes: []episode{e}}
}

// theme is a kind of random schedule. Successive seeds take the themes in rotation.
type theme struct {
	name     string
	layout   layout
	groups   int
	episodes int
	changes  []change
}

var themes = []theme{
	{"servers", servers, 1, 3, []change{noChange, noChange, noChange, switchover, leaderChange}},
	{"failovers", separateNodes, 1, 3, []change{noChange, noChange, noChange, switchover}},
	{"moves", separateNodes, 2, 2, []change{move}},
	{"splits", separateNodes, 2, 2, []change{split, split, split, move}},
}

func themeOf(seed uint64) theme { return themes[seed%uint64(len(themes))] }

// patternSet is a list of patterns. A draw takes one of them, and then one of its cells.
type patternSet []pattern

// Most cells are links, and most bugs need a change of the primary or of the in-sync set. Uniform draws would waste most episodes.
var (
	anyFault = patternSet{
		"*",
		"*,*,process|disk*|fsync|power|files",
		"*,*primary",
		"*,*primary|replica,files|power",
		"*,*primary,process|all-links|group-links,fails|hangs",
		"*,group|metadata|all",
	}
	// A lag makes the members' logs differ, and a crash then makes the cluster choose among them.
	lags = patternSet{
		"*,*primary,group-links|all-links,fails|hangs",
		"*,replica,to-*primary|group-links,fails|hangs",
		"*,*primary|replica,fsync|to-metadata,hangs",
		"*,leader|metadata,process,fails|hangs",
	}
	crashes = patternSet{
		"*,*primary,process,fails",
		"*,*primary,power|files",
		"*,replica,process|power|files,fails|cut|wiped",
		"*,group|all,power",
	}
)

// losesFiles are the faults of which an episode has at most one, because the guarantees cover the loss of one disk.
const losesFiles pattern = "*,*,power|files"

// drawSchedule returns the same schedule for the same seed and tables.
func drawSchedule(seed uint64, cells []cell) schedule {
	t := themeOf(seed)
	d := drawing{theme: t, random: newRandom(seed), cells: pattern(t.layout).filter(cells)}
	s := schedule{seed: seed, layout: t.layout, groups: t.groups}
	for range t.episodes {
		s.episodes = append(s.episodes, d.episode())
	}
	return s
}

type drawing struct {
	theme
	random *rand.Rand
	cells  []cell
}

func (d drawing) episode() episode {
	e := episode{seed: d.random.Uint64(), change: pick(d.random, d.changes)}
	e.tenant = workload.Durability(d.random.IntN(int(workload.Durable) + 1))
	if d.groups > 1 && oneIn(d.random, 6) {
		e.cancelAt = new(pick(d.random, moveSteps))
	}
	sequence := pick(d.random, [][]patternSet{{anyFault}, {anyFault}, {anyFault, anyFault}, {lags, crashes}, {lags, crashes}, {lags, crashes, anyFault}})
	for _, u := range sequence {
		f := d.fault(u)
		if losesFiles.matches(f.cell) && e.has(losesFiles) {
			continue
		}
		if len(e.faults) > 0 {
			d.follow(&f, e.faults[len(e.faults)-1])
		} else if e.change.request != nil {
			f.step = new(pick(d.random, e.change.steps))
		}
		e.faults = append(e.faults, f)
	}
	return e
}

func (d drawing) fault(u patternSet) fault {
	f := fault{cell: pick(d.random, pick(d.random, u).filter(d.cells)), seed: d.random.Uint64()}
	f.onTarget = d.groups > 1 && oneIn(d.random, 2)
	if oneIn(d.random, 4) { // Some faults strike between two steps.
		f.delay = stepPause + between(d.random, time.Millisecond, stepPause)
	}
	if f.duration == lasting {
		f.length = between(d.random, workload.FailoverAfter, lastingMin)
	} else {
		f.length = between(d.random, time.Millisecond, workload.FailoverAfter)
	}
	return f
}

// follow times a fault so that it strikes during the previous one, soon after it, or in the failover that it causes.
func (d drawing) follow(f *fault, previous fault) {
	if !oneIn(d.random, 4) {
		f.onTarget = previous.onTarget
	}
	if oneIn(d.random, 4) {
		f.step = new(pick(d.random, failoverSteps))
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
