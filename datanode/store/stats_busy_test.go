package store_test

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// busyTimes are the times of the serial stages in store.Stats.
type busyTimes struct{ commit, apply, flush time.Duration }

func wantBusy(t *testing.T, s *store.Store, when string, want busyTimes) {
	t.Helper()
	stats, _ := s.ReadStats()
	if got := (busyTimes{stats.CommitTime, stats.ApplyTime, stats.FlushTime}); got != want {
		t.Errorf("%s: commit, apply and flush were busy for %v, %v and %v, want %v, %v and %v", when,
			got.commit, got.apply, got.flush, want.commit, want.apply, want.flush)
	}
}

// fillWriteBuffers calls write and seals the write buffer, until the next entry has to wait for release.
func fillWriteBuffers(s *store.Store, write func()) (release func()) {
	release = s.BlockFlushes()
	for range store.WriteBuffers - 1 {
		write()
		s.Seal()
	}
	return release
}

// The clock is simulated, and only a large append takes time. Writers that queue behind it don't count again.
func TestCommitTime(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := storetest.OpenWith(t, storetest.Options(t, &slowDisk{FS: vfs.NewMem(), large: time.Second}, "data"))
		put := func(namespace uint64, bytes int) {
			if err := putAsCommand(s, namespace, "k", make([]byte, bytes)); err != nil {
				t.Error(err)
			}
		}
		var writes sync.WaitGroup
		writes.Go(func() { put(1, 64<<10) })
		time.Sleep(100 * time.Millisecond)
		for namespace := range uint64(3) { // These share the second entry, which is large too.
			writes.Go(func() { put(2+namespace, 30<<10) })
		}
		time.Sleep(1500 * time.Millisecond)
		wantBusy(t, s, "during the second entry", busyTimes{commit: time.Second})
		writes.Wait()
		time.Sleep(time.Minute)
		put(1, 1)
		wantBusy(t, s, "after an idle minute", busyTimes{commit: 2 * time.Second})

		release := fillWriteBuffers(s, func() { put(1, 1) })
		writes.Go(func() { put(1, 64<<10) })
		time.Sleep(time.Minute)
		release()
		writes.Wait()
		wantBusy(t, s, "after a wait for a flush", busyTimes{commit: 3 * time.Second})
	})
}

func TestFlushTime(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := storetest.OpenWith(t, storetest.Options(t, &slowTablesFS{FS: vfs.NewMem(), flush: time.Second}, "data"))
		for range 2 {
			set(t, s, tenant, "k")
			if err := s.FlushBuffers(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
		wantBusy(t, s, "after two flushes", busyTimes{flush: 2 * time.Second})
	})
}

// slowApplier returns an Options.Listeners that calls delay for each entry, while the applier holds the entry's locks.
func slowApplier(delay func()) func() (func(uint64) store.Listener, func()) {
	return func() (func(uint64) store.Listener, func()) {
		delay()
		return nil, func() {}
	}
}

// The clock is simulated, and each entry with rows takes a second.
func TestApplyTime(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		primary := storetest.Open(t)
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.Listeners = slowApplier(func() { time.Sleep(time.Second) })
		replica := storetest.OpenReplica(t, o)
		replicate := func(entries int) {
			for i := range entries {
				set(t, primary, tenant, fmt.Sprint(i))
			}
			storetest.Replicate(t, primary, replica, primary.Applied().Index)
		}
		var applier sync.WaitGroup
		applier.Go(func() { replicate(3) })
		time.Sleep(2500 * time.Millisecond)
		wantBusy(t, replica, "during the third entry", busyTimes{apply: 2 * time.Second})
		applier.Wait()
		time.Sleep(time.Minute)

		release := fillWriteBuffers(replica, func() { replicate(1) })
		applier.Go(func() { replicate(1) })
		time.Sleep(time.Minute)
		release()
		applier.Wait()
		wantBusy(t, replica, "after an idle minute and a wait for a flush", busyTimes{apply: 6 * time.Second})
	})
}

// A simulated clock doesn't advance while a goroutine waits for a mutex, so this test sets the store's clock itself.
func TestApplyTimeLeavesOutReaders(t *testing.T) {
	primary := storetest.Open(t)
	began := time.Now()
	var elapsed atomic.Int64
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.Now = func() time.Time { return began.Add(time.Duration(elapsed.Load())) }
	o.Listeners = slowApplier(func() { elapsed.Add(int64(time.Second)) })
	replica := storetest.OpenReplica(t, o)
	set(t, primary, tenant, "k")
	storetest.Replicate(t, primary, replica, primary.Applied().Index)

	write(t, primary, tenant, func(tx *store.Tx) { tx.FlushAll() }) // This entry locks the whole namespace.
	var applier sync.WaitGroup
	readHolding(replica, tenant, func(*store.Tx) {
		applier.Go(func() { storetest.Replicate(t, primary, replica, primary.Applied().Index) })
		for replica.Namespace(tenant).GateFree() {
			runtime.Gosched()
		}
		elapsed.Add(int64(time.Minute))
	})
	applier.Wait()
	stats, _ := replica.ReadStats()
	if want := time.Duration(elapsed.Load()) - time.Minute; stats.ApplyTime != want {
		t.Errorf("the applier was busy for %v, want %v", stats.ApplyTime, want)
	}
}
