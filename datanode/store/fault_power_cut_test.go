package store_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A power cut is simulated by cloning the disk with only a part of its unsynced data, at the start or end of an fsync, or
// between two transactions. For a long run:
//
//	go test ./datanode/store -run TestPowerCuts -cuts 100000 -timeout 3h
var powerCuts = flag.Int("cuts", 0, "power cuts in TestPowerCuts (0: the default of the test tier)")

// TestPowerCuts opens the disk after each power cut and compares it with the model. No write that was acknowledged as Local
// may be lost, no data may appear that was never written, and rows, counters, expiry index and sub rows must agree.
//
// The test catches these seeded bugs: not fsyncing the log before Pebble's files, not fsyncing the directory of a new
// segment, skipping the fsync for Local, omitting a counter, omitting versions from entries, not truncating a torn tail, and
// using Pebble's own order of writing the MANIFEST and its marker.
func TestPowerCuts(t *testing.T) {
	for seed, left := seedtest.Seed(t), cmp.Or(*powerCuts, sizetest.Pick(t, 20, 600)); left > 0; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p := &powerCutRun{t: t, rng: rand.New(rand.NewPCG(seed, 1)), most: min(left, 300)}
			left -= p.run()
		})
		if t.Failed() {
			return
		}
	}
}

// powerCutRun runs one workload across many power cuts and restarts.
type powerCutRun struct {
	t    *testing.T
	rng  *rand.Rand // Used only by the test's goroutine.
	most int
	done int
	o    store.Options // Its FS is the disk in use since the last restart.

	mu     sync.Mutex // Guards the fields below, which Pebble's goroutines use too.
	disk   *vfs.MemFS
	w      *workload
	chose  *rand.Rand
	armed  bool // Set once the store is created. A real node would not reopen it before that.
	images []crashImage
}

// crashImage is a disk after a power cut, together with the operations that it may and must contain.
type crashImage struct {
	disk    *vfs.MemFS
	percent int
	ns      []uint64
	next    uint64      // Id of the next namespace to create.
	ops     []operation // The last operation may have been in flight.
	must    int         // Number of operations acknowledged as fsynced.
	all     int         // Number of operations acknowledged. All must survive if no unsynced data is dropped.
}

const imagesAtOnce = 20

func (p *powerCutRun) run() int {
	p.w = newWorkload(p.t, p.rng)
	p.chose = rand.New(rand.NewPCG(p.rng.Uint64(), 2))
	p.o = storetest.Options(p.t, nil, "data")
	p.o.Now, p.o.WriteBufferBytes, p.o.SegmentBytes, p.o.RetainBytes = p.w.clock, 64<<10, 32<<10, 64<<10
	p.o.DropFields, p.o.FlushGrace = dropFirst, flushGrace
	p.use(vfs.NewCrashableMem())
	s, err := store.Create(p.o, replog.Start{})
	p.mu.Lock()
	p.armed = true
	p.mu.Unlock()
	for epoch := uint64(1); err == nil && p.done < p.most; epoch++ {
		s, err = p.runUntilCut(s, epoch)
	}
	if err == nil {
		err = s.Close()
	}
	if err != nil {
		p.t.Fatal(err)
	}
	p.checkImages()
	return p.done
}

func (p *powerCutRun) use(disk *vfs.MemFS) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disk, p.o.FS = disk, powerFS{disk, p.cut}
}

// runUntilCut runs the workload on s, cuts the power, and opens the store on the resulting disk.
func (p *powerCutRun) runUntilCut(s *store.Store, epoch uint64) (*store.Store, error) {
	if err := s.BeginEpoch(epoch, "history", 0); err != nil {
		return nil, err
	}
	p.w.s = s
	for range sizetest.Pick(p.t, 50, 100) {
		p.step()
	}
	next := p.clone()
	if err := s.Close(); err != nil {
		return nil, err
	}
	p.checkImages()
	// Determine the model's state first, on a copy of the disk, because another power cut may come during the open.
	p.w.continueFrom(p.check(crashImage{
		disk: next.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: p.rng}), percent: next.percent,
		ns: next.ns, next: next.next, ops: next.ops, must: next.must, all: next.all,
	}))
	p.use(next.disk)
	return store.Open(p.o)
}

func (p *powerCutRun) step() {
	p.w.step()
	if p.rng.IntN(40) == 0 {
		floor, err := p.w.s.Flush(p.t.Context())
		if err == nil {
			err = p.w.s.Log().ApplyRetention(floor)
		}
		if err != nil {
			p.t.Fatal(err)
		}
	}
	if p.rng.IntN(20) == 0 { // Cancel a flush at a random point. A later flush repeats it.
		ctx, cancel := context.WithTimeout(p.t.Context(), time.Duration(p.rng.IntN(300))*time.Microsecond)
		_ = p.w.s.FlushBuffers(ctx)
		cancel()
	}
	p.mu.Lock()
	full := len(p.images) >= imagesAtOnce
	p.mu.Unlock()
	if full {
		p.checkImages()
	}
}

// cut is called at the start and at the end of each fsync, and sometimes takes a crash image.
func (p *powerCutRun) cut() {
	p.mu.Lock()
	wanted := p.armed && len(p.images) < imagesAtOnce && p.chose.IntN(4) == 0
	p.mu.Unlock()
	if !wanted {
		return
	}
	c := p.clone()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.images = append(p.images, c)
}

func (p *powerCutRun) clone() crashImage {
	p.mu.Lock()
	disk, seed := p.disk, p.chose.Uint64()
	c := crashImage{percent: []int{0, 10, 50, 90, 100}[p.chose.IntN(5)]}
	p.mu.Unlock()
	c.take(p.w, disk, seed)
	return c
}

