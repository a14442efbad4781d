package store_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/storage/evict"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// noise returns n incompressible bytes.
func noise(rng *rand.Rand, n int) string {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return string(b)
}

// The disk space of deleted rows is freed soon, even without further writes, and the neighbouring namespace keeps its rows.
func TestRemovedRowsGiveSpaceBack(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	keys, rng := sizetest.Pick(t, 600, 2000), rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	name := func(i int) []byte { return fmt.Appendf(nil, "k%06d", i) }
	for what, remove := range map[string]func(*store.Tx){
		"database":   func(tx *store.Tx) { tx.FlushDB(tx.DB(0)) },
		"namespace":  func(tx *store.Tx) { tx.FlushAll() },
		"keys":       func(tx *store.Tx) { removeKeys(tx, keys, name) },
		"collection": func(tx *store.Tx) { tx.Delete(tx.DB(1), []byte("set")) },
	} {
		t.Run(what, func(t *testing.T) {
			o := storetest.Options(t, vfs.NewMem(), "data")
			o.WriteBufferBytes = 256 << 10
			s := storetest.OpenWith(t, o)
			for i := range keys {
				write(t, s, tenant, func(tx *store.Tx) {
					if what != "collection" {
						tx.Put(tx.DB(0), name(i), str(noise(rng, 1000)))
						return
					}
					row := store.Row{Type: store.TypeSet, Spread: true, Version: 1 << 40, Count: uint64(i + 1)}
					tx.Put(tx.DB(1), []byte("set"), row)
					tx.PutSubRow(tx.DB(1), []byte("set"), row.Version, store.SubMember, []byte(noise(rng, 1000)), nil)
				})
				write(t, s, tenant+1, func(tx *store.Tx) { tx.Put(tx.DB(0), name(i), str("v")) })
			}
			if _, err := s.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
			if n := s.DiskBytes(tenant); n < uint64(keys)*1000 {
				t.Fatalf("%d bytes are on the disk", n)
			}
			write(t, s, tenant, remove)
			eventually(t, "the space", func() bool { return s.DiskBytes(tenant) < 256<<10 })
			if n := len(dump(s, tenant+1, 0)); n != keys {
				t.Errorf("the neighbour has %d keys, had %d", n, keys)
			}
		})
	}
}

// Trimming many streams or time series frees their space, although no single range justifies a compaction.
func TestManySmallRangesGiveSpaceBack(t *testing.T) {
	const values, rows, rowBytes = 40, 50, 1000
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.WriteBufferBytes = 256 << 10
	s := storetest.OpenWith(t, o)
	setCount := func(tx *store.Tx, i, count uint64) {
		tx.Put(tx.DB(0), piece(i), store.Row{Type: store.TypeStream, Spread: true, Version: 1 << 40, Count: count, Bytes: count * rowBytes})
	}
	write(t, s, tenant, func(tx *store.Tx) { // Several flushes would overlap in L0, and cause a compaction by themselves.
		for i := range uint64(values) {
			for k := range uint64(rows) {
				tx.PutSubRow(tx.DB(0), piece(i), 1<<40, store.SubEntry, piece(k), []byte(noise(rng, rowBytes)))
			}
			setCount(tx, i, rows)
		}
	})
	if _, err := s.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	write(t, s, tenant, func(tx *store.Tx) {
		for i := range uint64(values) {
			tx.DeleteSubRowRange(tx.DB(0), piece(i), 1<<40, store.SubEntry, piece(0), piece(rows-1))
			setCount(tx, i, 1)
		}
	})
	eventually(t, "the space", func() bool { return s.DiskBytes(tenant) < 256<<10 })
}

