package store_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// slowDisk is a filesystem on which fsyncs of the log block until busy is closed, and large writes are delayed.
type slowDisk struct {
	vfs.FS
	large time.Duration
	mu    sync.Mutex
	busy  chan struct{} // Closed to unblock fsyncs. If it is nil, they don't block.
}

type slowFile struct {
	vfs.File
	disk *slowDisk
}

func (d *slowDisk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, c)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return slowFile{f, d}, nil
}

func (f slowFile) WriteAt(b []byte, off int64) (int, error) {
	if len(b) >= 64<<10 {
		time.Sleep(f.disk.large)
	}
	return f.File.WriteAt(b, off)
}

func (f slowFile) SyncData() error {
	f.disk.mu.Lock()
	busy := f.disk.busy
	f.disk.mu.Unlock()
	if busy != nil {
		<-busy
	}
	return f.File.SyncData()
}

// While fsyncs lag behind large transactions, small writes of other namespaces proceed. The large transactions wait, but
// only for a limited time.
func TestSmallWritesPassLargeOnes(t *testing.T) {
	sizetest.MediumOrLong(t)
	bubbletest.Run(t, func(t *testing.T) {
		disk := &slowDisk{FS: vfs.NewMem()}
		o := storetest.Options(t, disk, "data")
		o.SegmentBytes, o.WriteBufferBytes = 1<<30, 64<<20 // Large enough that only the log's fsync is backlogged.
		s := storetest.OpenWith(t, o)
		done := make(chan struct{})
		disk.mu.Lock()
		disk.busy = done
		disk.mu.Unlock()
		put := func(ns uint64, key string, size int) {
			in := s.Enter()
			if in == nil {
				t.Error("the store is closed")
				return
			}
			defer in.Leave()
			write(t, s, ns, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte(key), str(strings.Repeat("v", size))) })
		}
		const loud, quiet, size = 8, 9, 4 << 20
		began := time.Now()
		var large sync.WaitGroup
		var written atomic.Int32
		large.Go(func() {
			for range store.UnsyncedBytes/size + 2 {
				put(loud, "large", size)
				written.Add(1)
			}
		})
		bubbletest.Wait()
		was := written.Load()
		if at := time.Since(began); was != store.UnsyncedBytes/size || at != 0 {
			t.Errorf("%d large writes were let through after %v, the bound is %d bytes", was, at, store.UnsyncedBytes)
		}
		put(quiet, "small", 10)
		if waited := time.Since(began); waited != 0 {
			t.Errorf("a small write has waited for %v", waited)
		}
		time.Sleep(store.AdmissionWaitMax + time.Millisecond)
		bubbletest.Wait()
		if n := written.Load() - was; n != 1 {
			t.Errorf("%d large writes in %v on a disk that does nothing, want 1", n, store.AdmissionWaitMax)
		}
		close(done)
		disk.mu.Lock()
		disk.busy = nil
		disk.mu.Unlock()
		began = time.Now()
		large.Wait()
		if took := time.Since(began); took >= store.AdmissionWaitMax {
			t.Errorf("the large writes went on %v after the disk did", took)
		}
	})
}

// Large transactions may occupy the group commit all the time if there are no other writers, but only a quarter of the time
// while another namespace writes.
func TestLargeTxCooldown(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		o := storetest.Options(t, &slowDisk{FS: vfs.NewMem(), large: 10 * time.Millisecond}, "data")
		o.SegmentBytes, o.WriteBufferBytes = 1<<30, 64<<20
		s := storetest.OpenWith(t, o)
		put := func(ns uint64, size int) {
			write(t, s, ns, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str(strings.Repeat("v", size))) })
		}
		large := func() (n int) {
			for end := time.Now().Add(time.Second); time.Now().Before(end); n++ {
				put(8, 100<<10)
			}
			return n
		}
		if n := large(); n < 90 {
			t.Errorf("alone, %d large writes of 10 ms go through in a second", n)
		}
		var small sync.WaitGroup
		var stop atomic.Bool
		slow := 0
		small.Go(func() {
			for !stop.Load() {
				began := time.Now()
				if put(9, 10); time.Since(began) > 0 {
					slow++
				}
				time.Sleep(time.Millisecond)
			}
		})
		n := large()
		stop.Store(true)
		small.Wait()
		if n < 20 || n > 30 || slow > n+1 {
			t.Errorf("beside another namespace, %d large writes go through in a second, and hold up %d small ones", n, slow)
		}
	})
}

// The number of concurrent heavy transactions is limited per namespace. Other namespaces and smaller transactions don't wait for a slot.
func TestHeavyTxLimit(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := storetest.Open(t)
		begin := func(ns uint64, bytes int, key string) *store.Tx {
			tx := new(store.Tx)
			s.Namespace(ns).Begin(tx, store.TxOptions{Write: true, Bytes: bytes, Hashes: []uint64{store.HashKey(0, []byte(key))}})
			return tx
		}
		var held []*store.Tx
		for range store.HeavyTxMax() {
			held = append(held, begin(1, store.HeavyBytes, string(rune('a'+len(held)))))
		}
		begun, ended := false, make(chan struct{})
		go func() {
			defer close(ended)
			tx := begin(1, store.HeavyBytes, "more")
			begun = true
			tx.End()
		}()
		bubbletest.Wait()
		if begun {
			t.Errorf("%d heavy runs of a namespace go on", store.HeavyTxMax()+1)
		}
		begin(2, store.HeavyBytes, "a").End()
		begin(1, store.HeavyBytes-1, "less").End()
		held[0].Put(held[0].DB(0), []byte("a"), str("v"))
		if err := held[0].Commit(store.Local); err != nil { // Gives up its slot while it waits for the fsync.
			t.Fatal(err)
		}
		<-ended
		for _, tx := range held {
			tx.End()
		}
	})
}

// A namespace gets no more large commits by having more writers or more shards.
func TestNamespacesShareLargeCommits(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		o := storetest.Options(t, &slowDisk{FS: vfs.NewMem(), large: 10 * time.Millisecond}, "data")
		o.SegmentBytes, o.WriteBufferBytes = 1<<30, 64<<20
		const loud, quiet = 8, 9
		tenantOf := func(shard uint64) uint64 { return max(shard, loud) }
		o.TenantOf = tenantOf
		s := storetest.OpenWith(t, o)
		var commits [quiet + 1]atomic.Int32
		var writers sync.WaitGroup
		end := time.Now().Add(time.Second)
		for writer, ns := range []uint64{2, 3, 4, 5, loud, loud, loud, quiet} {
			writers.Go(func() {
				for tx := new(store.Tx); time.Now().Before(end); commits[tenantOf(ns)].Add(1) {
					key := []byte{byte(writer)}
					s.Namespace(ns).Begin(tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, key)}})
					tx.Put(tx.DB(0), key, str(strings.Repeat("v", 100<<10)))
					if err := tx.Commit(store.Async); err != nil {
						t.Error(err)
					}
					tx.End()
				}
			})
		}
		writers.Wait()
		if got, other := commits[quiet].Load(), commits[loud].Load(); 10*got < 4*(got+other) {
			t.Errorf("one writer has made %d commits, and seven of another namespace %d", got, other)
		}
	})
}
