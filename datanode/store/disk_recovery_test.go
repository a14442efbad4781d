package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// fillDisk writes until the store has refused the tenant for some time, and returns the keys.
func fillDisk(t *testing.T, s *store.Store, name func(int) string) (keys []string) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for refused := 0; refused < 5; {
		key := name(len(keys))
		err := put(s, tenant, key, []byte(noise(rng, 4000)))
		switch {
		case errors.Is(err, store.ErrDiskFull):
			refused++
			time.Sleep(time.Second)
		case err != nil:
			t.Fatal(err)
		default:
			refused = 0
			keys = append(keys, key)
			time.Sleep(time.Millisecond)
		}
	}
	return keys
}

// The tenant that fills the disk is refused, and its neighbour isn't. Once a tenth of the data is gone, it can write again.
func TestFullDiskRecovers(t *testing.T) {
	sizetest.MediumOrLong(t)
	orders := map[string]func(int) string{
		"ordered":   func(i int) string { return fmt.Sprintf("%08d", i) },
		"scattered": func(i int) string { return fmt.Sprintf("%08x", uint32(i)*2654435761) },
	}
	removals := map[string]func(*store.Tx, []byte){
		"deleted": func(tx *store.Tx, key []byte) { tx.Delete(tx.DB(0), key) },
		"shrunk":  func(tx *store.Tx, key []byte) { tx.Put(tx.DB(0), key, str("v")) },
	}
	for order, name := range orders {
		for removal, remove := range removals {
			t.Run(order+","+removal, func(t *testing.T) {
				bubbletest.Run(t, func(t *testing.T) { testFullDiskRecovers(t, name, remove) })
			})
		}
	}
}

func testFullDiskRecovers(t *testing.T, name func(int) string, remove func(*store.Tx, []byte)) {
	disk := &smallDisk{FS: vfs.NewMem()}
	o := storetest.Options(t, disk, "data")
	o.ReserveBytes = smallDiskBytes / 4
	o.WriteBufferBytes = 256 << 10
	o.SegmentBytes = 64 << 10
	s := storetest.OpenWith(t, o)
	keys := fillDisk(t, s, name)
	if err := put(s, otherTenant, "k", []byte("v")); err != nil {
		t.Errorf("the neighbour's write: %v", err)
	}
	if outlook := s.DiskOutlook(); outlook.Shard != tenant || outlook.RefusesAll {
		t.Errorf("the outlook is %+v", outlook)
	}
	for i := 0; i < len(keys); i += 10 {
		write(t, s, tenant, func(tx *store.Tx) { remove(tx, []byte(keys[i])) })
	}
	time.Sleep(10 * time.Second)
	more := fillDisk(t, s, func(i int) string { return name(len(keys) + i) })
	if len(more) < len(keys)/20 {
		t.Errorf("%d keys fit after a tenth of %d were removed", len(more), len(keys))
	}
	if disk.overflowed.Load() {
		t.Error("the store has run out of space")
	}
}

// In the reserve, a neighbour is refused too once it has grown much, and time doesn't change that.
func TestReserveIsShared(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s, disk := onFakeDisk(t)
		disk.FreeBytes.Store(1<<20 - 1)
		s.CheckSpace()
		keys := fillDisk(t, s, func(i int) string { return fmt.Sprint(i) })
		if len(keys) < 10 || len(keys) > 20 {
			t.Errorf("%d values of 4 KB were accepted, want about 64 KiB", len(keys))
		}
		time.Sleep(5 * time.Minute)
		if err := put(s, tenant, "k", make([]byte, 4000)); !errors.Is(err, store.ErrDiskFull) {
			t.Errorf("a later write: %v", err)
		}
		if err := s.Namespace(otherTenant).CheckWritable(); err != nil {
			t.Errorf("another tenant: %v", err)
		}
	})
}

func TestSmallPurgesCauseNoFlush(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const purges = 20
		s := storetest.OpenWith(t, storetest.Options(t, vfs.NewMem(), "data"))
		time.Sleep(5 * time.Second) // The key filter's first build flushes.
		_, before := s.Written()
		for i := range uint64(purges) {
			err := errors.Join(put(s, tenant, fmt.Sprint(i), []byte("v")), put(s, 1000+i, "k", []byte("v")), s.PurgeNamespace(1000+i, 0))
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		if _, after := s.Written(); after != before {
			t.Errorf("the store has written %d bytes to sstables", after-before)
		}
		if got := len(s.ReclaimedNamespaces()); got != purges {
			t.Errorf("%d of %d purges are complete", got, purges)
		}
	})
}

// Only the tenants that have grown most are refused at once. Data that is gone again doesn't count.
func TestWhoseGrowthCounts(t *testing.T) {
	const filler, modest, flushed = 101, 102, 103
	bubbletest.Run(t, func(t *testing.T) {
		s, disk := onFakeDisk(t, func(o *store.Options) { o.FlushGrace = func() time.Duration { return time.Hour } })
		for namespace, keys := range map[uint64]int{filler: 500, modest: 50, flushed: 400} {
			write(t, s, namespace, func(tx *store.Tx) {
				for i := range keys {
					tx.Put(tx.DB(0), fmt.Append(nil, i), str(string(make([]byte, 4000))))
				}
			})
		}
		write(t, s, flushed, (*store.Tx).FlushAll)
		disk.FreeBytes.Store(900 << 10)
		time.Sleep(10 * time.Second)
		for namespace, want := range map[uint64]error{filler: store.ErrDiskFull, modest: nil, flushed: nil} {
			if err := s.Namespace(namespace).CheckWritable(); !errors.Is(err, want) {
				t.Errorf("namespace %d: %v, want %v", namespace, err, want)
			}
		}
	})
}

func TestStuckReaderDoesNotKeepTheDiskFull(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		o := storetest.Options(t, &smallDisk{FS: vfs.NewMem()}, "data")
		o.ReserveBytes = smallDiskBytes / 4
		o.SegmentBytes = 64 << 10
		s := storetest.OpenWith(t, o)
		pin, err := s.Log().Pin(0)
		if err != nil {
			t.Fatal(err)
		}
		defer pin.Release()
		fillDisk(t, s, func(i int) string { return fmt.Sprint(i) })
		if first := s.Log().State().First; first != 1 {
			t.Errorf("the reader had no time to catch up: the log begins at %d", first)
		}
		time.Sleep(time.Minute)
		if s.DiskFull() {
			t.Error("the disk is still full")
		}
	})
}
