package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

const otherTenant = tenant + 1

func coldKey(i int) []byte { return fmt.Appendf(nil, "key:%05d", i) }

// coldValue is random and larger than a block, so each key costs its own disk read.
func coldValue(i int) string {
	value := make([]byte, 7000)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(value) // Never fails.
	return string(value)
}

// openCold returns a store in which two tenants have the given number of keys on disk. One more key has been read, so the sstables are open.
func openCold(t *testing.T, keys int) (*store.Store, *storetest.SlowDisk) {
	s, disk := storetest.OpenCold(t, func(s *store.Store) {
		for _, ns := range []uint64{tenant, otherTenant} {
			write(t, s, ns, func(tx *store.Tx) {
				tx.Put(tx.DB(0), []byte("first"), str(coldValue(0))) // Opening the store reads the first block.
				for i := range keys + 1 {
					tx.Put(tx.DB(0), coldKey(i), str(coldValue(i)))
				}
			})
		}
	})
	for _, ns := range []uint64{tenant, otherTenant} {
		preloadOf(s, ns, keys, keys+1).ReadAndWait()
	}
	return s, disk
}

func preloadOf(s *store.Store, ns uint64, from, to int) *store.Preload {
	p := new(store.Preload)
	p.Reset(s.Namespace(ns))
	for i := from; i < to; i++ {
		p.AddKey(0, coldKey(i), false)
	}
	return p
}

func getCold(s *store.Store, i int) (value string, exists bool) {
	read(s, tenant, func(tx *store.Tx) {
		row, ok := tx.Get(tx.DB(0), coldKey(i))
		value, exists = string(row.Data), ok
	})
	return value, exists
}

// The rows of one Preload are read at the same time, once each, and a transaction then finds them in memory.
func TestPreloadReadsInParallel(t *testing.T) {
	const keys = 16
	s, disk := openCold(t, keys)
	release, before, done := disk.BlockReads(t), disk.Reads.Load(), make(chan struct{})
	preloadOf(s, tenant, 0, keys).Start(func() { close(done) })
	eventually(t, "all reads are in flight", func() bool { return disk.Waiting.Load() == keys })
	release()
	<-done
	blocks := s.BlockLookups()
	for i := range keys {
		if value, _ := getCold(s, i); value != coldValue(i) {
			t.Errorf("key %d has a wrong value", i)
		}
	}
	if reads, lookups := disk.Reads.Load()-before, s.BlockLookups()-blocks; reads != keys || lookups != 0 {
		t.Errorf("%d disk reads for %d keys, and %d block lookups after the preload", reads, keys, lookups)
	}
	if n := preloadOf(s, tenant, 0, keys).RowCount(); n != 0 {
		t.Errorf("%d rows would be read again", n)
	}
}

