package store_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// Transactions reuse the memory of the large values that earlier transactions have read or written.
func TestLargeValuesMakeLittleGarbage(t *testing.T) {
	const size, rounds = 100 << 10, 200
	s, key, row := storetest.Open(t), []byte("k"), str(strings.Repeat("v", size))
	write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), key, row) })
	for name, use := range map[string]func(*store.Tx){
		"read":  func(tx *store.Tx) { tx.Get(tx.DB(0), key) },
		"write": func(tx *store.Tx) { tx.Put(tx.DB(0), key, row) },
	} {
		var tx store.Tx
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range rounds {
			s.Namespace(tenant).Begin(&tx, store.TxOptions{Exclusive: true})
			use(&tx)
			tx.End()
		}
		runtime.ReadMemStats(&after)
		// With the race detector, a sync.Pool drops a quarter of its items.
		if each := (after.TotalAlloc - before.TotalAlloc) / rounds; each > size*2/3 {
			t.Errorf("a %s allocates %d bytes", name, each)
		}
	}
}

// observedStore returns a store that calls observe before each file operation, and that doesn't flush or fsync by itself
// until 8 MiB are written.
func observedStore(t *testing.T, observe func(*store.Store, errorfs.Op)) *store.Store {
	t.Helper()
	var opened atomic.Pointer[store.Store]
	o := storetest.Options(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if s := opened.Load(); s != nil {
			observe(s, op)
		}
		return nil
	})), "data")
	o.WriteBufferBytes, o.SyncEvery = 64<<20, time.Hour
	s := storetest.OpenWith(t, o)
	if err := s.BuildFilter(t.Context()); err != nil {
		t.Fatal(err)
	}
	opened.Store(s)
	t.Cleanup(func() { opened.Store(nil) })
	return s
}

func isFsync(op errorfs.Op) bool {
	return op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSyncTo
}

// A flush fsyncs the log before the MANIFEST lists its sstables, but not for each sstable.
func TestFlushSyncsLogBeforeManifest(t *testing.T) {
	var tables, manifest atomic.Int64
	s := observedStore(t, func(s *store.Store, op errorfs.Op) {
		switch st := s.Log().State(); {
		case isFsync(op) && storetest.IsTable(op.Path) && st.SyncedIndex < st.Last:
			tables.Add(1)
		case op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, "MANIFEST"):
			if manifest.Add(1); st.SyncedIndex < st.Last {
				t.Errorf("the MANIFEST is written while the log is fsynced to entry %d of %d", st.SyncedIndex, st.Last)
			}
		}
	})
	write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str("v")) })
	flushBuffers(t, s)
	if tables.Load() == 0 || manifest.Load() == 0 {
		t.Errorf("%d fsyncs of sstables came before the log's, and the MANIFEST got %d writes", tables.Load(), manifest.Load())
	}
}

// A flush of large rows waits for the disk less often than one of small rows, unless clients wait for fsyncs.
func TestWriteBackOfLargeRows(t *testing.T) {
	sizetest.MediumOrLong(t)
	const total = 6 << 20
	waits := func(size int, before func(*store.Store) error) int64 {
		var n atomic.Int64
		s := observedStore(t, func(_ *store.Store, op errorfs.Op) {
			if isFsync(op) && storetest.IsTable(op.Path) {
				n.Add(1)
			}
		})
		if err := before(s); err != nil {
			t.Fatal(err)
		}
		random, value := rand.NewChaCha8([32]byte{}), make([]byte, size)
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range total / size {
				_, _ = random.Read(value)
				tx.Put(tx.DB(0), fmt.Append(nil, i), store.Row{Type: store.TypeString, Data: value})
			}
		})
		flushBuffers(t, s)
		return n.Load()
	}
	nothing := func(*store.Store) error { return nil }
	large := waits(100<<10, nothing)
	for name, n := range map[string]int64{
		"with small rows":         waits(1<<10, nothing),
		"after a local write":     waits(100<<10, func(s *store.Store) error { return s.WaitDurable(s.Applied().Index, store.Local) }),
		"after a replica's fsync": waits(100<<10, (*store.Store).SyncLog),
	} {
		if large >= n {
			t.Errorf("%d waits with large rows, and %d %s", large, n, name)
		}
	}
}
