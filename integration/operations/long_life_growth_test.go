package operations

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

const (
	// growthPercentMax is how much the peak of a size may rise from the first half of the test to the second. A steady leak exceeds it
	// if it adds more in half of the test than the size has without the leak.
	growthPercentMax = 50
	// goroutineGrowthMax is how many goroutines of each kind all nodes together may gain.
	goroutineGrowthMax = 5
	// electionBytes is what an election adds to the metadata, which records the last 1,024 of them (lineage.SegmentsMax). Each step causes
	// an election, so the metadata grows throughout the test.
	electionBytes = 26
)

// lifeGrowth checks that sizes level off. The longest period for which anything is retained is much shorter than half of the test.
type lifeGrowth struct {
	t     *testing.T
	dirs  map[string]string   // By the name in messages.
	peaks [2]map[string]int64 // Of each half of the test.
	terms [2]uint64           // The Raft term at the end of each half.

	goroutines map[string][]int // By their kind, with a count for each call of measure.
}

func newLifeGrowth(t *testing.T, nodes []*cluster.Process, backups string) *lifeGrowth {
	g := &lifeGrowth{t: t, dirs: map[string]string{}, peaks: [2]map[string]int64{{}, {}}, goroutines: map[string][]int{}}
	for _, dir := range []string{"backups", "log", "metadata", "saves", "tables"} {
		g.dirs["the destination's "+dir] = filepath.Join(backups, dir)
	}
	for _, p := range nodes {
		if p.Kind == "meta" { // Raft's log is bounded by a count that the test doesn't reach. See also checkPastUsageBounds.
			continue
		}
		for _, dir := range []string{"data", "data/autosaves", "data/generations"} {
			g.dirs[filepath.Join(p.Computer.Name, dir)] = filepath.Join(p.Dir, dir)
		}
	}
	return g
}

func (g *lifeGrowth) measure(day int, term uint64) {
	half := (day - 1) * 2 / lifeDays
	g.terms[half] = term
	peaks := g.peaks[half]
	record := func(name string, size int64) { peaks[name] = max(peaks[name], size) }
	for kind, count := range countGoroutines(g.t) {
		g.goroutines[kind] = append(g.goroutines[kind], count)
	}
	for name, dir := range g.dirs {
		files, bytes, err := treeSize(dir)
		cluster.Must(g.t, err)
		record("files in "+name, files)
		record("bytes in "+name, bytes)
	}
}

// treeSize ignores the files that a node deletes meanwhile.
func treeSize(dir string) (files, bytes int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil && !info.IsDir() {
			files++
			bytes += info.Size()
		}
		return err
	})
	return files, bytes, err
}

// countGoroutines counts the goroutines of the connections between nodes apart from the others. Their number varies by about 40 with
// the outcome of each election, which would hide a small leak elsewhere.
func countGoroutines(t *testing.T) map[string]int {
	var profile strings.Builder
	cluster.Must(t, pprof.Lookup("goroutine").WriteTo(&profile, 1))
	_, stacks, _ := strings.Cut(profile.String(), "\n")
	counts := map[string]int{}
	for stack := range strings.SplitSeq(strings.TrimSpace(stacks), "\n\n") {
		var count int
		_, err := fmt.Sscan(stack, &count)
		cluster.Must(t, err)
		if strings.Contains(stack, "google.golang.org/grpc") || strings.Contains(stack, "(*NetworkTransport).handleConn") {
			counts["connections' goroutines"] += count
		} else {
			counts["other goroutines"] += count
		}
	}
	return counts
}

// checkGoroutines requires that the last third of the counts so far comes back to the median of the first third. It must be called
// before the first reboot, because the goroutines of a simulated process outlast a power cut.
func (g *lifeGrowth) checkGoroutines() {
	for kind, counts := range g.goroutines {
		third := len(counts) / 3
		early := slices.Sorted(slices.Values(counts[:third]))[third/2]
		late := slices.Min(counts[2*third:])
		g.t.Logf("%s: usually %d in the first third, and at least %d in the last", kind, early, late)
		if late > early+goroutineGrowthMax {
			g.t.Errorf("the %s have grown from %d to %d: %v", kind, early, late, counts)
		}
	}
}

// checkPastUsageBounds requires that no metadata node stores more steps of past usage than the periods of the admin API have. They are
// dropped by their number, and the cluster runs for only a step or two in a day, so their files don't level off in half of the test.
// With steps of a day, it reaches the bounds of the two shorter periods. TestArchiveIsBounded in package pastusage has all three.
func checkPastUsageBounds(t *testing.T, nodes []*cluster.Process) {
	for _, p := range nodes {
		if p.Kind == "data" {
			continue
		}
		for step, span := range map[time.Duration]time.Duration{30 * time.Second: time.Hour, 5 * time.Minute: oneDay, time.Hour: 30 * oneDay} {
			files, err := filepath.Glob(filepath.Join(p.Dir, "meta", "usage-history", fmt.Sprintf("%.0fs-*", step.Seconds())))
			cluster.Must(t, err)
			starts := map[string]bool{} // A step has a file for each leader in it.
			for _, file := range files {
				starts[strings.Split(filepath.Base(file), "-")[1]] = true
			}
			t.Logf("%s stores %d steps of %v", p.Computer.Name, len(starts), step)
			if len(starts) == 0 || len(starts) > int(span/step) {
				t.Errorf("%s stores %d steps of %v, want 1 to %d", p.Computer.Name, len(starts), step, span/step)
			}
		}
	}
}

// addedByElections estimates what the elections of the second half have added to a size, as if each file had their record once. It
// matters only in the directories that have copies of the metadata and little else.
func (g *lifeGrowth) addedByElections(name string) int64 {
	dir := strings.TrimPrefix(name, "bytes in ")
	if dir != "the destination's metadata" && dir != "the destination's saves" {
		return 0
	}
	return g.peaks[1]["files in "+dir] * int64(g.terms[1]-g.terms[0]) * electionBytes
}

func (g *lifeGrowth) check() {
	g.t.Logf("the halves have ended in the terms %v", g.terms)
	for _, name := range slices.Sorted(maps.Keys(g.peaks[0])) {
		early, late := g.peaks[0][name], g.peaks[1][name]
		g.t.Logf("%s: at most %d in the first half, and %d in the second", name, early, late)
		if early == 0 {
			g.t.Errorf("there are no %s, so the test measures the wrong directory", name)
		}
		if (late-g.addedByElections(name))*100 > early*(100+growthPercentMax) {
			g.t.Errorf("the %s have grown from %d to %d", name, early, late)
		}
	}
}