// A write must win over a row that was preloaded before it, also once its write buffer has been flushed.
func TestPreloadedRowIsNeverStale(t *testing.T) {
	const keys, absent = 100, 1000
	s, _ := openCold(t, keys)
	for _, i := range []int{0, 1, absent} {
		preloadOf(s, tenant, i, i+1).ReadAndWait()
	}
	write(t, s, tenant, func(tx *store.Tx) {
		tx.Put(tx.DB(0), coldKey(0), str("new"))
		tx.Delete(tx.DB(0), coldKey(1))
		tx.Put(tx.DB(0), coldKey(absent), str("added"))
	})
	for _, when := range []string{"before", "after"} {
		for i := 2; i < keys; i++ { // Push the three rows out of the row cache.
			getCold(s, i)
		}
		for i, want := range map[int]string{0: "new", 1: "", absent: "added"} {
			if value, exists := getCold(s, i); value != want || exists != (want != "") {
				t.Errorf("%s the flush, key %d has %d bytes and exists is %v; want %q", when, i, len(value), exists, want)
			}
		}
		if err := s.FlushBuffers(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// Many keys in order share iterators, so they don't look up the same blocks again and again.
func TestLargePreloadSharesIterators(t *testing.T) {
	const keys = 256
	s, _ := storetest.OpenCold(t, func(s *store.Store) {
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range keys {
				tx.Put(tx.DB(0), coldKey(i), str(coldValue(i)[:100]))
			}
		})
	})
	before := s.BlockLookups()
	preloadOf(s, tenant, 0, keys).ReadAndWait()
	if n := s.BlockLookups() - before; n > keys {
		t.Errorf("%d block lookups for %d keys", n, keys)
	}
	for i := range keys {
		if value, _ := getCold(s, i); value != coldValue(i)[:100] {
			t.Errorf("key %d has a wrong value", i)
		}
	}
}

// Keys that aren't in order rarely share a block, so each gets its own loader.
func TestUnorderedPreloadUsesAllLoaders(t *testing.T) {
	const keys = store.LoadersMax
	s, disk := openCold(t, keys)
	disk.BlockReads(t)
	p := preloadOf(s, tenant, 1, keys)
	p.AddKey(0, coldKey(0), false)
	p.Start(func() {})
	eventually(t, "all reads are in flight", func() bool { return disk.Waiting.Load() == keys })
}

// Pebble takes ascending reads of one iterator for a scan. Keys that are in order but in different blocks must not cause read-ahead.
func TestPreloadDoesNotReadAhead(t *testing.T) {
	const keys = 256
	s, disk := openCold(t, keys)
	before := disk.ReadAheads.Load()
	preloadOf(s, tenant, 0, keys).ReadAndWait()
	if n := disk.ReadAheads.Load() - before; n != 0 {
		t.Errorf("Pebble has read ahead %d times", n)
	}
}

// A loader's iterator doesn't see a flush, so the rows that it reads after one must not be used.
func TestFlushDuringPreloadLeavesNoStaleRow(t *testing.T) {
	const keys = 64 // Each chunk has an even key and an odd one.
	s, disk := openCold(t, keys)
	p := preloadOf(s, tenant, 0, keys)
	for i := 1; i < keys; i += 2 {
		write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), coldKey(i), str(coldValue(i+keys))) })
	}
	disk.DuringNextRead.Store(new(func() {
		if err := s.FlushBuffers(t.Context()); err != nil {
			t.Error(err)
		}
	}))
	p.ReadAndWait()
	for i := 1; i < keys; i += 2 {
		if value, _ := getCold(s, i); value != coldValue(i+keys) {
			t.Errorf("key %d has its old value", i)
		}
	}
}

// Neither another tenant nor the sweeper waits for a tenant's long queue. Small requests get as many rows per turn as large ones.
func TestPreloadsAreServedRoundRobin(t *testing.T) {
	const keys = 4 * store.LoadersMax
	s, disk := openCold(t, keys)
	release := disk.BlockReads(t)
	for from := 0; from < keys; from += store.LoadersMax {
		preloadOf(s, tenant, from, from+store.LoadersMax).Start(func() {})
	}
	eventually(t, "all loaders are busy", func() bool { return disk.Waiting.Load() == store.LoadersMax })
	for i := range 9 {
		preloadOf(s, otherTenant, i, i+1).Start(func() {})
	}
	preloadOf(s, tenant, keys-1, keys).ForSweeper().Start(func() {})
	large, small := slices.Repeat([]string{"7"}, 4), slices.Repeat([]string{"8"}, 8) // A chunk of the large requests has two rows.
	want := slices.Concat(large, small, []string{"7 sweeper"}, large, []string{"8"})
	if order := s.TakePreloads(len(want)); !slices.Equal(order, want) {
		t.Errorf("the next chunks are from the queues %q", order)
	}
	release()
}

// A large value is preloaded once, and doesn't push other rows out of the table. A Preload holds a bounded number of keys.
func TestPreloadMemoryIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	const keys = 100
	large := strings.Repeat("v", 200<<10)
	s, _ := storetest.OpenCold(t, func(s *store.Store) {
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range keys {
				tx.Put(tx.DB(0), coldKey(i), str(large))
			}
		})
	})
	for i := range keys {
		preloadOf(s, tenant, i, i+1).ReadAndWait()
	}
	if n := preloadOf(s, tenant, 0, keys).RowCount(); n != 0 {
		t.Errorf("%d rows would be preloaded again", n)
	}
	if value, _ := getCold(s, 0); value != large {
		t.Errorf("the value has %d bytes", len(value))
	}
	p, long := preloadOf(s, tenant, 0, 0), make([]byte, 1000)
	for range 1000 {
		p.AddKey(0, long, false)
	}
	if p.RowCount()*len(long) > 64<<10 {
		t.Errorf("a Preload holds %d keys of %d bytes", p.RowCount(), len(long))
	}
}