// A small tenant that trims 30% gets the space back, but not while the store is busy. Trimming 4% doesn't justify a compaction.
func TestIdleStoreGivesSpaceBack(t *testing.T) {
	sizetest.MediumOrLong(t)
	const rows, rowBytes = 1000, 1000
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	bubbletest.Run(t, func(t *testing.T) {
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.WriteBufferBytes = 2 << 20
		s, key := storetest.OpenWith(t, o), []byte("k")
		keep := func(tx *store.Tx, count uint64) {
			tx.DeleteSubRowRange(tx.DB(0), key, 1<<40, store.SubEntry, piece(count), piece(1<<20))
			tx.Put(tx.DB(0), key, store.Row{Type: store.TypeStream, Spread: true, Version: 1 << 40, Count: count, Bytes: count * rowBytes})
		}
		for ns, count := range map[uint64]uint64{tenant: rows, otherTenant: 10 * rows} {
			write(t, s, ns, func(tx *store.Tx) {
				for i := range count {
					tx.PutSubRow(tx.DB(0), key, 1<<40, store.SubEntry, piece(i), []byte(noise(rng, rowBytes)))
				}
				keep(tx, count)
			})
		}
		if err := s.FlushBuffers(t.Context()); err != nil {
			t.Fatal(err)
		}
		expectRows := func(when string, want uint64) {
			if got := s.DiskBytes(tenant) / rowBytes; got < want || got > want+rows/10 {
				t.Errorf("%s, the disk has about %d rows, want %d", when, got, want)
			}
		}
		write(t, s, tenant, func(tx *store.Tx) { keep(tx, rows*96/100) })
		time.Sleep(time.Minute + time.Second)
		expectRows("after a small deletion", rows)
		write(t, s, tenant, func(tx *store.Tx) { keep(tx, rows*70/100) })
		for range 5000 {
			write(t, s, otherTenant, func(tx *store.Tx) { tx.Put(tx.DB(1), key, str("v")) })
			time.Sleep(5 * time.Millisecond)
		}
		expectRows("while the store is busy", rows)
		time.Sleep(time.Minute)
		expectRows("once the store is idle", rows*70/100)
	})
}

// A queue that fills and drains within one write buffer has no disk space to free.
func TestIdleStoreDoesNotCompactADrainedQueue(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.WriteBufferBytes = 2 << 20
		s, key := storetest.OpenWith(t, o), []byte("k")
		_, before := s.Written()
		for range 3 {
			write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), key, str(strings.Repeat("v", 50<<10))) })
			write(t, s, tenant, func(tx *store.Tx) { tx.Delete(tx.DB(0), key) })
			time.Sleep(time.Minute)
		}
		if _, after := s.Written(); after != before {
			t.Errorf("the store has written %d bytes to sstables", after-before)
		}
	})
}

// A cache whose keys increase over time deletes old rows that no later sstable overlaps. Their space is freed although new writes have
// replaced the deleted bytes.
func TestCacheOfOrderedKeysGivesSpaceBack(t *testing.T) {
	sizetest.MediumOrLong(t)
	const live, turnovers, valueBytes = 256, 12, 4 << 10
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	name := func(i int) []byte { return fmt.Appendf(nil, "k%06d", i) }
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.WriteBufferBytes = 256 << 10
	s := storetest.OpenWith(t, o)
	s.Namespace(tenant).SetEvictionTracker(evict.NewPool(1<<20).NewTracker(evict.Policy{Order: evict.LRU}, 1, 0))
	for i := range live * turnovers {
		write(t, s, tenant, func(tx *store.Tx) { tx.Delete(tx.DB(0), name(i)) })
		write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), name(i+live), str(noise(rng, valueBytes))) })
	}
	eventually(t, "the space", func() bool { return s.DiskBytes(tenant) < 3*live*valueBytes })
}

