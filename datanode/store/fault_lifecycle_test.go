package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// faultRun runs one store from creation to close, on a disk with one injected fault.
type faultRun struct {
	t     *testing.T
	w     *workload
	o     store.Options
	mem   *vfs.MemFS
	open  opener
	fault *faults
	s     *store.Store
	epoch uint64

	created bool          // The store exists. Before that, a node would start over. mu guards created and closed.
	closed  bool          // The store was closed cleanly, so all data is on disk.
	exited  bool          // An error occurred after which a real process would exit.
	ending  chan struct{} // Closed when the process begins to exit.
	mu      sync.Mutex    // Never unlocked once the process begins to exit, which stops the test.
}

func newFaultRun(t *testing.T, seed uint64, how fault, at int) *faultRun {
	l := &faultRun{t: t, mem: vfs.NewCrashableMem(), open: store.Open, ending: make(chan struct{})}
	l.w = newWorkload(t, rand.New(rand.NewPCG(seed, 1)))
	l.fault = &faults{how: how, at: at, inner: l.mem}
	l.o = storetest.Options(t, l.fault.disk(), "data")
	l.o.Now, l.o.WriteBufferBytes, l.o.SegmentBytes, l.o.RetainBytes = l.w.clock, 64<<10, 16<<10, 32<<10
	l.o.DropFields, l.o.FlushGrace = dropFirst, flushGrace
	l.o.SyncEvery = time.Hour // The workload requests its own fsyncs.
	l.o.Fatal = l.end
	return l
}

// end is Options.Fatal, and may be called from any goroutine. It checks the disk as the next process would find it, and exits.
func (l *faultRun) end(err error) {
	l.mu.Lock()
	close(l.ending)
	code := 1
	defer func() { os.Exit(code) }() // Deferred, so that it also runs after t.Fatal in a check.
	if happened, _ := l.fault.failed(); !happened {
		l.t.Errorf("nothing has failed, and the process ends: %v", err)
	}
	if l.created {
		l.verifyDisk()
	}
	if l.t.Failed() {
		l.t.Logf("the process ends: %v", err)
		return
	}
	fmt.Printf("\n%s at operation %d\n", processEnds, l.fault.at)
	code = 0
}

// verifyDisk compares the disk's contents with the model.
func (l *faultRun) verifyDisk() {
	c := crashImage{percent: []int{0, 50, 100}[l.fault.at%3]}
	c.take(l.w, l.mem, uint64(l.fault.at))
	if l.closed {
		c.must = c.all
	}
	o := l.o
	o.Fatal = func(err error) { panic(err) }
	defer func() { // Deferred, so that it also runs after t.Fatal in check.
		if l.t.Failed() {
			l.t.Logf("%v", l.fault)
		}
	}()
	l.w.check(o, c, l.open)
}

// finish checks the outcome of a faultRun that didn't end the process.
func (l *faultRun) finish() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, fsync := l.fault.failed(); fsync && !l.exited {
		l.t.Errorf("the process goes on after a failed fsync")
	}
	if l.s != nil {
		if err := l.s.Close(); err != nil {
			l.t.Errorf("close: %v", err)
		}
		l.s, l.closed = nil, true
	}
	if l.created {
		l.verifyDisk()
	}
}

// expect fails the test if an operation returned an error before the fault was injected.
func (l *faultRun) expect(what string, err error) {
	if happened, _ := l.fault.failed(); err != nil && !happened {
		l.errorf("%s: nothing has failed yet: %v", what, err)
	}
}

// errorf reports a test failure. If the process is already exiting, it blocks instead.
func (l *faultRun) errorf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.t.Errorf(format, args...)
}

