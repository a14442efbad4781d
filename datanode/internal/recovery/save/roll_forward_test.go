package save

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/save/savetest"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// advanceToEnd rolls the save in dir forward to the end of frozen's log, and gives it frozen's current view.
func (k *fixture) advanceToEnd(dir string, frozen *fixture) error {
	must(k.T, frozen.Store.SyncLog())
	read := func(ctx context.Context, after uint64, take func(body []byte) error) error {
		files, err := replog.OpenFiles(frozen.FS, frozen.FS.PathJoin(frozen.m.disk.StorePath(1), "log"))
		if err != nil {
			return err
		}
		return files.ReadEntries(ctx, after, take)
	}
	return Advance(k.T.Context(), k.FS, dir, k.Options(dir), read, math.MaxInt64, func(r Replayed) (*tenant.View, time.Time, error) {
		return frozen.Views.Current(), r.Last, nil
	})
}

// usableOrDiscarded requires that an interrupted Advance has left either a valid save, or a directory that the next fetch empties.
func (k *fixture) usableOrDiscarded(fs vfs.FS, dir string) {
	k.T.Helper()
	_, unusable := k.checkSave(fs, dir)
	must(k.T, DiscardUnfinished(fs, dir))
	if names, err := fs.List(dir); unusable != nil && (err != nil || len(names) > 0) {
		k.T.Fatalf("it is no save (%v), and %v stay: %v", unusable, names, err)
	}
}

func TestAdvancePowerCuts(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(seedtest.Seed(t), 1))
		mem := vfs.NewCrashableMem()
		var mu sync.Mutex
		var cuts []*vfs.MemFS
		f := &savetest.Fault{At: -1, Each: func(op errorfs.Op) {
			mu.Lock()
			defer mu.Unlock()
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
				cuts = append(cuts, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(3) * 50, RNG: rng}))
			}
		}}
		k := newFixture(t, errorfs.Wrap(mem, f))
		k.Fill(0, 20)
		dir := k.mustSave()
		k.InstallNextView()
		k.Fill(20, 40)
		f.Armed.Store(true)
		must(t, k.advanceToEnd(dir, k))
		f.Armed.Store(false)
		if n := k.keys(dir); n != 40 || len(cuts) < 20 {
			t.Errorf("%d keys after %d cuts", n, len(cuts))
		}
		for _, fs := range cuts {
			k.usableOrDiscarded(fs, dir)
		}
		if saved, err := k.checkSave(mem.CrashClone(vfs.CrashCloneCfg{}), dir); err != nil || saved.man.To != k.Store.Applied().Index {
			t.Errorf("after it has returned: %v", err)
		}
	})
}

// TestAdvanceOnAFullDisk injects ENOSPC for each file that Advance itself writes. The store's tests cover the store's files.
func TestAdvanceOnAFullDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		for _, name := range []string{advancingFile, "view.base", manifestFile} {
			var armed atomic.Bool
			k := newFixture(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				renames := name == advancingFile && op.Kind == errorfs.OpRename
				if armed.Load() && (renames || op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, name)) {
					return syscall.ENOSPC
				}
				return nil
			})))
			k.Fill(0, 20)
			dir := k.mustSave()
			k.Fill(20, 40)
			armed.Store(true)
			if err := k.advanceToEnd(dir, k); !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("%s: %v", name, err)
			}
			armed.Store(false)
			k.usableOrDiscarded(k.FS, dir)
		}
	})
}

// If Advance can't read the log, the save must not be mistaken for the result, and must not block another attempt.
func TestAdvanceWithoutTheStorage(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		k.Fill(0, 20)
		dir := k.mustSave()
		read := func(context.Context, uint64, func([]byte) error) error { return syscall.ETIMEDOUT }
		if err := Advance(t.Context(), k.FS, dir, k.Options(dir), read, math.MaxInt64, nil); !errors.Is(err, syscall.ETIMEDOUT) {
			t.Fatal(err)
		}
		if _, err := Open(k.FS, dir); !errors.Is(err, ErrNotASave) {
			t.Errorf("the directory opens with %v, want ErrNotASave", err)
		}
		k.usableOrDiscarded(k.FS, dir)
	})
}

// Two runs from the same data directory can have different entries at the same epoch and index. Advance must refuse the other run's log.
func TestAdvanceRefusesAnotherLog(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k, other := newFixture(t, vfs.NewMem()), newFixture(t, vfs.NewMem())
		k.Fill(0, 20)
		other.Fill(100, 140)
		dir := k.mustSave()
		if err := k.advanceToEnd(dir, other); !errors.Is(err, ErrForked) {
			t.Fatalf("with the other log: %v", err)
		}
		if n := k.keys(dir); n != 20 {
			t.Errorf("the save has %d keys afterwards", n)
		}
	})
}
