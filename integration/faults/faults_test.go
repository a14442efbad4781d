package faults

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var (
	firstSeed   = flag.Uint64("seed", 1, "the seed of TestCells, and the first seed of TestSchedules")
	seedCount   = flag.Uint64("seeds", 0, "the number of seeds of TestSchedules; 0 means 100 in the long tier")
	chosenCells = flag.String("cells", "", "a pattern for the cells of TestCells, such as '*,primary,fsync|disk-*'; empty lets the tier decide")
	strict      = flag.Bool("strict", false, "fail at known failures too")
)

func TestMain(m *testing.M) { cluster.Main(m) }

// quickCells and mediumCells together have every row of every table.
var (
	quickCells = []pattern{
		"nodes,primary,process,fails,brief",
		"nodes,replica,fsync,hangs,brief",
		"servers,leading-primary,all-links,hangs,lasting",
	}
	mediumCells = []pattern{
		"nodes,leader,to-replica,flaps,lasting",
		"nodes,primary,to-metadata,slow,brief",
		"nodes,primary,group-links|metadata-links,hangs,brief",
		"nodes,primary,files,older-rebooted,brief",
		"nodes,primary,files,cloned,brief",
		"nodes,primary,disk-write,fails,lasting",
		"nodes,replica,disk-read,hangs,lasting",
		"servers,leading-primary,disk,full,lasting",
		"nodes,primary,disk,in-reserve,lasting",
		"nodes,replica,files,older|wiped,brief",
		"nodes,replica,to-primary,refuses,lasting",
		"nodes,replica,to-all|from-all,fails,brief",
		"nodes,leader,to-follower,hangs,brief",
		"nodes,follower,to-leader,fails,brief",
		"nodes,replicas|metadata,process,fails,brief",
		"nodes,group,other-group,fails,brief",
		"servers,replica,to-leading-primary,slow,brief",
		"servers,all,power,cut,brief",
		"single,active-region,other-region,hangs,prolonged",
		"single,standby-region,fsync,crawls,lasting",
		"nodes,standby,process,fails,brief",
		"nodes,standby-meta,log,hangs,brief",
	}
)

func selectCells(all []cell, patterns ...pattern) (cells []cell) {
	for _, p := range patterns {
		cells = append(cells, p.filter(all)...)
	}
	return cells
}

// longCells returns the cells of the long tier. Those with two regions cost several times more, so a seed chooses a part of them.
func longCells(all []cell, seed uint64) []cell {
	const sampledOneIn = 6
	random := newRandom(seed)
	return slices.DeleteFunc(slices.Clone(all), func(c cell) bool { return c.needsTwoRegions() && !oneIn(random, sampledOneIn) })
}

// TestCells gives each cell a cluster of its own. If all cells run, it also fails at each known failure that has not occurred.
func TestCells(t *testing.T) {
	all := allCells()
	cells := longCells(all, *firstSeed)
	switch {
	case *chosenCells != "":
		cells = selectCells(all, pattern(*chosenCells))
	case sizetest.Quick(t):
		cells = selectCells(all, quickCells...)
	case !sizetest.Long(t):
		cells = selectCells(all, slices.Concat(quickCells, mediumCells)...)
	}
	if len(cells) == 0 {
		t.Fatalf("no cell matches %q", *chosenCells)
	}
	tally := newTally(t)
	var ran atomic.Int64
	t.Cleanup(func() { tally.report(t, int(ran.Load()) == len(all)) })
	for _, c := range cells {
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			ran.Add(1)
			simulate(t, scheduleOf(c, *firstSeed), tally, "-run TestCells -cells "+c.String())
		})
	}
}

// TestChanges requires that each change reaches all its steps, and loses nothing, if there is no fault. In schedules a change may fail.
func TestChanges(t *testing.T) {
	tally := newTally(t)
	run := func(t *testing.T, s schedule, changes ...change) {
		s.seed = *firstSeed
		for i, c := range changes {
			s.episodes = append(s.episodes, episode{seed: uint64(i), change: c})
		}
		simulate(t, s, tally, "-run "+t.Name())
	}
	t.Run("groups", func(t *testing.T) {
		run(t, schedule{layout: separateNodes, groups: 2}, move, split, switchover, leaderChange)
	})
	t.Run("tools", func(t *testing.T) {
		sizetest.MediumOrLong(t)
		s := schedule{layout: singleServer, groups: 1, twoRegions: true, backups: true, held: true}
		run(t, s, upgradeFinish, save, backup, restoreCopy, export, regionSwitch)
	})
}

