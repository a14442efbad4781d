package store_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// noTablesFS fails the creation of sstables while on is set, as a full disk does.
type noTablesFS struct {
	vfs.FS
	on    *atomic.Bool
	tried chan struct{}
}

func newNoTablesFS() noTablesFS {
	return noTablesFS{vfs.NewMem(), new(atomic.Bool), make(chan struct{}, 1)}
}

func (f noTablesFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if f.on.Load() && storetest.IsTable(name) {
		select {
		case f.tried <- struct{}{}:
		default:
		}
		return nil, syscall.ENOSPC
	}
	return f.FS.Create(name, c)
}

// A checkpoint whose flush is stuck on a full disk blocks neither a role change nor readers, and returns when its context is canceled.
func TestStuckCheckpoint(t *testing.T) {
	fs := newNoTablesFS()
	s := storetest.OpenWith(t, storetest.Options(t, fs, "data"))
	write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str("v")) })
	fs.on.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := s.Checkpoint(ctx, "cp")
		ended <- err
	}()
	<-fs.tried
	s.StopWrites(store.Quiesced)
	in := s.Enter()
	if in == nil {
		t.Error("the store is closed")
	}
	in.Leave()
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the checkpoint ended with %v", err)
	}
	fs.on.Store(false)
}

// cancelingDisk cancels a context while it fails the creation of an sstable.
type cancelingDisk struct {
	noTablesFS
	cancel context.CancelFunc
}

func (f cancelingDisk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.noTablesFS.Create(name, c)
	if err != nil {
		f.cancel()
	}
	return file, err
}

// If a checkpoint is canceled while a flush attempt is failing, it returns the context's error and not the disk's. The test
// repeats, because sometimes the store's background flusher makes the attempt.
func TestCheckpointEndsDuringAnAttempt(t *testing.T) {
	for range 5 {
		ctx, cancel := context.WithCancel(t.Context())
		fs := cancelingDisk{newNoTablesFS(), cancel}
		s := storetest.OpenWith(t, storetest.Options(t, fs, "data"))
		write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str("v")) })
		fs.on.Store(true)
		if _, err := s.Checkpoint(ctx, "cp"); !errors.Is(err, context.Canceled) {
			t.Errorf("the checkpoint ended with %v", err)
		}
		fs.on.Store(false)
	}
}

// A replica that can't flush keeps serving reads, and resumes applying entries once flushes succeed again.
func TestStuckReplica(t *testing.T) {
	primary := storetest.Open(t)
	scale := sizetest.Pick(t, 1, 8)
	for i := range 188 * scale {
		write(t, primary, tenant, func(tx *store.Tx) {
			for j := range 100 {
				tx.Put(tx.DB(0), fmt.Appendf(nil, "k%d-%d", i, j), str("v"))
			}
		})
	}
	fs := newNoTablesFS()
	o := storetest.Options(t, fs, "data")
	o.WriteBufferBytes = scale * 128 << 10
	replica, err := store.Create(o, replog.Start{})
	if err != nil {
		t.Fatal(err)
	}
	fs.on.Store(true)
	last := primary.Log().State().Last
	storetest.CopyLog(t, primary, replica, last)
	to, err := replica.Log().NewReader(1)
	if err != nil {
		t.Fatal(err)
	}
	applied := make(chan error, 1)
	go func() { applied <- replica.ApplyTo(t.Context(), to, last) }()
	at := uint64(0)
	for before := time.Now(); at == 0 || time.Since(before) < time.Second; time.Sleep(time.Millisecond) {
		in := replica.Enter()
		if in == nil { // Hangs if the applier holds the store's gate while it waits for a flush.
			t.Fatal("the store is closed")
		}
		in.Leave()
		if now := replica.Applied().Index; now != at {
			at, before = now, time.Now()
		}
	}
	if at == last {
		t.Fatalf("applied %d of %d: the test shows nothing", at, last)
	}
	fs.on.Store(false)
	if err := <-applied; err != nil {
		t.Fatal(err)
	}
	sameRows(t, primary, replica)
	if err := replica.Close(); err != nil {
		t.Fatal(err)
	}
}

