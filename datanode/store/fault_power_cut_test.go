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
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Each cut of the power is a copy of the disk at the begin or the end of an fsync, or between two runs, with a
// part of what was not fsynced. Many of them:
//
//	go test ./datanode/store -run TestPowerCuts -cuts 100000 -timeout 3h
var powerCuts = flag.Int("cuts", 0, "power cuts in TestPowerCuts (0: the default of the test tier)")

// TestPowerCuts opens every cut disk and holds it against the model: nothing is lost that was
// acknowledged as Local, nothing is there that was not written, and rows, counters, expiry index and sub rows
// agree.
//
// Seen to fail with a log that is not fsynced before Pebble's files, with a new segment whose directory is
// not fsynced, without the fsync of Local, with a forgotten counter, with versions that entries don't carry,
// with a torn tail that isn't cut, and with Pebble's own order of MANIFEST and marker.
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

// powerCutRun runs one workload over many lives of a disk.
type powerCutRun struct {
	t    *testing.T
	rng  *rand.Rand // of the test's goroutine
	most int
	done int
	o    store.Options // with the disk of this life

	mu     sync.Mutex // what follows is used by Pebble's goroutines too
	disk   *vfs.MemFS
	w      *workload
	chose  *rand.Rand
	armed  bool // the store is made: before that nothing points to it
	images []crashImage
}

// crashImage is a disk after a power cut, with what it may and must hold.
type crashImage struct {
	disk    *vfs.MemFS
	percent int
	ns      []uint64
	next    uint64      // namespace to be made
	ops     []operation // the last one may be under way
	must    int         // acknowledged as fsynced
	all     int         // acknowledged: with everything kept, nothing of it may be missing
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

// runUntilCut runs a store until a power cut, and opens what that has left.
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
	// The model first, by a copy: a second cut may come while the disk is opened.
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
			err = p.w.s.Log().Retire(floor)
		}
		if err != nil {
			p.t.Fatal(err)
		}
	}
	if p.rng.IntN(20) == 0 { // a hand-over that is given up somewhere, and done again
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

// cut is called where an fsync begins and where it has ended.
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

// take copies the disk. What must be there is asked before, and what may be there after.
func (c *crashImage) take(w *workload, disk *vfs.MemFS, seed uint64) {
	c.must, c.all = w.acknowledged()
	c.disk = disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: c.percent, RNG: rand.New(rand.NewPCG(seed, 3))})
	w.begun(c)
}

// checkImages checks the disks that were cut since the last time.
func (p *powerCutRun) checkImages() {
	p.mu.Lock()
	taken := p.images
	p.images = nil
	p.mu.Unlock()
	for _, c := range taken {
		p.check(c)
	}
}

// check opens a cut disk, holds it against the model, and returns the model at the place that it is at.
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

// copyWith is the workload that a cut disk is checked with: its model is this one's before the cut's runs.
func (w *workload) copyWith(s *store.Store, c *crashImage) *workload {
	out := &workload{t: w.t, rng: w.rng, s: s, now: w.now, ns: slices.Clone(c.ns), nextNS: c.next, base: newModel(), done: w.done, ops: c.ops}
	for at, db := range w.base.dbs {
		out.base.dbs[at] = maps.Clone(db)
	}
	maps.Copy(out.base.detached, w.base.detached) // whose databases never change
	maps.Copy(out.base.purged, w.base.purged)
	return out
}

// continueFrom takes the model of a copy.
func (w *workload) continueFrom(from *workload) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ns, w.nextNS, w.base, w.done, w.ops, w.live, w.top = from.ns, from.nextNS, from.base, from.done, from.ops, from.live, from.top
}

// acknowledged returns how many runs were acknowledged, up to the last as fsynced, and at all.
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

// begun notes the runs that were acknowledged, and the one that is under way, if one is; with the
// namespaces.
func (w *workload) begun(c *crashImage) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c.ops = slices.Clone(w.ops)
	if w.begins != nil {
		c.ops = append(c.ops, *w.begins)
	}
	c.ns, c.next = slices.Clone(w.ns), w.nextNS
}

// TestPowerCutsDuringFlush cuts the power at every fsync while a write buffer goes to Pebble in several tables: the position must not
// be there without all of them.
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
	const keys = 6000 // less than the write buffer takes, and enough for the position to have a table of its own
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
