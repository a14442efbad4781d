package lost

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/retention"
)

func TestReplacedDataSurvivesAClockJump(t *testing.T) {
	k := newFixture(t, vfs.NewMem())
	dir := k.m.cfg.Saves.Path(replacedPrefix + "1-1-0")
	if err := k.FS.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	info, err := k.FS.Stat(dir)
	if err != nil {
		t.Fatal(err)
	}
	now := info.ModTime()
	clock := retention.NewClock(func() time.Time { return now })
	k.m.cfg.Options = func(dir string) store.Options {
		o := k.Options(dir)
		o.Retention = clock
		return o
	}
	for _, want := range []int{1, 0} {
		now = now.Add(2 * replacedMaxAge)
		k.m.RunMaintenance(now, true) // A full disk is no reason either.
		if left := k.m.cfg.Saves.ListByPrefix(replacedPrefix); len(left) != want {
			t.Errorf("the saves are %v, want %d", left, want)
		}
		clock = nil // The next step is trusted.
	}
}
