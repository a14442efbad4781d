package store_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// After the transaction memory limit is lowered, values that exceed it can still be deleted, replaced and expired. Many
// values that exceed it together can expire at once, too.
func TestLoweredMemoryLimit(t *testing.T) {
	var clock atomic.Int64
	clock.Store(1000)
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.Now = func() time.Time { return time.UnixMilli(clock.Load()) }
	s, err := store.Create(o, replog.Start{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}()
	runsBytes := sizetest.Pick(t, 512<<10, 4<<20)
	put := func(key string, size int, expire int64) {
		write(t, s, tenant, func(tx *store.Tx) {
			tx.Put(tx.DB(0), []byte(key), store.Row{Type: store.TypeString, Data: make([]byte, size), ExpireMS: expire})
		})
	}
	begin := func(epoch uint64) {
		t.Helper()
		if err := s.BeginEpoch(epoch, "history", 0); err != nil {
			t.Fatal(err)
		}
	}
	begin(1)
	for i := range 8 {
		put(fmt.Sprint("soon", i), runsBytes/4, 2000)
	}
	put("soon", runsBytes, 2000)
	put("deleted", runsBytes, 0)
	put("replaced", runsBytes, 0)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	o.RunsBytes = runsBytes
	if s, err = store.Open(o); err != nil {
		t.Fatal(err)
	}
	begin(2)
	write(t, s, tenant, func(tx *store.Tx) { tx.Delete(tx.DB(0), []byte("deleted")) })
	put("replaced", 1, 0)
	clock.Store(3000)
	for s.Sweep(t.Context(), new(store.Tx)) > 0 {
	}
	if c := s.TotalCounters(); c.Keys != 1 || c.Expires != 0 {
		t.Errorf("%+v, want one key that stays", c)
	}
}