// TestSchedules runs one random schedule for each seed.
func TestSchedules(t *testing.T) {
	count := *seedCount
	if count == 0 {
		sizetest.LongOnly(t)
		count = 100
	}
	cells := allCells()
	tally := newTally(t)
	t.Cleanup(func() { tally.report(t, false) })
	for i := range count {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(themeOf(seed).name, "-", seed), func(t *testing.T) {
			if flag.Lookup("test.failfast").Value.String() != "true" { // It doesn't stop parallel tests.
				t.Parallel()
			}
			simulate(t, drawSchedule(seed, cells), tally, "-run TestSchedules -seeds 1")
		})
	}
}

// simulate runs a schedule until its end, or until a finding that would spoil the later episodes.
func simulate(t *testing.T, s schedule, tally tally, selection string) {
	t.Cleanup(func() { // This runs outside the simulation, and so also after a panic or a freeze.
		if t.Failed() {
			t.Logf("%v\nto repeat it: go test ./integration/faults %s -seed %d -strict=%t -count 10 -failfast", s, selection, s.seed, *strict)
		}
	})
	simulation.RunWithSeed(t, s.seed, func(t *testing.T) {
		b := startTestbed(t, s)
		for _, e := range s.episodes {
			found := b.play(e)
			tally.judge(t, e, found)
			if t.Failed() || slices.ContainsFunc(found, func(f finding) bool { return !f.check.transient() }) {
				return
			}
		}
		b.checkStores()
		tally.judge(t, s.episodes[len(s.episodes)-1], b.findings.take())
		for _, tenant := range b.load.Tenants {
			t.Log(tenant.Summary())
		}
		if b.recoveries > 0 {
			t.Logf("meta recover was needed in %d of the episodes", b.recoveries)
		} else if s.mustFork {
			t.Error("the metadata has not forked")
		}
	})
}

// tally counts known failures. Each simulation is a process, so it leaves a file for each of them in a shared directory.
type tally struct{ dir string }

func newTally(t *testing.T) tally {
	const variable = "ATOLL_FAULTS_TALLY"
	if os.Getenv(variable) == "" {
		t.Setenv(variable, t.TempDir())
	}
	return tally{os.Getenv(variable)}
}

// judge fails the test at each finding that no known failure explains.
func (y tally) judge(t *testing.T, e episode, found []finding) {
	for _, f := range found {
		row := slices.IndexFunc(knownFailures, func(k knownFailure) bool { return k.explains(f, e) })
		if row < 0 || *strict {
			t.Errorf("%s: %s\nin the episode: %v", f.check, f.text, e)
			continue
		}
		t.Logf("known failure of %s: %s", f.check, f.text)
		name := fmt.Sprint(row, " ", strings.ReplaceAll(t.Name(), "/", " "))
		cluster.Must(t, os.WriteFile(filepath.Join(y.dir, name), nil, 0o600))
	}
}

func (y tally) report(t *testing.T, complete bool) {
	for row, k := range knownFailures {
		runs, err := filepath.Glob(filepath.Join(y.dir, fmt.Sprint(row, " *")))
		cluster.Must(t, err)
		if len(runs) > 0 {
			t.Logf("known failure in %d runs: %s %v: %s", len(runs), k.cells, k.checks, k.reason)
		} else if complete && !k.rare && !*strict {
			t.Errorf("%s no longer fails %v: remove its row from knownFailures", k.cells, k.checks)
		}
	}
}

// TestTables checks that no pattern is dead, and that the medium tier has every row of every table.
func TestTables(t *testing.T) {
	all := allCells()
	t.Logf("%d cells", len(all))
	patterns := slices.Concat(quickCells, mediumCells, mayBeProlonged, []pattern{needsBulkWrites, needsColdReads, needsLogLines, losesNothing, erasesLog})
	for _, k := range knownFailures {
		patterns = append(patterns, k.cells)
	}
	for _, p := range patterns {
		if !slices.ContainsFunc(all, p.matches) {
			t.Errorf("%s matches no cell", p)
		}
	}
	for _, theme := range themes {
		var usable []cell
		for _, l := range theme.layouts {
			usable = append(usable, theme.usable(all, l)...)
		}
		for _, choice := range slices.Concat(theme.sequences...) {
			for _, p := range choice.patterns {
				if len(choice.cells(p, usable)) == 0 {
					t.Errorf("%s matches no cell of the theme %s", p, theme.name)
				}
			}
		}
	}
	sample := selectCells(all, slices.Concat(quickCells, mediumCells)...)
	for _, c := range all {
		for i, field := range strings.Split(c.String(), ",") {
			if !slices.ContainsFunc(sample, pattern(strings.Repeat("*,", i)+field).matches) {
				t.Fatalf("the medium tier has no cell with %s", field)
			}
		}
	}
	for seed := range uint64(len(themes)) {
		first, second := drawSchedule(seed, all), drawSchedule(seed, all)
		if first.String() != second.String() {
			t.Errorf("one seed gives two schedules:\n%v\n%v", first, second)
		}
	}
}
