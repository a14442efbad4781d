package store_test

import (
	"errors"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestPurgedNamespacesLeaveMemory(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const count = 50
		s := storetest.OpenWith(t, storetest.Options(t, vfs.NewMem(), "data"))
		row := str("v")
		row.ExpireMS = time.Now().AddDate(100, 0, 0).UnixMilli()
		put := func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), row) }
		var purged []weak.Pointer[store.Namespace]
		for id := uint64(1); id <= count; id++ {
			write(t, s, id, put)
			if total := s.TotalCounters(); total != s.Usage(id) {
				t.Fatalf("the totals are %+v, want %+v", total, s.Usage(id))
			}
			purged = append(purged, weak.Make(s.Namespace(id)))
			if err := s.PurgeNamespace(id, 1); err != nil {
				t.Fatal(err)
			}
			late := new(store.Tx)
			s.Namespace(id).Begin(late, store.TxOptions{Exclusive: true, Write: true})
			put(late)
			if err := late.Commit(store.Async); !errors.Is(err, store.ErrPurged) {
				t.Errorf("a late write: got %v, want ErrPurged", err)
			}
			late.End()
		}
		for range 3 { // Scratch space refers to the last commits.
			write(t, s, count+1, put)
		}
		if _, err := s.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		runtime.GC()
		for i, n := range purged {
			if n.Value() != nil {
				t.Errorf("namespace %d is still in memory", i+1)
			}
		}
	})
}

// Keys stay locked while their namespace's stripes are released and allocated again.
func TestIdleNamespaceReleasesItsStripes(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := storetest.OpenWith(t, storetest.Options(t, vfs.NewMem(), "data"))
		n := s.Namespace(7)
		lock := func(tx *store.Tx) bool {
			return n.Begin(tx, store.TxOptions{Write: true, NoWait: true, Hashes: []uint64{store.HashKey(0, []byte("k"))}})
		}
		for range 2 {
			holder := new(store.Tx)
			if !lock(holder) {
				t.Fatal("the key is locked")
			}
			time.Sleep(time.Minute + time.Second)
			if lock(new(store.Tx)) {
				t.Fatal("two transactions have locked the key")
			}
			holder.End()
			time.Sleep(time.Minute)
			if n.HasStripes() {
				t.Error("an idle namespace has stripes")
			}
		}
	})
}
