package storetest

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// SlowDisk is an in-memory filesystem whose point reads of sstables take as long as those of a disk. A test can count them,
// hold them up, and make them fail.
type SlowDisk struct {
	vfs.FS
	Reads      atomic.Int64 // Reads that have started.
	Waiting    atomic.Int64 // Reads that BlockReads is holding up.
	ReadAheads atomic.Int64 // Pebble's requests to read ahead.
	Failure    atomic.Pointer[error]
	// DuringNextRead, if set, is cleared and called by the next read.
	DuringNextRead atomic.Pointer[func()]

	now  atomic.Pointer[time.Time]
	gate sync.RWMutex
}

// OpenCold returns a store on a SlowDisk that has the rows that fill has written, and has cached none of them. It has no key
// filter, and its row cache holds only a few rows. Its clock is frozen, so the disk always counts as active, and its sweeper is paused.
func OpenCold(tb testing.TB, fill func(*store.Store)) (*store.Store, *SlowDisk) {
	tb.Helper()
	disk := &SlowDisk{FS: vfs.NewMem()}
	disk.AdvanceClock()
	options := func() store.Options {
		o := Options(tb, disk, "data")
		o.RowCacheBytes, o.WriteBufferBytes, o.Now = 1, 64<<20, func() time.Time { return *disk.now.Load() }
		o.Paused = func(uint64) bool { return true }
		return o
	}
	first := OpenWith(tb, options())
	fill(first)
	if err := first.Close(); err != nil {
		tb.Fatal(err)
	}
	s, err := store.Open(options())
	if err != nil {
		tb.Fatal(err)
	}
	makePrimary(tb, s, 2)
	finishStartupReads(tb, s)
	return s, disk
}

// finishStartupReads completes the reads that a store makes in the background after Open. A test would otherwise count or block them
// along with its own.
func finishStartupReads(tb testing.TB, s *store.Store) {
	s.Sweep(tb.Context(), new(store.Tx)) // The first pass surveys the keyspaces.
	for !s.Metrics().Table.InitialStatsCollectionComplete {
		time.Sleep(time.Millisecond)
	}
}

// AdvanceClock sets the clock of the disk's store, which otherwise stands still, to the current time.
func (d *SlowDisk) AdvanceClock() { d.now.Store(new(time.Now())) }

// BlockReads makes reads wait until release is called, which the test's cleanup does at the latest.
func (d *SlowDisk) BlockReads(tb testing.TB) (release func()) {
	d.gate.Lock()
	release = sync.OnceFunc(d.gate.Unlock)
	tb.Cleanup(release)
	return release
}

// Open implements vfs.FS.
func (d *SlowDisk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, opts...)
	if err != nil || !IsTable(name) {
		return f, err
	}
	return &slowFile{f, d}, nil
}

type slowFile struct {
	vfs.File
	disk *SlowDisk
}

func (f *slowFile) Prefetch(_, _ int64) error {
	f.disk.ReadAheads.Add(1)
	return nil
}

func (f *slowFile) ReadAt(p []byte, offset int64) (int, error) {
	d := f.disk
	d.Reads.Add(1)
	if during := d.DuringNextRead.Swap(nil); during != nil {
		(*during)()
	}
	if !d.gate.TryRLock() {
		d.Waiting.Add(1)
		d.gate.RLock()
		d.Waiting.Add(-1)
	}
	d.gate.RUnlock()
	time.Sleep(150 * time.Microsecond)
	if err := d.Failure.Load(); err != nil {
		return 0, *err
	}
	return f.File.ReadAt(p, offset)
}
