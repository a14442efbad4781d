package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// On a disk that reports being full, Open keeps the replayed rows in memory.
func TestOpenWithoutFlushing(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		disk, _ := killWithUnflushedRows(t)
		o := storetest.Options(t, storetest.NewSizedDisk(disk, 0), "data")
		o.ReserveBytes = 1 << 20
		s, err := store.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		if n := len(dump(s, tenant, 0)); n != unflushedKeys {
			t.Errorf("%d keys of %d", n, unflushedKeys)
		}
		if err := s.CloseUnflushed(); err != nil {
			t.Fatal(err)
		}
	})
}

// unflushedKeys is more than one write buffer holds.
const unflushedKeys = 200

// killWithUnflushedRows returns the files of a killed store. No sstable can be created there until full is unset.
func killWithUnflushedRows(t *testing.T) (disk vfs.FS, full *atomic.Bool) {
	mem := vfs.NewCrashableMem()
	s := storetest.OpenWith(t, storetest.Options(t, mem, "data"))
	release := s.BlockFlushes()
	for i := range unflushedKeys {
		if err := put(s, tenant, fmt.Sprint(i), make([]byte, 8<<10)); err != nil {
			t.Fatal(err)
		}
	}
	killed := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
	release()
	full = new(atomic.Bool)
	full.Store(true)
	var opened atomic.Bool // Skips the first match: while it opens, Pebble creates a temporary file that is named like an sstable.
	disk = errorfs.Wrap(killed, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && storetest.IsTable(op.Path) && opened.Swap(true) && full.Load() {
			return syscall.ENOSPC
		}
		return nil
	}))
	return disk, full
}

// If the log replay meets a full disk unexpectedly, Open fails with ErrDiskFull. A later Open with enough space recovers all data.
func TestOpenOnAFullDisk(t *testing.T) { bubbletest.Run(t, openOnAFullDisk) }

func openOnAFullDisk(t *testing.T) {
	disk, full := killWithUnflushedRows(t)
	if _, err := store.Open(storetest.Options(t, disk, "data")); !errors.Is(err, store.ErrDiskFull) {
		t.Fatalf("open on a full disk: %v", err)
	}
	full.Store(false)
	s, err := store.Open(storetest.Options(t, disk, "data"))
	if err != nil {
		t.Fatal(err)
	}
	if n := len(dump(s, tenant, 0)); n != unflushedKeys {
		t.Errorf("%d keys of %d", n, unflushedKeys)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// If disk space is low, Open deletes the log segments that are retained for disconnected replicas before it replays the log.
func TestOpenMakesRoom(t *testing.T) {
	disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<30)
	o := storetest.Options(t, disk, "data")
	o.ReserveBytes, o.SegmentBytes = 1<<20, 64<<10
	s := storetest.OpenWith(t, o)
	for range 30 {
		if err := put(s, tenant, "k", make([]byte, 8<<10)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		free  uint64
		whole bool
	}{{1 << 30, true}, {1 << 20, false}} {
		disk.FreeBytes.Store(c.free)
		s, err := store.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		if first := s.Log().State().First; first == 1 != c.whole {
			t.Errorf("with %d bytes free the log begins at %d", c.free, first)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
