package store_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// onFakeDisk creates a store with a disk reserve of 1 MiB, on a fake disk with plenty of free space.
func onFakeDisk(t *testing.T, with ...func(*store.Options)) (*store.Store, *storetest.SizedDisk) {
	disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<30)
	o := storetest.Options(t, disk, "data")
	o.ReserveBytes = 1 << 20
	for _, f := range with {
		f(&o)
	}
	return storetest.OpenWith(t, o), disk
}

// When free space is below the reserve, the store still accepts writes that free space, as long as a quarter of the reserve remains.
func TestFreeingOnAFullDisk(t *testing.T) {
	s, disk := onFakeDisk(t)
	run := func(frees bool, f func(tx *store.Tx, db store.DB)) error {
		var tx store.Tx
		s.Namespace(tenant).Begin(&tx, store.TxOptions{Write: true, Frees: frees, Hashes: []uint64{store.HashKey(0, []byte("a")), store.HashKey(0, []byte("b"))}})
		defer tx.End()
		f(&tx, tx.DB(0))
		return tx.Commit(store.Async)
	}
	put := func(key string, size int) func(*store.Tx, store.DB) {
		return func(tx *store.Tx, db store.DB) { tx.Put(db, []byte(key), str(strings.Repeat("v", size))) }
	}
	remove := func(key string) func(*store.Tx, store.DB) {
		return func(tx *store.Tx, db store.DB) { tx.Delete(db, []byte(key)) }
	}
	for _, key := range []string{"a", "b"} {
		if err := run(false, put(key, 10)); err != nil {
			t.Fatal(err)
		}
	}
	disk.FreeBytes.Store(1 << 19)
	s.CheckSpace()
	if err := run(false, put("a", 10)); !errors.Is(err, store.ErrDiskFull) {
		t.Errorf("a write with half of the reserve left: %v", err)
	}
	if err := run(false, put("a", 1)); err != nil {
		t.Errorf("a write that shrinks a value: %v", err)
	}
	if err := run(true, remove("a")); err != nil {
		t.Errorf("a deletion below the reserve: %v", err)
	}
	if err := s.PurgeNamespace(tenant+1, 0); err != nil {
		t.Errorf("a purge below the reserve: %v", err)
	}
	if err := run(true, put("b", 200<<10)); !errors.Is(err, store.ErrDiskFull) {
		t.Errorf("200 KiB where 256 are left, which a flush and a compaction need too: %v", err)
	}
	disk.FreeBytes.Store(1<<18 - 1)
	s.CheckSpace()
	if err := run(true, remove("b")); !errors.Is(err, store.ErrDiskFull) {
		t.Errorf("a deletion below a quarter of the reserve: %v", err)
	}
	if err := s.PurgeNamespace(tenant+2, 0); !errors.Is(err, store.ErrDiskFull) {
		t.Errorf("a purge below a quarter of the reserve: %v", err)
	}
	disk.FreeBytes.Store(1 << 30)
	s.CheckSpace()
	if err := run(false, put("a", 1)); err != nil {
		t.Errorf("a write where there is room again: %v", err)
	}
}

// The sweeper deletes expired keys even when free space is below the reserve.
func TestSweepOnAFullDisk(t *testing.T) {
	var ms atomic.Int64
	s, disk := onFakeDisk(t, func(o *store.Options) { o.Now = func() time.Time { return time.UnixMilli(ms.Load()) } })
	write(t, s, tenant, func(tx *store.Tx) {
		tx.Put(tx.DB(0), []byte("k"), store.Row{Type: store.TypeString, ExpireMS: 1000, Data: []byte("v")})
	})
	disk.FreeBytes.Store(1 << 19)
	s.CheckSpace()
	ms.Store(2000)
	eventually(t, "an expired key to go", func() bool { return s.Namespace(tenant).DBCounters(0).Keys == 0 })
}

// A replica accepts entries even when free space is below the reserve. It must apply them in order to reach those that free space.
func TestReplicaOnAFullDisk(t *testing.T) {
	primary := storetest.Open(t)
	write(t, primary, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str("v")) })
	disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<19)
	o := storetest.Options(t, disk, "data")
	o.ReserveBytes = 1 << 20
	replica := storetest.OpenReplica(t, o)
	replica.CheckSpace()
	if !replica.DiskFull() {
		t.Error("the disk isn't full: the test shows nothing")
	}
	storetest.CopyLog(t, primary, replica, primary.Log().State().Last)
}
