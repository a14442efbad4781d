package store_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// While a commit waits for the disk, only a bounded number of other writers execute. Readers don't wait, and every
// writer commits in the end.
func TestWritersWaitForAFullCommitQueue(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const writers, size = 400, 32 << 10
		o := storetest.Options(t, &slowDisk{FS: vfs.NewMem(), large: time.Second}, "data")
		o.SegmentBytes, o.WriteBufferBytes = 1<<30, 64<<20
		s := storetest.OpenWith(t, o)
		var all sync.WaitGroup
		var executed, running, runningMost atomic.Int64
		put := func(ns uint64, size int) {
			all.Go(func() {
				defer s.Enter().Leave()
				var tx store.Tx
				s.Namespace(ns).Begin(&tx, store.TxOptions{Write: true, Exclusive: true, Bytes: size})
				defer tx.End()
				executed.Add(1)
				if n := running.Add(1); n > runningMost.Load() {
					runningMost.Store(n)
				}
				time.Sleep(time.Millisecond) // As if it had to wait for a processor.
				tx.Put(tx.DB(0), []byte("k"), str(strings.Repeat("v", size)))
				running.Add(-1)
				if err := tx.Commit(store.Async); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(2 * time.Millisecond)
		}
		put(1, 2*size) // The disk takes a second for this one.
		for i := range uint64(writers) {
			put(2+i, size)
		}
		if n, most := executed.Load(), int64(2+store.QueueBytesMax/size); n > most || n < most/2 {
			t.Errorf("%d writers have executed behind a stalled commit, want about %d", n, most)
		}
		began := time.Now()
		in := s.Enter()
		var tx store.Tx
		s.Namespace(writers).Begin(&tx, store.TxOptions{Hashes: []uint64{store.HashKey(0, []byte("k"))}})
		tx.End()
		in.Leave()
		if waited := time.Since(began); waited != 0 {
			t.Errorf("a reader has waited for %v", waited)
		}
		all.Wait()
		if n := runningMost.Load(); n > store.QueueBytesMax/size {
			t.Errorf("%d writers have begun at once when the queue had room again", n)
		}
		for ns := range uint64(1 + writers) {
			if keys := s.Namespace(1 + ns).Counters().Keys; keys != 1 {
				t.Errorf("namespace %d has %d keys", 1+ns, keys)
			}
		}
	})
}
