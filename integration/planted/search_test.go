package planted

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var (
	searchSeeds  = flag.Int("planted.search", 0, "the number of seeds that TestSearchSeeds tries")
	searchFrom   = flag.Int("planted.from", 1, "the first seed that TestSearchSeeds tries")
	searchThemes = flag.String("planted.themes", "", "a regular expression for the themes whose seeds TestSearchSeeds tries, such as moves|splits")
)

// TestSearchSeeds prints rows for catchingSeeds. It searches for the bugs that -planted.only selects, or else for those of failovers, moves
// and splits that have no seed.
//
// Trying each seed on each bug would take hours. So each seed runs once with all remaining bugs on, and a failure is narrowed down to one
// bug by bisection. A failure that needs several bugs, or doesn't repeat, is logged and passed over.
func TestSearchSeeds(t *testing.T) {
	if *searchSeeds == 0 {
		t.Skip("needs -planted.search")
	}
	var bugs []bug
	var remaining []string
	for _, b := range plantedBugs {
		if !b.concernsSchedules() && (*plantedOnly == "" || !b.isSelected()) {
			continue
		}
		hasSeed := catchingSeeds[b.name] != 0 || strings.HasPrefix(b.tests, schedule)
		if b.isSelected() && (!hasSeed || *plantedOnly != "") {
			remaining = append(remaining, b.name)
		}
		b.tests = schedule
		bugs = append(bugs, b)
	}
	dir := t.TempDir()
	buildPlanted(t, dir, bugs)
	for i := range *searchSeeds {
		trial := seedTrial{t: t, dir: dir, seed: *searchFrom + i}
		remaining = trial.removeCaught(remaining)
	}
	t.Logf("not caught: %s", strings.Join(remaining, " "))
}

// seedTrial runs one schedule with different sets of bugs.
type seedTrial struct {
	t    *testing.T
	dir  string // Has the test binary.
	seed int
}

// removeCaught prints the bugs that the seed catches, and returns the others.
func (s seedTrial) removeCaught(bugs []string) []string {
	for len(bugs) > 0 && s.fails(bugs...) {
		if s.fails() {
			s.t.Errorf("seed %d fails without a planted bug", s.seed)
			break
		}
		suspect := s.bisect(bugs)
		if !s.fails(suspect) {
			s.t.Logf("seed %d fails with all remaining bugs, but not with %s alone", s.seed, suspect)
			break
		}
		fmt.Printf("\t%q: %d,\n", suspect, s.seed)
		bugs = slices.DeleteFunc(bugs, func(name string) bool { return name == suspect })
	}
	return bugs
}

func (s seedTrial) bisect(bugs []string) string {
	for len(bugs) > 1 {
		half := len(bugs) / 2
		if s.fails(bugs[:half]...) {
			bugs = bugs[:half]
		} else {
			bugs = bugs[half:]
		}
	}
	return bugs[0]
}

// fails reports whether a check fails with the given bugs on.
func (s seedTrial) fails(bugs ...string) bool {
	run := "-test.run=^TestSchedules$/(" + *searchThemes + ")"
	cmd := exec.CommandContext(s.t.Context(), filepath.Join(s.dir, "faults.test"), run, "-seeds=1", fmt.Sprint("-seed=", s.seed))
	cmd.Env = append(os.Environ(), switchEnv+"="+strings.Join(bugs, " "), "TMPDIR="+s.dir)
	cmd.Dir = filepath.Join(root, "integration/faults")
	out, err := cmd.CombinedOutput()
	if err != nil && !bytes.Contains(out, []byte("--- FAIL")) {
		s.t.Fatalf("run seed %d: %v\n%s", s.seed, err, out)
	}
	return bytes.Contains(out, []byte(checkFailed))
}
