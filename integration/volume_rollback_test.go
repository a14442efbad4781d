package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/sizetest"
)

// TestVolumeRolledBack rolls the primary's volume back in place, so that boot id, device and inode stay the same. The
// primary then reuses log indexes that its replica already has, up to the very same last index.
func TestVolumeRolledBack(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 2)
		g.Meta.DisableFailover()
		a, b := g.Nodes[0], g.Nodes[1]
		fill := func(prefix string) {
			for i := range 50 {
				requireReplies(a, "", fmt.Sprintf("SET %s%d x", prefix, i), "OK")
			}
		}
		fill("common")
		a.Stop()
		data, before := filepath.Join(a.Dir, "data"), t.TempDir()
		cluster.Must(t, os.CopyFS(before, os.DirFS(data)))
		a.Restart()
		fill("lost")
		retryForReply(b, "", "GET lost49", "x")
		b.Stop()
		a.Stop()
		entries, err := os.ReadDir(data)
		for _, e := range entries {
			err = errors.Join(err, os.RemoveAll(filepath.Join(data, e.Name())))
		}
		cluster.Must(t, errors.Join(err, os.CopyFS(data, os.DirFS(before))))
		a.Restart()
		fill("new")
		b.Start()
		retryForReply(b, "", "GET new49", "x")
		requireReplies(b, "", "EXISTS lost0", "0", "EXISTS common0 new0", "2")
		if kept, err := filepath.Glob(filepath.Join(b.Dir, "data/saves/[dl]*-*")); err != nil || len(kept) != 1 { // diverged-* or lost-*
			t.Errorf("the replica keeps %v, %v", kept, err)
		}
	})
}
