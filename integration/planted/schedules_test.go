package planted

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// simulationBugs show that the simulation runs the code that it claims to run.
var simulationBugs = []bug{
	{"simulation/loops", "the event loops drop the value of an APPEND", "integration/faults TestCells -cells nodes,replica,fsync,slow,brief", "safety/loss", []edit{
		{"datanode/command/batcher.go", `preloads := s.batcher.preloads`,
			`if planted && len(cmds) > 0 && string(cmds[0].Args[0]) == "APPEND" { cmds[0].Args[2] = nil }; preloads := s.batcher.preloads`},
	}},
}

// schedule runs one random schedule on real nodes. The seed is appended.
const schedule = "integration/faults TestSchedules -seeds 1 -seed "

// catchingSeeds lists the bugs that a random schedule must catch too, in addition to the test in their own row. Each has a seed that was
// seen to catch it, which spares a search in every run. After a change of the schedules, -planted.search finds new seeds.
var catchingSeeds = map[string]int{
	"group/cutleaves":         789,
	"group/fewer":             1029,
	"group/fewerafter":        529,
	"group/foreverlease":      845,
	"group/forgetboot":        177,
	"group/goeson":            845,
	"group/pastsilent":        1029,
	"move/seal":               2,
	"move/unseal":             14,
	"movenode/counters":       2,
	"movenode/split-ahead":    3,
	"movenode/split-old-rows": 3,
	"movenode/successor":      62,
	"split/atomic":            3,
	"split/drop":              3,
	"split/retired":           3,
}

// beyondSchedules lists the bugs of failovers, moves and splits that no schedule is known to catch.
var beyondSchedules = []struct{ bugs, reason string }{
	{
		"group/ackearly group/ackfew group/cutshown",
		"only the model calls IsCommitted, MayAcknowledge and Joins; data nodes have their own code for these rules",
	},
	{"group/nodrift", "a simulation has one clock"},
	{"move/history move/resume move/reseal move/conflict move/covers split/origin split/conflict", "no schedule restores the metadata"},
	{"split/epoch", "no schedule forces a promotion"},
	{"control/restless", "no schedule turns failover off"},
	{"movenode/split-dropped", "no client flushes a database during a split"},
	{
		"movenode/stream-replaced movenode/stream-resent movenode/split-ranges movenode/split-garbage",
		"no seed is known; the copies are small, and end within milliseconds",
	},
	{
		"group/opensatonce group/leaseofknown group/prolong group/oncegone group/olderlease group/restartlease group/settledanyway",
		"no seed is known; a former primary must keep its lease, and miss the fencing",
	},
	{
		"group/norevision group/forgetasked group/growcommitted group/growunsynced group/growunawaited group/stuckasked control/unreached",
		"no seed is known; a fault must strike while a member is being added",
	},
	{
		"group/anyleads group/wipedstays group/firstback group/marked group/shownunsynced",
		"no seed is known; a member that lacks entries must be the best one that answers",
	},
	{"group/anyepoch group/anyheir group/lastepoch group/norenewal control/unready", "no seed is known"},
	{"move/epoch move/switch move/moveid move/undecided move/arrived move/newer movenode/split-arrivals split/pending", "no seed is known"},
}

// secondRuns returns a copy of each bug of catchingSeeds, with TestSchedules as its test.
func secondRuns(bugs []bug) (runs []bug) {
	for _, b := range bugs {
		seed, ok := catchingSeeds[b.name]
		switch {
		case *plantedSearch > 0:
			b.tests = fmt.Sprint("integration/faults TestSchedules -test.count 1 -test.timeout 0 -seeds ", *plantedSearch)
		case ok:
			b.tests = fmt.Sprint(schedule, seed)
		default:
			continue
		}
		b.says = "in the episode" // A check has failed, and not the cluster's start.
		runs = append(runs, b)
	}
	return runs
}

// TestSchedulesCoverBugs requires a seed or a reason for each bug of failovers, moves and splits that is planted in product code.
func TestSchedulesCoverBugs(t *testing.T) {
	listed := map[string]int{}
	for name := range catchingSeeds {
		listed[name]++
	}
	for _, row := range beyondSchedules {
		for name := range strings.FieldsSeq(row.bugs) {
			listed[name]++
		}
	}
	for _, b := range plantedBugs {
		area, _, _ := strings.Cut(b.name, "/")
		inModel := strings.HasSuffix(b.edits[0].file, "_test.go")
		if !slices.Contains([]string{"group", "control", "move", "movenode", "split"}, area) || inModel || strings.HasPrefix(b.tests, schedule) {
			continue
		}
		if listed[b.name] != 1 {
			t.Errorf("%s must be either in catchingSeeds or in beyondSchedules", b.name)
		}
		delete(listed, b.name)
	}
	if len(listed) > 0 {
		t.Errorf("these names are listed needlessly: %v", listed)
	}
}