// take clones the disk. It records the operations that must survive before the clone, and those that may survive after it.
func (c *crashImage) take(w *workload, disk *vfs.MemFS, seed uint64) {
	c.must, c.all = w.acknowledged()
	c.disk = disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: c.percent, RNG: rand.New(rand.NewPCG(seed, 3))})
	w.begun(c)
}

// checkImages checks the crash images that were taken since its last call.
func (p *powerCutRun) checkImages() {
	p.mu.Lock()
	taken := p.images
	p.images = nil
	p.mu.Unlock()
	for _, c := range taken {
		p.check(c)
	}
}

// check opens a crash image and compares it with the model. It returns a workload whose model matches the recovered state.
func (p *powerCutRun) check(c crashImage) *workload {
	p.t.Helper()
	p.done++
	return p.w.check(p.o, c, store.Open)
}

type opener func(store.Options) (*store.Store, error)

func (w *workload) check(o store.Options, c crashImage, open opener) *workload {
	w.t.Helper()
	o.FS = c.disk
	s, err := open(o)
	if err != nil {
		w.t.Fatalf("%d %% kept: %v", c.percent, err)
	}
	x := w.copyWith(s, &c)
	held := x.countApplied()
	if held < c.must || c.percent == 100 && held < c.all {
		w.t.Fatalf("%d of %d runs after a cut that kept %d %%, %d were acknowledged as fsynced, %d at all", held, len(c.ops), c.percent, c.must, c.all)
	}
	x.rollBackTo(held)
	x.compare()
	if err := s.Close(); err != nil {
		w.t.Fatal(err)
	}
	return x
}

// powerFS calls cut at each fsync.
type powerFS struct {
	vfs.FS
	cut func()
}

func (f powerFS) wrap(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return powerFile{file, f.cut}, nil
}

func (f powerFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.wrap(f.FS.Create(name, c))
}

func (f powerFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return f.wrap(f.FS.OpenReadWrite(name, c, o...))
}

func (f powerFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.wrap(f.FS.ReuseForWrite(from, to, c))
}

func (f powerFS) OpenDir(name string) (vfs.File, error) { return f.wrap(f.FS.OpenDir(name)) }

type powerFile struct {
	vfs.File
	cut func()
}

func (f powerFile) around(sync func() error) error {
	f.cut()
	err := sync()
	f.cut()
	return err
}

func (f powerFile) Sync() error     { return f.around(f.File.Sync) }
func (f powerFile) SyncData() error { return f.around(f.File.SyncData) }

// copyWith returns a workload for checking the crash image c. It starts from a copy of w's base model, to which c's
// operations have not been applied yet.
func (w *workload) copyWith(s *store.Store, c *crashImage) *workload {
	out := &workload{t: w.t, rng: w.rng, s: s, now: w.now, ns: slices.Clone(c.ns), nextNS: c.next, base: newModel(), done: w.done, ops: c.ops}
	for at, db := range w.base.dbs {
		out.base.dbs[at] = maps.Clone(db)
	}
	maps.Copy(out.base.detached, w.base.detached) // Detached databases never change, so a shallow copy suffices.
	maps.Copy(out.base.purged, w.base.purged)
	return out
}

// continueFrom adopts the model of a workload that copyWith has made.
func (w *workload) continueFrom(from *workload) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ns, w.nextNS, w.base, w.done, w.ops, w.live, w.top = from.ns, from.nextNS, from.base, from.done, from.ops, from.live, from.top
}

// acknowledged returns the number of operations up to the last one that was acknowledged as fsynced, and the number of all
// acknowledged operations.
func (w *workload) acknowledged() (fsynced, all int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, op := range w.ops {
		if op.local {
			fsynced = i + 1
		}
	}
	return fsynced, len(w.ops)
}

// begun records in c the acknowledged operations, the one in flight if there is any, and the current namespaces.
func (w *workload) begun(c *crashImage) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c.ops = slices.Clone(w.ops)
	if w.begins != nil {
		c.ops = append(c.ops, *w.begins)
	}
	c.ns, c.next = slices.Clone(w.ns), w.nextNS
}

// TestPowerCutsDuringFlush cuts the power at every fsync while a write buffer is flushed as several sstables. The flushed
// position must never be recovered without all of these sstables.
func TestPowerCutsDuringFlush(t *testing.T) {
	disk := vfs.NewCrashableMem()
	var mu sync.Mutex
	var cuts []vfs.FS
	cutting := false
	o := storetest.Options(t, powerFS{disk, func() {
		mu.Lock()
		defer mu.Unlock()
		if cutting {
			cuts = append(cuts, disk.CrashClone(vfs.CrashCloneCfg{}))
		}
	}}, "data")
	s := storetest.OpenWith(t, o)
	const keys = 6000 // Fits in one write buffer, but is enough for the flushed position to get its own sstable.
	write(t, s, tenant, func(tx *store.Tx) {
		for i := range keys {
			tx.Put(tx.DB(0), fmt.Append(nil, i), str("v"))
		}
	})
	if err := putKey(s, tenant, "last", store.Local); err != nil {
		t.Fatal(err)
	}
	during := func(on bool) {
		mu.Lock()
		defer mu.Unlock()
		cutting = on
	}
	during(true)
	if err := s.FlushBuffers(t.Context()); err != nil {
		t.Fatal(err)
	}
	during(false)
	if len(cuts) == 0 || ingested(s) < 2 {
		t.Fatal("the buffer hasn't become several tables")
	}
	for i, cut := range cuts {
		o.FS = cut
		again, err := store.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		if found := len(dump(again, tenant, 0)); found != keys+1 {
			t.Errorf("cut %d of %d: %d of %d keys", i, len(cuts), found, keys+1)
		}
		if err := again.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
