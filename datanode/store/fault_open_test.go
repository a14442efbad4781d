package store_test

import (
	"errors"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// crashedStore is the disk that a killed process has left behind, together with the model of its contents.
type crashedStore struct {
	disk crashImage
	w    *workload
	dir  string
	open opener
}

// newCrashedStore creates a store with a log to replay or, if staged is set, a checkpoint of that store.
func newCrashedStore(t *testing.T, seed uint64, staged bool) *crashedStore {
	l := newFaultRun(t, seed, faultEIO, -1)
	s, err := store.Create(l.o, replog.Start{})
	if err != nil {
		t.Fatal(err)
	}
	l.begin(s)
	for i := range 100 {
		l.step()
		switch i {
		case 30, 60:
			l.flush()
		case 40:
			l.purge()
		}
	}
	b := &crashedStore{w: l.w, dir: l.o.Dir, open: store.Open, disk: crashImage{percent: 100}}
	if staged {
		b.dir, b.open = "staged", func(o store.Options) (*store.Store, error) { return store.OpenSnapshot(o, 0, nil) }
		if err := l.mem.MkdirAll(b.dir, 0o755); err != nil {
			t.Fatal(err)
		}
		l.checkpoint(store.PebbleDir(b.dir, l.mem.PathJoin))
	}
	b.disk.take(l.w, l.mem, seed)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return b
}

// runOpen opens a copy of the crashed store b, with the fault injected.
func (l *faultRun) runOpen(b *crashedStore) {
	l.w, l.open, l.o.Dir, l.o.Now = b.w, b.open, b.dir, b.w.clock
	l.o.DropFields, l.o.FlushGrace = dropFirst, flushGrace
	l.mem = b.disk.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: l.w.rng})
	l.fault.inner = l.mem
	l.o.FS = l.fault.disk()
	l.created, l.closed = true, true // All data is already on disk.
	s, err := l.open(l.o)
	l.expect("open", err)
	if err != nil {
		l.exited = true
		if errors.Is(err, store.ErrDamage) || errors.Is(err, replog.ErrDamaged) {
			l.errorf("the fault is taken for damage: %v", err)
		}
		return
	}
	w := l.w.copyWith(s, &b.disk)
	w.rollBackTo(len(b.disk.ops))
	l.mu.Lock()
	l.s, l.w = s, w
	l.mu.Unlock()
	l.compare()
	l.close()
}

// TestPowerCutsAtOpen cuts the power at every fsync of Open, which moves Pebble's marker files and replays the log. The next
// Open must still find all data.
func TestPowerCutsAtOpen(t *testing.T) {
	sizetest.MediumOrLong(t)
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 1))
	b := newCrashedStore(t, rng.Uint64(), false)
	o := storetest.Options(t, nil, b.dir)
	o.Now, o.WriteBufferBytes, o.SegmentBytes = b.w.clock, 64<<10, 16<<10
	o.DropFields, o.FlushGrace = dropFirst, flushGrace
	for range sizetest.Pick(t, 1, 6) {
		disk := b.disk.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng})
		var mu sync.Mutex
		var cuts []crashImage
		o.FS = powerFS{disk, func() {
			mu.Lock()
			defer mu.Unlock()
			c := b.disk
			c.percent, c.must = []int{0, 10, 50, 90}[rng.IntN(4)], len(c.ops)
			c.disk = disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: c.percent, RNG: rng})
			cuts = append(cuts, c)
		}}
		s, err := store.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		for _, c := range cuts {
			b.w.check(o, c, store.Open)
		}
	}
}