// Deletions cause an early flush unless the same tenant's writes replace them, as they do if keys expire at a steady rate.
func TestOnlyUnreplacedDeletionsCauseAFlush(t *testing.T) {
	const keys = 100
	name, value := func(i int) []byte { return fmt.Appendf(nil, "k%06d", i) }, str(strings.Repeat("v", 1000))
	for writer, want := range map[uint64]bool{tenant: false, otherTenant: true} {
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.WriteBufferBytes = 512 << 10
		s := storetest.OpenWith(t, o)
		s.EndWorkers()
		for _, ns := range []uint64{tenant, otherTenant} {
			for i := range keys {
				write(t, s, ns, func(tx *store.Tx) { tx.Put(tx.DB(0), name(i), value) })
			}
		}
		// These deletions are flushed, so they don't let the other tenant's later writes cancel any.
		write(t, s, otherTenant, func(tx *store.Tx) { removeKeys(tx, keys, name) })
		if err := s.FlushBuffers(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i := range keys {
			write(t, s, tenant, func(tx *store.Tx) { tx.Delete(tx.DB(0), name(i)) })
			write(t, s, writer, func(tx *store.Tx) { tx.Put(tx.DB(0), name(keys+i), value) })
		}
		if got, err := s.WorthFlush(); got != want || err != nil {
			t.Errorf("after writes by namespace %d, the need for a flush is %v, want %v: %v", writer, got, want, err)
		}
	}
}

// heldCompactionsFS makes compactions wait until release is closed.
type heldCompactionsFS struct {
	vfs.FS
	release chan struct{}
}

func (fs heldCompactionsFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == "pebble-compaction" {
		<-fs.release
	}
	return fs.FS.Create(name, category)
}

// The compaction of a large keyspace takes minutes. The purge of a namespace that needs only a flush completes meanwhile.
func TestKeyspaceCompactionDoesNotDelayPurges(t *testing.T) {
	t.Parallel()
	const keys = 200
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	name := func(i int) []byte { return fmt.Appendf(nil, "k%06d", i) }
	fs := heldCompactionsFS{vfs.NewMem(), make(chan struct{})}
	defer close(fs.release)
	o := storetest.Options(t, fs, "data")
	o.WriteBufferBytes = 256 << 10
	s := storetest.OpenWith(t, o)
	for i := range keys {
		write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), name(i), str(noise(rng, 1000))) })
	}
	if err := s.FlushBuffers(t.Context()); err != nil {
		t.Fatal(err)
	}
	write(t, s, tenant, func(tx *store.Tx) { removeKeys(tx, keys*3/4, name) })
	eventually(t, "the start of the compaction", func() bool { return s.UncompactedDeletions(tenant, 0) == 0 })
	if err := s.PurgeNamespace(otherTenant, 0); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the purge", func() bool { return len(s.ReclaimedNamespaces()) == 1 })
}

func removeKeys(tx *store.Tx, keys int, name func(int) []byte) {
	for i := range keys {
		tx.Delete(tx.DB(0), name(i))
	}
}

// Log segments that are retained for disconnected replicas are deleted before the store refuses writes for lack of space.
func TestLogMakesRoom(t *testing.T) {
	t.Parallel()
	s, disk := onFakeDisk(t, func(o *store.Options) { o.SegmentBytes, o.WriteBufferBytes = 64<<10, 256<<10 })
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	fill := func() {
		t.Helper()
		for range 20 {
			if err := put(s, tenant, "k", []byte(noise(rng, 50<<10))); err != nil {
				t.Fatal(err)
			}
		}
	}
	fill()
	if first := s.Log().State().First; first != 1 {
		t.Errorf("with room for it the log begins at %d", first)
	}
	if err := s.SyncLog(); err != nil { // only fsynced segments can be dropped
		t.Fatal(err)
	}
	// Blocking flushes keeps the segments from being deleted yet. Deleting them frees no space on the fake disk, so the
	// store would then find it full.
	release := s.BlockFlushes()
	disk.FreeBytes.Store(3 << 18) // three quarters of the reserve
	s.CheckSpace()
	if s.DiskFull() {
		t.Error("writes are refused while the log holds what nobody needs")
	}
	release()
	eventually(t, "the log to go", func() bool { return s.Log().State().First > 15 })
	eventually(t, "the disk to be full", func() bool { s.CheckSpace(); return s.DiskFull() })
	disk.FreeBytes.Store(1 << 30)
	s.CheckSpace()
	fill()
	first := s.Log().State().First
	if err := s.RetireLog(); err != nil || s.Log().State().First != first {
		t.Errorf("with room again the log begins at %d, began at %d: %v", s.Log().State().First, first, err)
	}
}
