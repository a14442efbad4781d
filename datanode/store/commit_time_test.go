package store_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Writes that queue up behind a stalled disk share an entry. A restore to a time between two of them must not have the later one.
func TestEntryHasTheTimeOfItsLatestWrite(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := storetest.OpenWith(t, storetest.Options(t, &slowDisk{FS: vfs.NewMem(), large: time.Second}, "data"))
		first := s.Applied().Index
		var writes sync.WaitGroup
		var latest time.Time
		for i, size := range []int{64 << 10, 1, 1} { // The disk takes a second for the first one.
			latest = time.Now()
			writes.Go(func() {
				defer s.Enter().Leave()
				var tx store.Tx
				s.Namespace(uint64(1+i)).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
				defer tx.End()
				tx.Put(tx.DB(0), []byte("k"), str(strings.Repeat("v", size)))
				if err := tx.Commit(store.Async); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(100 * time.Millisecond)
		}
		writes.Wait()
		if entries := s.Applied().Index - first; entries != 2 {
			t.Fatalf("the writes have made %d entries, want 2", entries)
		}
		r, err := s.Log().NewReader(s.Applied().Index)
		if err != nil {
			t.Fatal(err)
		}
		body, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		if got := replog.BodyTimeMS(body); got != latest.UnixMilli() {
			t.Errorf("the entry has the time %d, and its latest write began at %d", got, latest.UnixMilli())
		}
	})
}
