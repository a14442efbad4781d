package operations

import (
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

type lifeGrowth struct {
	t       *testing.T
	dirs    map[string]string
	samples map[string][]int64
}

func newLifeGrowth(t *testing.T, nodes []*cluster.Process, backups string) *lifeGrowth {
	g := &lifeGrowth{t: t, dirs: map[string]string{"backups": backups}, samples: map[string][]int64{}}
	for _, p := range nodes {
		g.dirs[p.Computer.Name] = p.Dir
	}
	return g
}

var variablePart = regexp.MustCompile(`/[^/]*[0-9].*`)

func (g *lifeGrowth) measure(day int) {
	now := map[string]int64{"goroutines": int64(runtime.NumGoroutine())}
	for name, dir := range g.dirs {
		_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return nil
			}
			info, err := entry.Info()
			if err != nil {
				return nil
			}
			kind := name + variablePart.ReplaceAllString(path[len(dir):], "/*")
			now[kind+" files"]++
			now[kind+" bytes"] += info.Size()
			return nil
		})
	}
	if day%(*lifeDays/10) == 0 {
		for k, v := range now {
			g.samples[k] = append(g.samples[k], v)
		}
	}
}

func (g *lifeGrowth) check() {
	for _, k := range slices.Sorted(maps.Keys(g.samples)) {
		if s := g.samples[k]; slices.Min(s) != slices.Max(s) {
			g.t.Log(k, s)
		}
	}
}
