package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// fill writes 50 keys with the given prefix to the default namespace.
func fill(p *cluster.Process, prefix string) {
	p.T.Helper()
	c := p.Redis("")
	for i := range 50 {
		if err := c.Set(p.T.Context(), fmt.Sprint(prefix, i), "x", 0).Err(); err != nil {
			p.T.Fatal(err)
		}
	}
}

// TestVolumeRolledBack rolls the primary's volume back in place, so that boot id, device and inode stay the same. The
// primary then reuses log indexes that its replica already has, up to the very same last index.
func TestVolumeRolledBack(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	meta := cluster.NewProcess(t, "meta")
	meta.Start()
	meta.WaitReady()
	a := meta.StartDataNode("--node-id", "a")
	a.WaitReady()
	meta.DisableFailover()
	b := meta.StartDataNode("--node-id", "b")
	b.WaitReady()
	fill(a, "common")
	a.Stop()
	data, before := filepath.Join(a.Dir, "data"), t.TempDir()
	if err := os.CopyFS(before, os.DirFS(data)); err != nil {
		t.Fatal(err)
	}
	a.Restart()
	fill(a, "lost")
	b.RetryUntil("level", func(ctx context.Context) error { _, err := b.Do(ctx, "", "GET", "lost49"); return err })
	b.Stop()
	a.Stop()
	entries, err := os.ReadDir(data)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(data, e.Name())))
	}
	if err = errors.Join(err, os.CopyFS(data, os.DirFS(before))); err != nil {
		t.Fatal(err)
	}
	a.Restart()
	fill(a, "new")
	b.Start()
	b.RetryUntil("what the primary is", func(ctx context.Context) error { _, err := b.Do(ctx, "", "GET", "new49"); return err })
	if got, err := b.Do(t.Context(), "", "EXISTS", "lost0", "common0", "new0"); err != nil || got != int64(2) {
		t.Errorf("the replica has %v of the keys, %v", got, err)
	}
	if kept, err := filepath.Glob(filepath.Join(b.Dir, "data/saves/[dl]*-*")); err != nil || len(kept) != 1 { // diverged-* or lost-*
		t.Errorf("the replica keeps %v, %v", kept, err)
	}
}
