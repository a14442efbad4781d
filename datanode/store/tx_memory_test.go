package store_test

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The number of concurrent transactions that hold large rows is limited. Further ones wait for a slot, but small transactions don't.
func TestLargeTxLimit(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := storetest.Open(t)
		ns := s.Namespace(1)
		in := s.Enter()
		if in == nil {
			t.Fatal("the store is closed")
		}
		defer in.Leave()
		begin := func(key string) *store.Tx {
			tx := new(store.Tx)
			ns.Begin(tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte(key))}})
			return tx
		}
		end := func(tx *store.Tx) {
			tx.End()
		}
		put := func(tx *store.Tx, key string, size int) {
			tx.Put(tx.DB(0), []byte(key), store.Row{Type: store.TypeString, Data: make([]byte, size)})
		}
		n := max(4, 2*runtime.GOMAXPROCS(0))
		var open []*store.Tx
		for i := range n {
			key := fmt.Sprint("large", i)
			tx := begin(key)
			for range 3 { // A transaction takes one slot, however much it holds.
				put(tx, key, 64<<10)
			}
			open = append(open, tx)
		}
		small := begin("small")
		for range 10 {
			put(small, "small", 5<<10)
		}
		held, done := false, make(chan struct{})
		go func() {
			defer close(done)
			tx := begin("more")
			put(tx, "more", 64<<10)
			held = true
			end(tx)
		}()
		bubbletest.Wait()
		if held {
			t.Errorf("%d runs hold large rows", n+1)
		}
		end(open[0])
		<-done
		for _, tx := range append(open[1:], small) {
			end(tx)
		}
	})
}

// A transaction calls TxOptions.Waits before it blocks, on either a stripe or the namespace's exclusive lock.
func TestWaitsCallback(t *testing.T) {
	s := storetest.Open(t)
	in := s.Enter()
	if in == nil {
		t.Fatal("the store is closed")
	}
	defer in.Leave()
	ns, hash := s.Namespace(1), store.HashKey(0, []byte("k"))
	for _, r := range []store.TxOptions{{Write: true, Hashes: []uint64{hash}}, {Exclusive: true, Write: true}} {
		var holder, later store.Tx
		ns.Begin(&holder, r)
		told, begun := make(chan struct{}, 1), make(chan struct{})
		go func() {
			ns.Begin(&later, store.TxOptions{Write: true, Hashes: []uint64{hash}, Waits: func() { told <- struct{}{} }})
			close(begun)
		}()
		select {
		case <-told:
		case <-begun:
			t.Error("it didn't wait")
		case <-time.After(time.Minute):
			t.Error("it waits, and hasn't said so")
		}
		holder.End()
		<-begun
		later.End()
	}
}

// A large transaction is committed even if it becomes the commit leader while small ones, which don't fit in the same group,
// are ahead of it in the queue.
func TestLargeLeader(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	s := storetest.Open(t)
	var wg sync.WaitGroup
	writers, rounds := sizetest.Pick(t, 9, 60), sizetest.Pick(t, 2, 5)
	for i := range writers {
		wg.Go(func() {
			in := s.Enter()
			if in == nil {
				t.Error("the store is closed")
				return
			}
			defer in.Leave()
			key, size := fmt.Appendf(nil, "k%d", i), 10
			if i%3 == 2 {
				size = 1 << 20
			}
			var tx store.Tx
			for range rounds {
				s.Namespace(1).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, key)}})
				tx.Put(tx.DB(0), key, store.Row{Type: store.TypeString, Data: make([]byte, size)})
				before := s.Applied().Index
				if err := tx.Commit(store.Async); err != nil || tx.LogIndex() <= before {
					t.Errorf("%s of %d bytes is in entry %d, after %d: %v", key, size, tx.LogIndex(), before, err)
				}
				tx.End()
			}
		})
	}
	wg.Wait()
	if n := s.Namespace(1).Counters().Keys; n != int64(writers) {
		t.Errorf("%d keys", n)
	}
}

