package faults

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/atolldb/atoll/integration/internal/workload"
)

// schedule is everything that happens to one cluster.
type schedule struct {
	seed    uint64
	layout  layout
	groups  int
	backups bool // They are scheduled from the start.
	held    bool // The cluster has the format version of the last release, until an episode finishes the upgrade.

	twoRegions bool
	roundTrip  time.Duration // Between the regions.

	args     []string // Further flags of the data nodes.
	episodes []episode
	mustFork bool // It is an error if no episode needs `meta recover`.
}

// episode is a change, and the faults that strike during it. Either may be missing.
type episode struct {
	seed       uint64
	change     change
	tenant     workload.Durability // Roles refer to the group of this tenant, which is also the one that moves or splits.
	cancelAt   *step               // If it is not nil, the operator cancels the move or split there.
	copyRate   uint64              // Bytes per second of the move or split. 0 is the default, with which the copy takes no time.
	churn      bool                // A client flushes a database during the copy.
	switchBack bool                // After a failback, the operator makes the former region active again at once.
	faults     []fault
	mustBeHit  bool // It is an error if nothing uses the broken part.
}

// fault is a cell with a time.
type fault struct {
	cell
	seed     uint64
	onTarget bool  // The role refers to the other group, which is the target of a move.
	step     *step // If it is nil, the delay counts from the start of the episode.
	skip     int   // How often the step is passed before.
	delay    time.Duration
	length   time.Duration // The only fault of an episode may last longer: see lastingMin.
}

// shortestLasting returns the usual length of a lasting fault, unless the manner needs more time to show.
func (f fault) shortestLasting(usual time.Duration) time.Duration {
	if f.matchesAny("*,*,*,crawls") {
		return crawlingMin
	}
	return usual
}

func (s schedule) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "seed %d: %s, groups: %d, metadata nodes: %d, flags: %v", s.seed, s.layout, s.groups, s.metadataNodes(), s.args)
	if s.twoRegions {
		fmt.Fprintf(&text, ", two regions %v apart", s.roundTrip)
	}
	if s.held {
		text.WriteString(", held")
	}
	if s.backups {
		text.WriteString(", with backups")
	}
	for i, e := range s.episodes {
		fmt.Fprintf(&text, "\n%d. %v", i+1, e)
	}
	return text.String()
}

func (e episode) String() string {
	parts := []string{fmt.Sprintf("%s (tenant %v)", e.change.name, e.tenant)}
	if e.copyRate != 0 {
		parts = append(parts, "slow copy")
	}
	if e.churn {
		parts = append(parts, "with a flush")
	}
	if e.cancelAt != nil {
		parts = append(parts, "canceled at "+e.cancelAt.name)
	}
	if e.switchBack {
		parts = append(parts, "switching back")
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
	if f.skip > 0 {
		origin += fmt.Sprint("#", f.skip)
	}
	return fmt.Sprintf("%s at %s+%v for %v", text, origin, f.delay, f.length)
}

func (e episode) has(p pattern) bool {
	return slices.ContainsFunc(e.faults, func(f fault) bool { return p.matches(f.cell) })
}

// losesRegion reports whether the active region is out of reach until an operator has acted, or loses its files.
func (e episode) losesRegion() bool {
	return e.has("*,active-region,*,*,prolonged") || e.has("*,active-region,files")
}

// changesRegion reports whether the standby region may become active in the episode.
func (e episode) changesRegion() bool {
	return e.change.name == regionSwitch.name || e.losesRegion() || e.has("*,group,*,*,prolonged")
}

// isHarmless reports whether no client of the active region may notice a fault.
func (e episode) isHarmless(f fault) bool {
	return logFaults.matches(f.cell) || f.matchesAny(standbys, "*,active-region,other-region") && !e.changesRegion()
}

// harmful returns the faults that aren't harmless.
func (e episode) harmful() []fault { return slices.DeleteFunc(slices.Clone(e.faults), e.isHarmless) }

func (s schedule) groupSize() int {
	if s.layout == singleServer {
		return 1
	}
	return groupSize
}

// metadataNodes returns the number in each region. It is 1 unless the schedule tells metadata nodes apart, because idle nodes cost
// processor time too.
func (s schedule) metadataNodes() int {
	needsThree := func(e episode) bool {
		return e.has("*,leader|follower|standby-meta|all") || e.has("*,*,to-leader|to-follower") || e.change.name == leaderChange.name
	}
	if s.layout == servers || s.layout == separateNodes && slices.ContainsFunc(s.episodes, needsThree) {
		return 3
	}
	return 1
}

// scheduleOf returns the schedule that has only one cell.
func scheduleOf(c cell, seed uint64) schedule {
	f := fault{cell: c, seed: seed, length: briefTime}
	if c.duration != brief {
		f.length = f.shortestLasting(lastingMin)
	}
	// A data node calls any one metadata node, so its link to a certain one may be idle.
	const mayBeIdle pattern = "nodes,primary|replica,to-leader|to-follower"
	e := episode{seed: seed, change: noChange, faults: []fault{f}, mustBeHit: c.duration == lasting && !mayBeIdle.matches(c)}
	s := schedule{seed: seed, layout: c.layout, groups: 1, episodes: []episode{e}}
	if needsTwoGroups.matches(c) {
		s.groups = 2
	}
	if needsLogLines.matches(c) { // See causeLogLines.
		s.args = []string{"--log-level", "debug"}
	}
	if c.needsTwoRegions() {
		s.twoRegions = true
		s.roundTrip = drawRoundTrip(newRandom(xxhash.Sum64String(fmt.Sprint(seed, c))))
	}
	return s
}