// When a pin is released, the log shrinks to its retention limit even if no further write arrives.
func TestIdleRetention(t *testing.T) {
	t.Parallel()
	o := storetest.Options(t, vfs.NewMem(), "data")
	size := sizetest.Pick(t, 64<<10, 1<<20)
	o.SegmentBytes, o.RetainBytes = 4*int64(size), 8*int64(size)
	s := storetest.OpenWith(t, o)
	pin, err := s.Log().Pin(0)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 24 {
		write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), fmt.Appendf(nil, "k%d", i), str(string(make([]byte, size)))) })
	}
	floor, err := s.Flush(t.Context())
	if err == nil {
		err = s.Log().ApplyRetention(floor)
	}
	if st := s.Log().State(); err != nil || st.First != 1 {
		t.Fatalf("entries were dropped under the pin: %+v, %v", st, err)
	}
	pin.Release()
	eventually(t, "the log to shrink to its retention", func() bool { return s.Log().State().First > 1 })
}

// A sweep that runs while an entry is being applied must not cause that entry's expiring keys to be missed.
func TestSweepDuringApply(t *testing.T) {
	s := storetest.Open(t)
	end := sizetest.Pick[uint64](t, 13, 30)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for tx := new(store.Tx); ctx.Err() == nil; {
			s.Sweep(ctx, tx)
		}
	}()
	for ns := uint64(10); ns < end; ns++ {
		write(t, s, ns, func(tx *store.Tx) {
			for i := range 5000 {
				tx.Put(tx.DB(1), fmt.Appendf(nil, "k%d", i), str("v"))
			}
			tx.Put(tx.DB(0), []byte("ttl"), store.Row{Type: store.TypeString, ExpireMS: time.Now().UnixMilli(), Data: []byte("v")})
		})
	}
	cancel()
	<-done
	for ns := uint64(10); ns < end; ns++ { // The store's background sweeper must delete the remaining keys.
		eventually(t, "an expired key to go", func() bool { return s.Namespace(ns).DBCounters(0).Keys == 0 })
	}
}

// A replica whose disk is almost completely full refuses entries, and accepts them again once there is space.
func TestFullReplica(t *testing.T) {
	t.Parallel()
	primary := storetest.Open(t)
	write(t, primary, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str("v")) })
	disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<30)
	o := storetest.Options(t, disk, "data")
	o.ReserveBytes = 1 << 20
	replica := storetest.OpenReplica(t, o)
	disk.FreeBytes.Store(1 << 10)
	eventually(t, "the replica to see that the disk is full", replica.DiskFull)
	r, err := primary.Log().NewReader(1)
	if err != nil {
		t.Fatal(err)
	}
	body, err := r.Next()
	if err != nil {
		t.Fatal(err)
	}
	if err := replica.AppendFromPrimary(append(make([]byte, replog.RecordHeader), body...)); !errors.Is(err, store.ErrDiskFull) {
		t.Errorf("appended: %v", err)
	}
	disk.FreeBytes.Store(1 << 30)
	eventually(t, "the replica to see that there is room", func() bool { return !replica.DiskFull() })
	storetest.CopyLog(t, primary, replica, primary.Log().State().Last)
}

// If an append finds no free block, the write is refused, but the error isn't fatal.
func TestNoBlockLeft(t *testing.T) {
	t.Parallel()
	fs, failing := failingFS(errorfs.OpFileWriteAt, "", syscall.ENOSPC) // Even the rollback of a failed write fails.
	s := storetest.OpenWith(t, storetest.Options(t, fs, "data"))
	failing.Store(true)
	if err := tryWrite(s); !errors.Is(err, store.ErrDiskFull) {
		t.Errorf("full disk: %v", err)
	}
	failing.Store(false)
	eventually(t, "writes to be taken again", func() bool { return tryWrite(s) == nil })
}

// After a failed compaction, Pebble ignores its sstables for 30 s, and reconsiders them only on the next event. Once L0 is
// full there are no more events, so flushes would wait forever unless the store intervenes.
func TestCompactionsGoOnAfterFailures(t *testing.T) {
	sizetest.LongOnly(t) // It waits for those 30 s.
	t.Parallel()
	var full atomic.Bool
	disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") { // Fails only compactions.
			return syscall.ENOSPC
		}
		return nil
	}))
	s := storetest.OpenWith(t, storetest.Options(t, disk, "data"))
	writeAndFlush := func() {
		write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str("v")) })
		flushBuffers(t, s)
	}
	full.Store(true)
	for s.Metrics().Levels[0].Sublevels < store.SublevelsMax {
		writeAndFlush()
	}
	eventually(t, "compactions to have failed", func() bool { m := s.Metrics().Compact; return m.FailedCount > 0 && m.NumInProgress == 0 })
	full.Store(false)
	writeAndFlush()
}
