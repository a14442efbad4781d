package store_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// heldSyncFS counts the fsyncs of log segments. While hold is set, each fsync blocks until the test releases it.
type heldSyncFS struct {
	vfs.FS
	mu    sync.Mutex
	hold  bool
	syncs int
	began chan struct{} // Signals that an fsync has begun.
	let   chan struct{} // Releases one fsync.
}

func (f *heldSyncFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, c)
	if err == nil && strings.HasSuffix(name, ".log") {
		file = heldSyncFile{file, f}
	}
	return file, err
}

type heldSyncFile struct {
	vfs.File
	fs *heldSyncFS
}

func (f heldSyncFile) SyncData() error {
	f.fs.mu.Lock()
	hold := f.fs.hold
	f.fs.syncs++
	f.fs.mu.Unlock()
	if hold {
		f.fs.began <- struct{}{}
		<-f.fs.let
	}
	return f.File.SyncData()
}

func (f heldSyncFile) Sync() error { return f.SyncData() }

func putKey(s *store.Store, ns uint64, key string, d store.Durability) error {
	in := s.Enter()
	if in == nil {
		return store.ErrClosed
	}
	defer in.Leave()
	var tx store.Tx
	s.Namespace(ns).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte(key))}})
	defer tx.End()
	tx.Put(tx.DB(0), []byte(key), str("v"))
	return tx.Commit(d)
}

// A write that waits for its fsync blocks no asynchronous write, even to the same key. All writes that arrive during one
// fsync share the next.
func TestFsyncWaitBlocksNoOtherWriter(t *testing.T) {
	const writers = 200
	fs := &heldSyncFS{FS: vfs.NewMem(), began: make(chan struct{}), let: make(chan struct{})}
	o := storetest.Options(t, fs, "data")
	o.SyncEvery = time.Hour
	s := storetest.OpenWith(t, o)
	fs.mu.Lock()
	fs.hold, fs.syncs = true, 0
	fs.mu.Unlock()

	done := make(chan error, writers+1)
	go func() { done <- putKey(s, 7, "hot", store.Local) }()
	<-fs.began
	for _, ns := range []uint64{7, 8} { // These writes hang if the waiting write blocks them.
		if err := putKey(s, ns, "hot", store.Async); err != nil {
			t.Fatal(err)
		}
	}
	for i := range writers {
		go func() { done <- putKey(s, 9, fmt.Sprint("k", i), store.Local) }()
	}
	eventually(t, "every write to be shown", func() bool { return s.Namespace(9).DBCounters(0).Keys == writers })
	select {
	case err := <-done:
		t.Fatalf("a write was acknowledged before its fsync: %v", err)
	default:
	}
	fs.let <- struct{}{}
	go func() {
		for range fs.began {
			fs.let <- struct{}{}
		}
	}()
	for range writers + 1 {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	fs.mu.Lock()
	fs.hold = false
	syncs := fs.syncs
	fs.mu.Unlock()
	close(fs.began)
	// Expect one fsync for the first write, one for all writes that arrived meanwhile, and a few more for stragglers.
	if syncs > 5 {
		t.Errorf("%d fsyncs for %d writes", syncs, writers+1)
	}
}

// storeWithBlockedSyncs returns a store whose log fsyncs block from now on, and a function that unblocks them.
func storeWithBlockedSyncs(t *testing.T) (s *store.Store, fs *heldSyncFS, end func()) {
	fs = &heldSyncFS{FS: vfs.NewMem(), began: make(chan struct{}), let: make(chan struct{})}
	o := storetest.Options(t, fs, "data")
	o.SyncEvery, o.WriteBufferBytes = time.Hour, 4<<20 // Large, because no flush can finish while the log's fsync is blocked.
	s = storetest.OpenWith(t, o)
	if err := putKey(s, 7, "k", store.Local); err != nil {
		t.Fatal(err)
	}
	fs.mu.Lock()
	fs.hold = true
	fs.mu.Unlock()
	return s, fs, func() {
		fs.mu.Lock()
		fs.hold = false
		fs.mu.Unlock()
		fs.let <- struct{}{}
	}
}

// With Local durability, a DEL that finds no key is acknowledged only after the earlier DEL of that key has been fsynced.
func TestLocalWaitsForWhatItFound(t *testing.T) {
	s, fs, end := storeWithBlockedSyncs(t)
	del := func(done chan<- error) {
		in := s.Enter()
		defer in.Leave()
		var tx store.Tx
		s.Namespace(7).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte("k"))}})
		defer tx.End()
		tx.Delete(tx.DB(0), []byte("k"))
		done <- tx.Commit(store.Local)
	}
	first, second := make(chan error, 1), make(chan error, 1)
	go del(first)
	<-fs.began
	go del(second)
	select {
	case err := <-second:
		t.Errorf("acknowledged while the log is fsynced up to %d of %d: %v", s.Log().State().SyncedIndex, s.Log().State().Last, err)
		second <- err
	case <-time.After(50 * time.Millisecond): // Long enough for a commit that doesn't wait to return.
	}
	end()
	for _, c := range []chan error{first, second} {
		if err := <-c; err != nil {
			t.Error(err)
		}
	}
	if st := s.Log().State(); st.SyncedIndex != st.Last {
		t.Errorf("fsynced up to %d of %d", st.SyncedIndex, st.Last)
	}
}

// Large writes give up their large-transaction slots while they wait for an fsync, so they don't block other large transactions.
func TestFsyncWaitFreesLargeTxSlots(t *testing.T) {
	const writers = 50
	s, fs, end := storeWithBlockedSyncs(t)
	run := func(ns uint64, key string, d store.Durability) error {
		in := s.Enter()
		defer in.Leave()
		var tx store.Tx
		s.Namespace(ns).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte(key))}})
		defer tx.End()
		tx.Put(tx.DB(0), []byte(key), store.Row{Type: store.TypeString, Data: make([]byte, 70<<10)})
		return tx.Commit(d)
	}
	done := make(chan error, writers)
	for i := range writers {
		go func() { done <- run(8, fmt.Sprint("k", i), store.Local) }()
	}
	<-fs.began
	eventually(t, "every write to be shown", func() bool { return s.Namespace(8).DBCounters(0).Keys == writers })
	if err := run(9, "theirs", store.Async); err != nil { // Hangs if the waiting writes still hold their slots.
		t.Error(err)
	}
	end()
	for range writers {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
