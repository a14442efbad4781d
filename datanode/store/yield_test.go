package store_test

import (
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestCompactionOfRemovedRowsYields: a compaction that writes nothing lets others go first as it reads.
func TestCompactionOfRemovedRowsYields(t *testing.T) {
	const rows = 1000 // of a block each
	var yields atomic.Int64
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.WriteBufferBytes, o.Yield = 64<<20, func() { yields.Add(1) }
	s := storetest.OpenWith(t, o)
	each := func(do func(tx *store.Tx, name []byte)) {
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range rows {
				do(tx, entryName(i))
			}
		})
		if err := s.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	each(func(tx *store.Tx, name []byte) {
		tx.PutSub(tx.DB(0), []byte("c"), 1, store.SubEntry, name, make([]byte, 16<<10))
	})
	before := yields.Load()
	each(func(tx *store.Tx, name []byte) { tx.DeleteSub(tx.DB(0), []byte("c"), 1, store.SubEntry, name) })
	if err := s.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := yields.Load() - before; n < rows/32 {
		t.Errorf("%d yields for %d blocks", n, rows)
	}
}
