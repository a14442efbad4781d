package store_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// fullDiskFS is a filesystem that is full while on is set. Writes to Pebble's MANIFEST still succeed, because the disk
// reserve exists for them.
type fullDiskFS struct {
	vfs.FS
	on   *atomic.Bool
	says bool // Whether GetDiskUsage reports that the disk is full.
}

func newFullDiskFS(says bool) *fullDiskFS {
	s := &fullDiskFS{on: new(atomic.Bool), says: says}
	s.FS = errorfs.Wrap(vfs.NewCrashableMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if s.on.Load() && faultENOSPC.may(op) && !strings.Contains(op.Path, "MANIFEST") {
			return syscall.ENOSPC
		}
		return nil
	}))
	return s
}

// GetDiskUsage implements vfs.FS.
func (s *fullDiskFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	if !s.says {
		return s.FS.GetDiskUsage(path)
	}
	u := vfs.DiskUsage{AvailBytes: 1 << 30, TotalBytes: 1 << 31}
	if s.on.Load() {
		u.AvailBytes = 1 << 10
	}
	return u, nil
}

// While the disk is full, writes are refused without any effect, and reads continue. Once there is space, writes resume
// without a restart. The store learns of the full disk either from a failed write ("found") or from its free-space check
// ("foreseen").
func TestShortageOfSpace(t *testing.T) {
	t.Run("found", func(t *testing.T) { runFullDisk(t, newFullDiskFS(false)) })
	t.Run("foreseen", func(t *testing.T) { runFullDisk(t, newFullDiskFS(true)) })
}

func runFullDisk(t *testing.T, disk *fullDiskFS) {
	seed := seedtest.Seed(t)
	w := newWorkload(t, rand.New(rand.NewPCG(seed, 1)))
	o := storetest.Options(t, disk, "data")
	o.Now, o.WriteBufferBytes, o.SegmentBytes, o.RetainBytes = w.clock, 64<<10, 16<<10, 32<<10
	o.DropFields, o.FlushGrace = dropFirst, flushGrace
	o.ReserveBytes = 1 << 20
	s, err := store.Create(o, replog.Start{})
	if err == nil {
		err = s.BeginEpoch(1, "history", 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	w.s = s
	for range sizetest.Pick(t, 2, 12) {
		for range 5 + w.rng.IntN(50) {
			w.step()
		}
		err := s.WithoutSweeper(func() error {
			disk.on.Store(true)
			defer disk.on.Store(false)
			return w.refuses(disk.says)
		})
		if err != nil {
			t.Fatal(err)
		}
		s.CheckSpace() // The store runs this check every second.
		w.step()
		if _, err := s.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := s.WithoutSweeper(w.differs); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if w.s, err = store.Open(o); err != nil {
		t.Fatal(err)
	}
	w.compare()
	if err := w.s.Close(); err != nil {
		t.Fatal(err)
	}
}

// refuses checks that writes, purges and checkpoints fail on a full disk, and that reads and fsyncs still succeed.
func (w *workload) refuses(foreseen bool) error {
	w.t.Helper()
	if foreseen {
		w.s.CheckSpace()
	}
	if w.s.DiskFull() != foreseen {
		w.t.Errorf("full before a write: %v", w.s.DiskFull())
	}
	before := w.s.Log().State().Last
	for range 3 {
		if err := w.try(); !errors.Is(err, store.ErrDiskFull) {
			w.t.Errorf("a run: %v", err)
		}
		w.s.CheckSpace() // If the disk doesn't report that it is full, this lets the next write try the disk again.
	}
	if err := w.purge(); !errors.Is(err, store.ErrDiskFull) {
		w.t.Errorf("a purge: %v", err)
	}
	if last := w.s.Log().State().Last; last != before {
		w.t.Errorf("entry %d is in the log, the last that was acknowledged is %d", last, before)
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Millisecond)
	defer cancel()
	if _, err := w.s.Checkpoint(ctx, "checkpoint"); err == nil {
		w.t.Error("a checkpoint found room")
	}
	return errors.Join(w.s.SyncLog(), w.differs())
}