// Tx.KeyState retains no values, so a transaction can check thousands of keys for existence, however large their values are.
func TestStateKeepsNoValue(t *testing.T) {
	o := storetest.Options(t, vfs.NewMem(), "data")
	s := storetest.OpenWith(t, o)
	const size = 128 << 10
	keys := sizetest.Pick(t, 8, 64)
	write(t, s, tenant, func(tx *store.Tx) {
		for i := range keys {
			tx.Put(tx.DB(0), fmt.Append(nil, i), store.Row{Type: store.TypeString, Data: make([]byte, size)})
		}
	})
	if err := s.Close(); err != nil { // Reopening empties the write buffers and caches.
		t.Fatal(err)
	}
	s, err := store.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	read(s, tenant, func(tx *store.Tx) {
		for i := range keys {
			if state := tx.KeyState(tx.DB(0), fmt.Append(nil, i)); state != store.Live {
				t.Fatalf("key %d is %v", i, state)
			}
		}
		if n := tx.Size(); n > size {
			t.Errorf("the run holds %d bytes", n)
		}
		if r, ok := tx.Get(tx.DB(0), []byte("1")); !ok || len(r.Data) != size {
			t.Errorf("its value has %d bytes afterwards, %v", len(r.Data), ok)
		}
	})
}

// A transaction, even a read, is refused if it would hold more than three quarters of Options.RunsBytes. It then has no effect.
func TestRunsBytes(t *testing.T) {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.RunsBytes = 4 << 20
	s := storetest.OpenWith(t, o)
	ns := s.Namespace(1)
	run := func(write bool, f func(tx *store.Tx)) (err error) {
		in := s.Enter()
		defer in.Leave()
		tx := new(store.Tx)
		ns.Begin(tx, store.TxOptions{Write: write, Exclusive: write})
		defer tx.End()
		defer func() {
			if r, refused := recover().(store.Refusal); refused {
				err = r.Err
			}
		}()
		if f(tx); write {
			err = tx.Commit(store.Async)
		}
		return err
	}
	put := func(key string, size int) error {
		return run(true, func(tx *store.Tx) {
			tx.Put(tx.DB(0), []byte(key), store.Row{Type: store.TypeString, Data: make([]byte, size)})
		})
	}
	for _, key := range []string{"a", "b"} {
		if err := put(key, 2<<20); err != nil {
			t.Fatal(err)
		}
	}
	if err := put("c", 4<<20); !errors.Is(err, store.ErrTooLarge) {
		t.Errorf("a row of all that runs may hold: %v", err)
	}
	if err := run(false, func(tx *store.Tx) { tx.ChargeBuffer(4 << 20) }); !errors.Is(err, store.ErrTooLarge) {
		t.Errorf("a result of all that runs may hold: %v", err)
	}
	read := func(keys ...string) error {
		return run(false, func(tx *store.Tx) {
			for _, key := range keys {
				if _, there := tx.Get(tx.DB(0), []byte(key)); there != (key != "c") {
					t.Errorf("%s is there: %v", key, there)
				}
			}
		})
	}
	if err := read("a", "c"); err != nil {
		t.Error(err)
	}
	if err := read("a", "b"); !errors.Is(err, store.ErrTooLarge) {
		t.Errorf("a run that reads both rows: %v", err)
	}
}

// Large transactions in one namespace don't take the slots of other namespaces.
func TestLargeTxLimitIsPerNamespace(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := storetest.Open(t)
		in := s.Enter()
		defer in.Leave()
		for i := range max(4, 2*runtime.GOMAXPROCS(0)) + 1 {
			tx := new(store.Tx)
			s.Namespace(uint64(1+i)).Begin(tx, store.TxOptions{Waits: func() { t.Fatalf("namespace %d waits", 1+i) }})
			defer tx.End()
			tx.ChargeBuffer(64 << 20)
		}
	})
}
