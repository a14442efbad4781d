package store_test

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// If Pebble's rows can't be read, a scan must fail instead of starting at the first row of the write buffer.
func TestScanReportsReadError(t *testing.T) {
	fs, failing := failingFS(errorfs.OpFileReadAt, ".sst", syscall.EIO)
	s := storetest.OpenWith(t, storetest.Options(t, fs, "data"))
	for _, name := range []string{"a", "b"} {
		write(t, s, tenant, func(tx *store.Tx) { tx.PutSubRow(tx.DB(0), []byte("k"), 1, store.SubGroup, []byte(name), nil) })
		if name == "b" {
			break // This row stays in the write buffer.
		}
		if _, err := s.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	first := func() (name string, err error) {
		in := s.Enter()
		defer in.Leave()
		defer func() {
			if d, ok := recover().(store.Damage); ok {
				err = d
			}
		}()
		var tx store.Tx
		s.Namespace(tenant).Begin(&tx, store.TxOptions{Hashes: []uint64{store.HashKey(0, []byte("k"))}})
		defer tx.End()
		for k := range tx.SubRows(tx.DB(0), []byte("k"), 1, store.SubGroup, store.Bounds{}) {
			return string(k), nil
		}
		return "", nil
	}
	failing.Store(true)
	if name, err := first(); !errors.Is(err, syscall.EIO) {
		t.Errorf("on a disk that can't be read the first row is %q, %v", name, err)
	}
	failing.Store(false)
	if name, err := first(); name != "a" || err != nil {
		t.Errorf("the first row is %q, %v", name, err)
	}
}

// A scan sees every key exactly once, even while other transactions rename all keys and write buffers are being flushed.
func TestScansSeeWholeEntries(t *testing.T) {
	const keys = 40
	walks := sizetest.Pick(t, 100, 400)
	s := storetest.Open(t)
	move := func(from, to string) { // Not an exclusive transaction, so that scans run concurrently.
		r := store.TxOptions{Write: true}
		for i := range keys {
			r.Hashes = append(r.Hashes, store.HashKey(0, fmt.Appendf(nil, "%s%d", from, i)), store.HashKey(0, fmt.Appendf(nil, "%s%d", to, i)))
		}
		var tx store.Tx
		s.Namespace(tenant).Begin(&tx, r)
		defer tx.End()
		db := tx.DB(0)
		for i := range keys {
			tx.Delete(db, fmt.Appendf(nil, "%s%d", from, i))
			tx.Put(db, fmt.Appendf(nil, "%s%d", to, i), str("v"))
		}
		if err := tx.Commit(store.Async); err != nil {
			t.Error(err)
		}
	}
	move("b", "a")
	stop, moved := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(moved)
		for from, to := "a", "b"; ; from, to = to, from {
			select {
			case <-stop:
				return
			default:
				move(from, to)
			}
		}
	}()
	go func() {
		for s.FlushBuffers(t.Context()) == nil {
		}
	}()
	var tx store.Tx
	for range walks {
		in := s.Enter()
		s.Namespace(tenant).Begin(&tx, store.TxOptions{})
		n := 0
		for range tx.Keys(tx.DB(0), store.KeyBounds{}) {
			n++
		}
		tx.End()
		in.Leave()
		if n != keys {
			t.Errorf("a walk met %d keys, there are always %d", n, keys)
			break
		}
	}
	close(stop)
	<-moved
}

// A checkpoint waits for a flush in progress, and doesn't block writers while it waits.
func TestCheckpointBlocksNoWriter(t *testing.T) {
	s := storetest.Open(t)
	release := s.BlockFlushes()
	for range 130 { // More than one write buffer holds, but less than two.
		if err := put(s, tenant, "k", make([]byte, 8<<10)); err != nil {
			t.Fatal(err)
		}
	}
	done := make(chan error, 1)
	go func() {
		c, err := s.Checkpoint(t.Context(), "checkpoint")
		if err == nil {
			c.Pin.Release()
		}
		done <- err
	}()
	for range 20 { // These writes hang if the checkpoint blocks writers.
		if err := put(s, tenant, "k", []byte("v")); err != nil {
			t.Fatal(err)
		}
		runtime.Gosched()
	}
	release()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// After a flush, nothing references the write buffer, so the garbage collector can free it.
func TestFlushedBufferIsFreed(t *testing.T) {
	s := storetest.Open(t)
	if err := put(s, tenant, "k", make([]byte, 500_000)); err != nil {
		t.Fatal(err)
	}
	held := s.Newest()
	if err := s.FlushBuffers(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a write buffer to be collected", func() bool {
		runtime.GC()
		return !held()
	})
}

// Commit unpins the write buffers and sstables that the transaction's scans have pinned, because the commit may have to wait
// for the space that they occupy.
func TestCommitReleasesReadState(t *testing.T) {
	s := storetest.Open(t)
	if err := put(s, tenant, "k", make([]byte, 500_000)); err != nil {
		t.Fatal(err)
	}
	held := s.Newest()
	in := s.Enter()
	defer in.Leave()
	var tx store.Tx
	s.Namespace(tenant).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte("k"))}})
	defer tx.End()
	for range tx.Keys(tx.DB(0), store.KeyBounds{}) {
		break
	}
	tx.Put(tx.DB(0), []byte("k"), str("v"))
	if err := tx.Commit(store.Async); err != nil {
		t.Fatal(err)
	}
	if err := s.FlushBuffers(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a write buffer to be collected", func() bool {
		runtime.GC()
		return !held()
	})
}

// Log segments are deleted when their pin is released, even while the disk has no space for a flush.
func TestFullDiskRetiresTheLog(t *testing.T) {
	// The clock must stand still during the writes. If the retention loop ran between them, it would delete all unpinned segments,
	// and would then have no reason to record the flush.
	bubbletest.Run(t, fullDiskRetiresTheLog)
}

func fullDiskRetiresTheLog(t *testing.T) {
	fs := newNoTablesFS()
	o := storetest.Options(t, fs, "data")
	o.WriteBufferBytes, o.SegmentBytes, o.RetainBytes = 256<<10, 64<<10, 1<<20
	s := storetest.OpenWith(t, o)
	fill := func(n int) {
		for range n {
			if err := put(s, tenant, "k", make([]byte, 8<<10)); err != nil {
				t.Fatal(err)
			}
		}
	}
	fill(150)
	pin, err := s.Log().Pin(s.Log().State().Last - 100)
	if err != nil {
		t.Fatal(err)
	}
	fill(100)
	if err := s.FlushBuffers(t.Context()); err != nil {
		t.Fatal(err)
	}
	last := s.Log().State().Last
	eventually(t, "the store to have flushed", func() bool { return s.Durable() >= last })
	fs.on.Store(true)
	defer fs.on.Store(false)
	fill(50) // These rows can't be flushed.
	first := s.Log().State().First
	pin.Release()
	eventually(t, "the log to let go of what was pinned", func() bool { return s.Log().State().First > first })
}
