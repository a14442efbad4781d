package operations

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// growthPercentMax is how much the peak of a size may rise from the first half of the test to the second. A steady leak doubles it.
const growthPercentMax = 50

// lifeGrowth checks that sizes level off. The longest period for which anything is retained is much shorter than half of the test.
type lifeGrowth struct {
	t     *testing.T
	dirs  map[string]string   // By the name in messages.
	peaks [2]map[string]int64 // Of each half of the test.
}

func newLifeGrowth(t *testing.T, nodes []*cluster.Process, backups string) *lifeGrowth {
	g := &lifeGrowth{t: t, dirs: map[string]string{}, peaks: [2]map[string]int64{{}, {}}}
	for _, dir := range []string{"backups", "log", "metadata", "saves", "tables"} {
		g.dirs["the destination's "+dir] = filepath.Join(backups, dir)
	}
	for _, p := range nodes {
		if p.Kind == "meta" { // Raft's log and the past usage are bounded by counts, which the test's few running minutes don't reach.
			continue
		}
		for _, dir := range []string{"data", "data/autosaves", "data/generations"} {
			g.dirs[filepath.Join(p.Computer.Name, dir)] = filepath.Join(p.Dir, dir)
		}
	}
	return g
}

func (g *lifeGrowth) measure(day int) {
	peaks := g.peaks[(day-1)*2/lifeDays]
	record := func(name string, size int64) { peaks[name] = max(peaks[name], size) }
	record("goroutines", int64(runtime.NumGoroutine()))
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

func (g *lifeGrowth) check() {
	for _, name := range slices.Sorted(maps.Keys(g.peaks[0])) {
		early, late := g.peaks[0][name], g.peaks[1][name]
		g.t.Logf("%s: at most %d in the first half, and %d in the second", name, early, late)
		if early == 0 {
			g.t.Errorf("there are no %s, so the test measures the wrong directory", name)
		}
		if late*100 > early*(100+growthPercentMax) {
			g.t.Errorf("the %s have grown from %d to %d", name, early, late)
		}
	}
}
