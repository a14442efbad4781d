package store_test

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// mappedKeys is the number of keys in a mappedStore. They take about 11 times its block cache.
const mappedKeys = 400

// mappedStore is a store whose data suits the block map.
type mappedStore struct {
	*store.Store
	disk      *storetest.SlowDisk
	diskBytes atomic.Uint64 // What the tenant was charged for reads.
	probe     int           // The key that awaitMapped has preloaded last. It leaves the first 100 to the tests.
}

func openMapped(t *testing.T) *mappedStore {
	m := &mappedStore{disk: &storetest.SlowDisk{FS: vfs.NewMem()}}
	o := storetest.Options(t, m.disk, "data")
	o.BlockCache = pebble.NewCache(256 << 10)
	t.Cleanup(o.BlockCache.Unref)
	o.RowCacheBytes, o.WriteBufferBytes, o.DirectReadsAbove = 1, 64<<20, 1
	o.Paused = func(uint64) bool { return true }
	o.DiskUsed = func(_, read, _ uint64) { m.diskBytes.Add(read) }
	m.Store = storetest.OpenWith(t, o)
	write(t, m.Store, tenant, func(tx *store.Tx) {
		for i := range mappedKeys {
			tx.Put(tx.DB(0), coldKey(i), str(coldValue(i)))
		}
	})
	m.flush(t)
	m.TuneReads()
	m.awaitMapped(t)
	return m
}

func (m *mappedStore) flush(t *testing.T) {
	if err := m.FlushBuffers(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// awaitMapped preloads one key after the other, until that needs no lookup in the block cache.
func (m *mappedStore) awaitMapped(t *testing.T) {
	eventually(t, "a preload bypasses Pebble", func() bool {
		m.ForgetReads()
		m.probe = max((m.probe+1)%mappedKeys, 100)
		p := preloadOf(m.Store, tenant, m.probe, m.probe+1)
		lookups, charged := m.BlockLookups(), m.diskBytes.Load()
		p.ReadAndWait()
		return m.BlockLookups() == lookups && m.diskBytes.Load() > charged
	})
}

// expect preloads a key and reads it. An empty value stands for a missing key.
func (m *mappedStore) expect(t *testing.T, i int, want string) {
	t.Helper()
	preloadOf(m.Store, tenant, i, i+1).ReadAndWait()
	if value, exists := getCold(m.Store, i); value != want || exists != (want != "") {
		t.Errorf("key %d has %d bytes and exists is %v; want %d bytes", i, len(value), exists, len(want))
	}
}

// Preloads see a flush at once, and return to the block map after a flush or a compaction.
func TestBlockMapFollowsFlushes(t *testing.T) {
	m := openMapped(t)
	write(t, m.Store, tenant, func(tx *store.Tx) {
		for i := 0; i < 6; i += 2 {
			tx.Put(tx.DB(0), coldKey(i), str(coldValue(mappedKeys+i)))
			tx.Delete(tx.DB(0), coldKey(i+1))
		}
	})
	for i := 10; i < 100; i++ { // Push these rows out of the row cache.
		m.expect(t, i, coldValue(i))
	}
	m.flush(t)
	m.expect(t, 0, coldValue(mappedKeys))
	m.awaitMapped(t)
	m.expect(t, 2, coldValue(mappedKeys+2))
	m.expect(t, 3, "")
	if err := m.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.awaitMapped(t)
	m.expect(t, 4, coldValue(mappedKeys+4))
	m.expect(t, 5, "")
}

func TestFailedMappedReadIsReadAgain(t *testing.T) {
	m := openMapped(t)
	m.disk.Failure.Store(new(errors.New("injected read error")))
	preloadOf(m.Store, tenant, 50, 51).ReadAndWait()
	m.disk.Failure.Store(nil)
	m.expect(t, 50, coldValue(50))
}

func TestCloseEndsMappedPreloads(t *testing.T) {
	const keys = 16
	m := openMapped(t)
	release := m.disk.BlockReads(t)
	done, closed := make(chan struct{}), make(chan error)
	preloadOf(m.Store, tenant, 10, 10+keys).Start(func() { close(done) })
	eventually(t, "the reads are in flight", func() bool { return m.disk.Waiting.Load() >= keys })
	go func() { closed <- m.CloseUnflushed() }()
	release()
	<-done
	if err := <-closed; err != nil {
		t.Error(err)
	}
}