// A tenant whose rows are in memory or in the block cache stops preloading until it waits for the disk. Other tenants aren't affected.
func TestCachedTenantIsNotPreloaded(t *testing.T) {
	sizetest.MediumOrLong(t)
	s, _ := openCold(t, 3)
	ns := s.Namespace(tenant)
	for i, cached := range []func(){
		func() { preloadOf(s, tenant, 3, 4).Reset(nil) },
		func() { getCold(s, 1000) }, // Only Pebble knows that the key doesn't exist.
	} {
		eventually(t, "preloading stops", func() bool {
			for range 10_000 {
				cached()
			}
			return !ns.WantsPreload()
		})
		if !s.Namespace(otherTenant).WantsPreload() {
			t.Error("the other tenant has stopped preloading too")
		}
		if getCold(s, i); !ns.WantsPreload() {
			t.Error("preloading hasn't resumed after a wait for the disk")
		}
	}
}

// A tenant keeps preloading if one in a hundred of its lookups waits for the disk. These waits would otherwise block an event loop.
func TestMostlyCachedTenantIsPreloaded(t *testing.T) {
	sizetest.MediumOrLong(t)
	const waits = 200
	s, _ := openCold(t, waits)
	for i := range waits {
		for range 100 {
			getCold(s, 1000) // Only Pebble knows that the key doesn't exist.
		}
		if !s.Namespace(tenant).WantsPreload() {
			t.Fatalf("preloading has stopped before wait %d", i)
		}
		getCold(s, i)
	}
}

// A failed preload must not be mistaken for a missing key.
func TestFailedPreloadIsReadAgain(t *testing.T) {
	s, disk := openCold(t, 2)
	failure := errors.New("injected read error")
	disk.Failure.Store(&failure)
	preloadOf(s, tenant, 0, 2).ReadAndWait()
	if n := preloadOf(s, tenant, 0, 2).RowCount(); n != 0 {
		t.Errorf("%d rows would be preloaded again", n)
	}
	disk.Failure.Store(nil)
	if value, _ := getCold(s, 0); value != coldValue(0) {
		t.Errorf("the value has %d bytes", len(value))
	}
}

// One failed read in a chunk must not make the chunk's other rows look missing.
func TestFailedReadInAChunk(t *testing.T) {
	const keys = 256
	s, disk := openCold(t, keys)
	failure := errors.New("injected read error")
	disk.Failure.Store(&failure)
	before := disk.Reads.Load()
	var heal func()
	heal = func() {
		if disk.Reads.Load()-before < keys/4 {
			disk.DuringNextRead.Store(&heal)
		} else {
			disk.Failure.Store(nil)
		}
	}
	heal()
	preloadOf(s, tenant, 0, keys).ReadAndWait()
	disk.Failure.Store(nil)
	for i := range keys {
		if value, _ := getCold(s, i); value != coldValue(i) {
			t.Errorf("key %d has %d bytes", i, len(value))
		}
	}
}

// Every Preload's callback runs, even if the store is closed first. A connection would otherwise wait forever.
func TestCloseEndsPreloads(t *testing.T) {
	const keys = 2 * store.LoadersMax
	s, disk := openCold(t, keys)
	release := disk.BlockReads(t)
	var finished atomic.Int64
	for i := range keys {
		preloadOf(s, tenant, i, i+1).Start(func() { finished.Add(1) })
	}
	eventually(t, "all loaders are busy", func() bool { return disk.Waiting.Load() == store.LoadersMax })
	closed := make(chan error)
	go func() { closed <- s.CloseUnflushed() }() // A flush would wait for the disk first.
	eventually(t, "Close waits for the loaders", s.LoadersClosed)
	release()
	if err := <-closed; err != nil || finished.Load() != keys {
		t.Errorf("%d of %d preloads have ended: %v", finished.Load(), keys, err)
	}
}

// Without a key filter, the first writes of new keys read a block each. Then the store turns to Pebble's Bloom filters.
func TestNewKeysAreNotRead(t *testing.T) {
	const keys = 400
	s, disk := openCold(t, keys)
	if err := s.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.TuneReads()
	before := disk.Reads.Load()
	for i := range keys {
		write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), append(coldKey(i*7%keys), 'x'), str("v")) })
	}
	if reads := disk.Reads.Load() - before; reads > keys/10 {
		t.Errorf("%d disk reads for %d new keys", reads, keys)
	}
	if n := s.TotalCounters().Keys; n != 2*(keys+2)+keys {
		t.Errorf("%d keys are counted", n)
	}
}

// The tests of preloads count and block all reads of the disk, so the sweeper must have none left to make.
func TestSweeperDoesNotReadAColdStore(t *testing.T) {
	s, disk := openCold(t, store.LoadersMax)
	before := disk.Reads.Load()
	s.Sweep(t.Context(), new(store.Tx))
	if reads := disk.Reads.Load() - before; reads != 0 {
		t.Errorf("a sweep has made %d disk reads", reads)
	}
}