func (l *faultRun) run() {
	s, err := store.Create(l.o, replog.Start{})
	if err != nil {
		l.exited = true
		l.expect("create", err)
		return
	}
	l.mu.Lock()
	l.created = true
	l.mu.Unlock()
	l.begin(s)
	for i := 0; i < 120 && l.s != nil; i++ {
		l.step()
		switch i {
		case 20, 40, 60, 80, 100:
			l.flush()
		case 25:
			l.checkpoint("checkpoint")
		case 30, 90:
			l.s.Sweep(l.t.Context(), new(store.Tx))
		case 45:
			l.purge()
		case 65:
			l.reopen()
		case 85:
			l.expect("compact", l.s.Compact(l.t.Context()))
		}
	}
	if l.s != nil {
		l.compare()
		l.close()
	}
}

// begin makes s the primary, in a new epoch.
func (l *faultRun) begin(s *store.Store) {
	l.s, l.w.s = s, s
	l.epoch++
	err := s.BeginEpoch(l.epoch, "history", 0)
	if errors.Is(err, store.ErrDiskFull) {
		l.expect("begin epoch", err)
		s.CheckSpace()
		err = s.BeginEpoch(l.epoch, "history", 0)
	}
	if err != nil {
		l.errorf("begin epoch: %v", err)
	}
}

// step runs one transaction. If the transaction is refused, the store must be unchanged and must accept the next one.
func (l *faultRun) step() {
	err := l.w.try()
	if err == nil {
		return
	}
	l.expect("a run", err)
	var d store.Damage
	switch {
	case errors.Is(err, store.ErrDiskFull):
		l.s.CheckSpace() // The store runs this check every second.
	case errors.Is(err, store.ErrClosed), errors.Is(err, store.ErrMaybe):
		select {
		case <-l.ending:
		case <-time.After(time.Minute):
		}
		l.errorf("the process goes on after a run has ended with %v", err)
	case !errors.As(err, &d):
		l.errorf("a run: %v", err)
	}
	l.compare()
	if err := l.w.try(); err != nil {
		l.errorf("the run after a refused one: %v", err)
	}
}

// compare compares all rows with the model. It retries if the fault hits one of its reads.
func (l *faultRun) compare() {
	before, _ := l.fault.failed()
	err := l.s.WithoutSweeper(l.w.differs)
	if after, _ := l.fault.failed(); err != nil && !before && after {
		err = l.s.WithoutSweeper(l.w.differs)
	}
	if err != nil {
		l.errorf("%v", err)
	}
}

func (l *faultRun) flush() {
	l.expect("sync the log", l.s.SyncLog())
	floor, err := l.s.Flush(l.t.Context())
	l.expect("flush", err)
	if err == nil {
		l.expect("retire", l.s.Log().ApplyRetention(floor))
	}
}

func (l *faultRun) checkpoint(dir string) {
	cp, err := l.s.Checkpoint(l.t.Context(), dir)
	l.expect("checkpoint", err)
	if err == nil {
		cp.Pin.Release()
	}
}

// purge deletes a namespace, and waits until its space is reclaimed or the fault has been injected.
func (l *faultRun) purge() {
	for err := l.w.purge(); err != nil; err = l.w.purge() {
		l.expect("purge", err)
		l.s.CheckSpace()
	}
	id := l.w.ops[len(l.w.ops)-1].purge
	eventually(l.t, "the namespace to be purged", func() bool {
		happened, _ := l.fault.failed()
		return happened || slices.Contains(l.s.ReclaimedNamespaces(), id)
	})
}

func (l *faultRun) close() {
	err := l.s.Close()
	l.expect("close", err)
	l.s, l.exited = nil, err != nil
	l.setClosed(err == nil)
}

func (l *faultRun) setClosed(closed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = closed
}

// reopen closes and reopens the store. If that fails, the faultRun ends, because a node can't continue without a store.
func (l *faultRun) reopen() {
	l.close()
	if !l.closed {
		return
	}
	s, err := l.open(l.o)
	if err != nil {
		l.exited = true
		l.expect("open", err)
		return
	}
	l.setClosed(false)
	l.begin(s)
}
