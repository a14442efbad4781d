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

// A namespace with many waiting writers doesn't keep another namespace's writer behind all of them.
func TestNamespacesTakeTurnsAtAFullCommitQueue(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const busy, quiet, writers, size = 1, 2, 400, 32 << 10
		o := storetest.Options(t, &slowDisk{FS: vfs.NewMem(), large: time.Second}, "data")
		o.SegmentBytes, o.WriteBufferBytes = 1<<30, 64<<20
		s := storetest.OpenWith(t, o)
		var all sync.WaitGroup
		write := func(ns uint64, options store.TxOptions, f func(*store.Tx)) {
			all.Go(func() {
				defer s.Enter().Leave()
				var tx store.Tx
				s.Namespace(ns).Begin(&tx, options)
				defer tx.End()
				f(&tx)
				if err := tx.Commit(store.Async); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(time.Millisecond)
		}
		put := func(ns uint64, size int) {
			write(ns, store.TxOptions{Write: true, Exclusive: true}, func(tx *store.Tx) {
				tx.Put(tx.DB(0), []byte("k"), str(strings.Repeat("v", size)))
			})
		}
		put(3, 2*size) // The disk takes a second for this one, and the next ones fill the queue.
		for i := range uint64(store.QueueBytesMax / size) {
			put(4+i, size)
		}
		var ended atomic.Int64
		for range writers {
			write(busy, store.TxOptions{Write: true, Bytes: store.HeavyBytes}, func(*store.Tx) {
				time.Sleep(10 * time.Millisecond)
				ended.Add(1)
			})
		}
		write(quiet, store.TxOptions{Write: true}, func(*store.Tx) {
			if n := ended.Load(); n > writers/4 {
				t.Errorf("a writer has waited for %d of another namespace's %d", n, writers)
			}
		})
		all.Wait()
	})
}
