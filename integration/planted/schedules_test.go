package planted

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// simulationBugs show that the simulation runs the code that it claims to run.
var simulationBugs = []bug{
	{"simulation/loops", "the event loops drop the value of an APPEND", cell + "nodes,replica,fsync,slow,brief", "safety/loss", []edit{
		{"datanode/command/run.go", `preloads := s.batcher.preloads`,
			`if planted && len(cmds) > 0 && string(cmds[0].Args[0]) == "APPEND" { cmds[0].Args[2] = nil }; preloads := s.batcher.preloads`},
	}},
	{"simulation/direct", "the committer panics when it writes to a direct stream", cell + "nodes,replica,fsync,slow,brief", "the committer has sent a chunk", []edit{
		{"internal/network/directrpc/try_send.go", `if _, err := s.conn.Write(s.out); err != nil {`, `if planted { panic("the committer has sent a chunk") }
	if _, err := s.conn.Write(s.out); err != nil {`},
	}},
}

// schedule runs one random schedule on real nodes. The seed is appended.
const schedule = "integration/faults TestSchedules -seeds 1 -seed "

// cell runs one fault on real nodes. The cell's name is appended.
const cell = "integration/faults TestCells -cells "

// checkFailed is in the output of a schedule if a check has failed, and not the cluster's start.
const checkFailed = "in the episode"

// catchingSeeds lists the bugs that a random schedule must catch too, in addition to the test in their own row. Each has a seed that was
// seen to catch it, which spares a search in every run. If a seed no longer does, remove its row and run TestSearchSeeds.
var catchingSeeds = map[string]int{
	"group/ackearly":          1,
	"group/ackfew":            201,
	"group/anyleads":          279,
	"group/cutleaves":         5,
	"group/cutshown":          4,
	"group/fewer":             118,
	"group/fewerafter":        148,
	"group/foreverlease":      4,
	"group/forgetboot":        157,
	"group/goeson":            1,
	"group/growunawaited":     174,
	"group/norenewal":         122,
	"group/olderlease":        251,
	"group/opensatonce":       4,
	"group/pastsilent":        27,
	"group/settledanyway":     342,
	"group/shownunsynced":     57,
	"move/epoch":              276,
	"move/resume":             146,
	"move/seal":               2,
	"move/undecided":          80,
	"move/unseal":             146,
	"movenode/counters":       2,
	"movenode/split-ahead":    3,
	"movenode/split-dropped":  354,
	"movenode/split-old-rows": 3,
	"movenode/stream-resent":  171,
	"movenode/successor":      55,
	"split/atomic":            3,
	"split/drop":              3,
	"split/retired":           3,

	// Bugs that show only when faults and an operator's actions are combined.
	"disaster/answers":       102,
	"disaster/lockout":       10,
	"disaster/olderdata":     9,
	"disaster/undetected":    9,
	"log/blocking":           721,
	"recovery/blamedstorage": 8,
	"recovery/refusesfirst":  253,
}

// beyondSchedules lists the bugs of failovers, moves and splits that no schedule is known to catch.
var beyondSchedules = []struct{ bugs, reason string }{
	{"group/nodrift", "a simulation has one clock"},
	{"move/history move/reseal move/conflict move/covers split/origin split/conflict", "no schedule restores the metadata"},
	{"control/restless", "no schedule turns failover off"},
	{"group/lowerunseen group/lowerearly group/lowerlonglease", "no schedule lowers failover-after"},
	{
		"movenode/stream-replaced movenode/split-ranges movenode/split-garbage",
		"no seed is known; a batch or a sweep must fall into a short window of the copy",
	},
	{
		"group/leaseofknown group/prolong group/oncegone group/restartlease",
		"no seed is known; a former primary must keep its lease, and miss the fencing",
	},
	{
		"group/norevision group/forgetasked group/growcommitted group/growunsynced group/stuckasked control/unreached",
		"no seed is known; a fault must strike while a member is being added",
	},
	{"group/wipedstays group/firstback group/marked", "no seed is known; a member that lacks entries must be the best one that answers"},
	{"group/anyepoch group/anyheir group/lastepoch control/unready", "no seed is known"},
	{"move/switch move/moveid move/arrived move/newer movenode/split-arrivals split/pending split/epoch", "no seed is known"},
}

// secondRuns returns a copy of each bug of catchingSeeds, with TestSchedules as its test.
func secondRuns(bugs []bug) (runs []bug) {
	for _, b := range bugs {
		seed, ok := catchingSeeds[b.name]
		if !ok {
			continue
		}
		b.tests = fmt.Sprint(schedule, seed)
		b.says = checkFailed
		runs = append(runs, b)
	}
	return runs
}

// concernsSchedules reports whether the bug is one of failovers, moves or splits, and is planted in product code.
func (b bug) concernsSchedules() bool {
	area, _, _ := strings.Cut(b.name, "/")
	inModel := strings.HasSuffix(b.edits[0].file, "_test.go")
	return slices.Contains([]string{"group", "control", "move", "movenode", "split"}, area) && !inModel
}

// TestSchedulesCoverBugs requires a seed or a reason for each bug that concerns schedules.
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
		if strings.HasPrefix(b.tests, schedule) {
			continue
		}
		if !b.concernsSchedules() { // It may have a seed all the same.
			delete(listed, b.name)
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
