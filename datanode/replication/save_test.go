package replication

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// keeper is a member with a store that it serves, for its saves alone.
type keeper struct {
	t        *testing.T
	fs       vfs.FS
	m        *Member
	views    *tenant.Views
	s        *store.Store
	tx       store.Tx
	revision atomic.Uint64
	fatal    atomic.Pointer[error]
	now      atomic.Int64 // milliseconds that the clock is ahead
	// clock, unless nil, is that of the store in a directory.
	clock func(dir string) func() time.Time
}

func (k *keeper) options(dir string) store.Options {
	o := storetest.Options(k.t, k.fs, dir)
	o.Fatal = func(err error) { k.fatal.Store(&err) }
	if k.clock != nil {
		o.Now, o.RetainAge, o.RetainBytes = k.clock(dir), 1000*time.Hour, 1<<30
	}
	return o
}

const keeperDir = "node"

func newKeeper(t *testing.T, fs vfs.FS) *keeper { return newKeeperBy(t, fs, nil) }

func newKeeperBy(t *testing.T, fs vfs.FS, clock func(dir string) func() time.Time) *keeper {
	t.Helper()
	k := &keeper{t: t, fs: fs, clock: clock}
	must(t, fs.MkdirAll(keeperDir, 0o700))
	must(t, diskfile.SyncDir(fs, ""))
	var err error
	k.views, err = tenant.OpenViews(fs, keeperDir)
	must(t, err)
	k.see()
	k.m = NewMember(Config{
		FS: fs, Dir: keeperDir, GroupID: testGroup, NodeID: "a", Incarnation: "a", Views: k.views, Options: k.options, SavesKept: 2,
		ClusterID: func() string { return "c" }, Logger: slog.New(slog.DiscardHandler),
		Now: func() time.Time {
			if clock != nil {
				return clock(keeperDir)()
			}
			return time.Now().Add(time.Duration(k.now.Load()) * time.Millisecond)
		},
	})
	must(t, k.m.Open())
	k.s, err = store.Create(k.options(k.m.disk.generation(1)), replog.Start{History: "h"})
	must(t, err)
	must(t, k.s.BeginEpoch(1, "h", 1))
	must(t, k.m.disk.makeCurrent(1))
	k.m.current.Store(k.s)
	t.Cleanup(k.close)
	return k
}

func (k *keeper) close() {
	if err := errors.Join(k.m.Close(), k.views.Close()); err != nil && k.fatal.Load() == nil {
		k.t.Error(err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// see installs a view of the next revision.
func (k *keeper) see() {
	k.t.Helper()
	var a tenant.Assembler
	c, err := a.Add(&atollpb.ViewFrame{
		Full: true, Last: true, Revision: k.revision.Add(1),
		Cluster:    &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: 1},
		Namespaces: []*atollpb.Namespace{{Id: 1, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE}},
	})
	must(k.t, err)
	_, err = k.views.Install(c)
	must(k.t, err)
}

// put writes the key of a number, which takes one entry that needs the present view.
func (k *keeper) put(i int) error { return k.putAt(i, k.views.Current().Revision()) }

func (k *keeper) putAt(i int, revision uint64) error {
	key := saveKey(i)
	k.s.Namespace(1).Begin(&k.tx, store.Run{Write: true, Hashes: []uint64{store.HashKey(0, key)}, Revision: revision})
	defer k.tx.End()
	k.tx.Put(k.tx.DB(0), key, store.Row{Type: store.TypeString, Data: fmt.Appendf(nil, "%0200d", i)})
	return k.tx.Commit(store.Async)
}

func saveKey(i int) []byte { return fmt.Appendf(nil, "k%06d", i) }

func (k *keeper) fill(from, to int) {
	k.t.Helper()
	for i := from; i < to; i++ {
		must(k.t, k.put(i))
	}
}

// save makes a save and waits for it.
func (k *keeper) save() error {
	done, err := k.m.BeginSave()
	if err == nil {
		err = <-done
	}
	return err
}

func (k *keeper) mustSave() string {
	k.t.Helper()
	must(k.t, k.save())
	names, err := k.m.disk.saves()
	must(k.t, err)
	return k.m.disk.path(savesDir, names[len(names)-1])
}

// checkSave reads a save as one does who begins from it.
func (k *keeper) checkSave(fs vfs.FS, dir string) (*Saved, error) {
	s, err := OpenSave(fs, dir)
	if err != nil {
		return nil, err
	}
	options := func(dir string) store.Options {
		o := k.options(dir)
		o.FS = fs
		return o
	}
	return s, s.Verify(context.Background(), options, func(store.Row) error { return nil })
}

// keys installs a save, opens it, and returns how many keys it shows: those from 0 on, without a gap.
func (k *keeper) keys(dir string) int {
	k.t.Helper()
	saved, err := k.checkSave(k.fs, dir)
	must(k.t, err)
	to := k.fs.PathJoin("restored", k.fs.PathBase(dir))
	must(k.t, k.fs.MkdirAll(to, 0o700))
	must(k.t, saved.Install(k.t.Context(), to))
	d := disk{k.fs, to}
	if n, err := d.current(); n != 1 || err != nil {
		k.t.Fatalf("the current generation is %d, %v", n, err)
	}
	s, err := store.Open(k.options(d.generation(1)))
	must(k.t, err)
	defer func() { must(k.t, s.Close()) }()
	if at := s.Applied(); at.Index != saved.man.To || at.History != "h" || at.MinRevision > saved.View().Revision() {
		k.t.Errorf("it opens at %+v, with the view %d; it was saved as %+v", at, saved.View().Revision(), saved.man)
	}
	must(k.t, s.BeginEpoch(saved.Floor()+1, "another", saved.Floor()+1)) // as its new primary does
	n := int(s.Namespace(1).Counters().Keys)
	var tx store.Tx
	s.Namespace(1).Begin(&tx, store.Run{})
	defer tx.End()
	for i := range n {
		if row, ok := tx.Get(tx.DB(0), saveKey(i)); !ok || string(row.Data) != fmt.Sprintf("%0200d", i) {
			k.t.Fatalf("of %d keys that are counted, key %d is missing or another", n, i)
		}
	}
	return n
}

// fillBehindPebble writes keys from a number on, and returns the next number while a write buffer is on its way to Pebble. A save of that moment has
// entries to replay.
func (k *keeper) fillBehindPebble(from int) int {
	k.t.Helper()
	const keys = 4000 // more than one write buffer takes, and fewer than two
	_, err := k.s.Flush(k.t.Context())
	must(k.t, err)
	moment, err := k.s.Freeze()
	must(k.t, err)
	defer moment.Release()
	k.fill(from, from+keys)
	return from + keys
}

// A save made while writes and views go on is the group as it was at one entry, with a view that this needs.
func TestSave(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newKeeper(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileWrite && storetest.IsTable(op.Path) {
				time.Sleep(5 * time.Millisecond) // so that write buffers are long on their way
			}
			return nil
		})))
		keys := sizetest.Pick(t, 8000, 20_000) // several memtables
		k.fill(0, keys)
		var acked atomic.Int64
		acked.Store(int64(keys))
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var writer sync.WaitGroup
		writer.Go(func() {
			for i := keys; ctx.Err() == nil; i++ {
				if i%500 == 0 {
					k.see()
				}
				if err := k.put(i); err != nil {
					t.Error(err)
					return
				}
				acked.Store(int64(i) + 1)
				breathe(i)
			}
		})
		type made struct {
			dir         string
			least, most int64
		}
		var saves []made
		k.m.cfg.SavesKept = 40
		var asked time.Time // for the last save
		save := func() (replayed uint64) {
			asked = time.Now().Truncate(time.Millisecond)
			before := acked.Load()
			dir := k.mustSave()
			saves = append(saves, made{dir, before, acked.Load() + 1})
			s, err := OpenSave(k.fs, dir)
			must(t, err)
			return s.man.To - s.man.From
		}
		replayed := save() + save() + save()
		stop()
		writer.Wait()
		for ; replayed == 0; replayed = save() {
			if len(saves) == k.m.cfg.SavesKept {
				t.Fatal("no save has anything to replay")
			}
			acked.Store(int64(k.fillBehindPebble(int(acked.Load()))))
		}
		k.fill(int(acked.Load()), int(acked.Load())+1000)
		for _, s := range saves {
			if n := int64(k.keys(s.dir)); n < s.least || n > s.most {
				t.Errorf("a save made between key %d and %d has %d", s.least, s.most, n)
			}
		}
		st := k.m.Saves()
		if st.Busy || st.Failed || st.Took < 0 || st.Last.Before(asked) {
			t.Errorf("the node says %+v of its saves", st)
		}
		// The save was only read.
		if _, err := k.checkSave(k.fs, saves[0].dir); err != nil {
			t.Error(err)
		}
	})
}

// TestPromiseP1Save: there is no save before the node has the view that its entries need.
func TestPromiseP1Save(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newKeeper(t, vfs.NewMem())
		must(t, k.putAt(0, 2))
		if err := k.save(); !errors.Is(err, errNotServing) {
			t.Errorf("a save without its view: %v", err)
		}
		k.see()
		s, err := OpenSave(k.fs, k.mustSave())
		must(t, err)
		if s.View().Revision() != 2 || s.Floor() != 2 {
			t.Errorf("the save has view %d, and the floor %d", s.View().Revision(), s.Floor())
		}
	})
}

// TestSaveIsOfItsMoment: a save has what was acknowledged before it was asked for, and nothing that came after, however much that is.
func TestSaveIsOfItsMoment(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newKeeper(t, vfs.NewMem())
		k.fill(0, 3000)
		for n := 3000; n < 6000; n += 1000 {
			done, err := k.m.BeginSave()
			must(t, err)
			k.fill(n, n+1000)
			must(t, <-done)
			names, err := k.m.disk.saves()
			must(t, err)
			if got := k.keys(k.m.disk.path(savesDir, names[len(names)-1])); got != n {
				t.Errorf("a save that was asked for at %d keys has %d", n, got)
			}
			k.now.Add(10)
		}
	})
}

// Two saves of one moment have two names.
func TestSavesOfOneMoment(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newKeeper(t, vfs.NewMem())
		k.fill(0, 100)
		now := time.Now()
		k.m.cfg.Now = func() time.Time { return now }
		if a, b := k.mustSave(), k.mustSave(); a == b || k.keys(a) != 100 || k.keys(b) != 100 {
			t.Errorf("the saves are %s and %s", a, b)
		}
	})
}

// Whatever the node's role, it saves what it shows.
func TestSaveInEveryRole(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newKeeper(t, vfs.NewMem())
		k.fill(0, 100)
		for _, role := range []store.Role{store.Quiesced, store.Replica} {
			k.s.Stop(role)
			k.now.Add(10)
			if n := k.keys(k.mustSave()); n != 100 {
				t.Errorf("as %v: %d keys", role, n)
			}
		}
	})
}

// TestSaveOfAReplica: a replica saves while it applies.
func TestSaveOfAReplica(t *testing.T) {
	inParallel(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		b.member.cfg.SavesKept = 100
		ctx, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		writer.Go(func() {
			for i := 1000; ctx.Err() == nil; i += 100 {
				a.put(i, i+100)
				time.Sleep(time.Millisecond)
			}
		})
		for range 5 {
			done, err := b.member.BeginSave()
			must(t, err)
			must(t, <-done)
		}
		stop()
		writer.Wait()
		eventually(t, "the replica", func() bool { return b.equal(a) })
		names, err := b.member.disk.saves()
		must(t, err)
		for _, name := range names {
			s, err := OpenSave(b.mem, b.member.disk.path(savesDir, name))
			must(t, err)
			options := func(dir string) store.Options { return storetest.Options(t, b.mem, dir) }
			must(t, s.Verify(t.Context(), options, func(store.Row) error { return nil }))
		}
		if len(names) != 5 {
			t.Errorf("there are %v", names)
		}
	})
}

// So many saves stay as are to be kept; what a process that was killed left behind goes at the next start, which knows
// when the newest was made.
func TestSaveRetention(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newKeeper(t, vfs.NewMem())
		var made []string
		for i := range 4 {
			k.fill(100*i, 100*i+100)
			k.now.Add(10)
			made = append(made, k.mustSave())
		}
		names, err := k.m.disk.saves()
		must(t, err)
		if len(names) != 2 || !strings.HasSuffix(made[3], names[1]) || !strings.HasSuffix(made[2], names[0]) {
			t.Errorf("made %v, kept %v", made, names)
		}
		last := k.m.Saves().Last
		k.now.Add(-3_600_000) // the clock is set back: the new one is the oldest by its name
		must(t, k.save())
		if names, _ = k.m.disk.saves(); len(names) != 2 || !strings.HasSuffix(made[3], names[1]) {
			t.Errorf("kept %v after the clock was set back", names)
		}
		for _, left := range []string{savingDir, removedDir} {
			must(t, k.fs.MkdirAll(k.m.disk.path(savesDir, left, "pebble"), 0o700))
		}
		must(t, k.fs.MkdirAll(k.m.disk.path(savesDir, "mine"), 0o700)) // somebody's, and not ours to remove
		at, index, err := k.m.disk.openSaves()
		if err != nil || !at.Equal(last) || index != k.m.Saves().Index || index == 0 {
			t.Errorf("the newest save was made at %v up to %d, %v, want %v", at, index, err, last)
		}
		list, err := k.fs.List(k.m.disk.path(savesDir))
		if must(t, err); len(list) != 3 {
			t.Errorf("after a start there is %v", list)
		}
	})
}

func TestSaveIsRefused(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newKeeper(t, vfs.NewMem())
		k.fill(0, 10)
		k.m.saver.status.Busy = true
		if _, err := k.m.BeginSave(); !errors.Is(err, ErrSaving) || k.m.Saves().Failed {
			t.Errorf("a second save: %v", err)
		}
		k.m.saver.status.Busy = false
		why := "another history"
		k.m.blocked.Store(&why)
		if _, err := k.m.BeginSave(); !errors.Is(err, errNotServing) {
			t.Errorf("of data that isn't served: %v", err)
		}
		k.m.blocked.Store(nil)
		must(t, k.save())
		k.s.NoteDamage(fmt.Errorf("%w: for the test", store.ErrDamage))
		if _, err := k.m.BeginSave(); !errors.Is(err, store.ErrReadOnly) || !k.m.Saves().Failed {
			t.Errorf("of damaged data: %v, %+v", err, k.m.Saves())
		}
		k.m.saver.close()
		if _, err := k.m.BeginSave(); !errors.Is(err, store.ErrClosed) {
			t.Errorf("at the end of the process: %v", err)
		}
	})
}

// TestSaveOnAFullDisk: below its reserve a node makes none, and says so.
func TestSaveOnAFullDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newKeeper(t, fullDisk{vfs.NewMem()})
		k.m.cfg.Options = func(dir string) store.Options {
			o := k.options(dir)
			o.ReserveBytes = 1000
			return o
		}
		if _, err := k.m.BeginSave(); !errors.Is(err, store.ErrDiskFull) || !k.m.Saves().Failed {
			t.Errorf("on a full disk: %v", err)
		}
	})
}

type fullDisk struct{ vfs.FS }

func (fullDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 999}, nil
}

// saveFault fails one of the operations on a save's files.
type saveFault struct {
	armed atomic.Bool
	errno syscall.Errno
	at    int64
	seen  atomic.Int64
	hit   atomic.Pointer[errorfs.Op]
	each  func(errorfs.Op) // called for each, if set
}

func (f *saveFault) String() string { return "save" }

// MaybeError is errorfs.Injector.
func (f *saveFault) MaybeError(op errorfs.Op) error {
	if !f.armed.Load() || !strings.Contains(op.Path, savesDir) {
		return nil
	}
	if f.each != nil {
		f.each(op)
	}
	switch op.Kind {
	case errorfs.OpFileWrite, errorfs.OpFileWriteAt, errorfs.OpCreate, errorfs.OpLink, errorfs.OpRename, errorfs.OpMkdirAll:
	case errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpOpenDir:
		if f.errno == syscall.ENOSPC || byPebble() { // which panics, where it may not go on
			return nil
		}
	default:
		if f.errno == syscall.ENOSPC {
			return nil
		}
	}
	if f.seen.Add(1) != f.at+1 {
		return nil
	}
	f.hit.Store(&op)
	return fmt.Errorf("operation of kind %d on %s: %w", op.Kind, op.Path, f.errno)
}

// TestSaveOnABadDisk fails each operation on a save's files in a save of its own: the save fails, or is whole, and the
// node is as before. An fsync of Pebble's that fails ends the process, as any does, and is left out.
//
// Seen to fail with a save that has its name from the start.
func TestSaveOnABadDisk(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EIO, syscall.ENOSPC} {
		for at := int64(0); ; at += sizetest.Pick[int64](t, 3, 1) {
			f := &saveFault{errno: errno, at: at}
			if !t.Run(fmt.Sprint(errno, at), func(t *testing.T) { bubbletest.Run(t, f.run) }) || f.hit.Load() == nil {
				if at < 20 {
					t.Errorf("only %d operations", at)
				}
				break
			}
		}
	}
}

func (f *saveFault) run(t *testing.T) {
	mem := vfs.NewMem()
	k := newKeeper(t, errorfs.Wrap(mem, f))
	k.fill(0, 50)
	first := k.mustSave()
	k.fill(50, 100)
	k.now.Add(10)
	f.armed.Store(true)
	err := k.save()
	f.armed.Store(false)
	if err == nil && f.hit.Load() != nil && k.m.Saves().Failed {
		t.Error("it succeeded, and counts as failed")
	}
	if fatal := k.fatal.Load(); fatal != nil {
		t.Fatalf("it ends the process: %v", *fatal)
	}
	must(t, k.put(100))
	if err != nil {
		if !k.m.Saves().Failed {
			t.Errorf("it failed, and doesn't count as that: %v", err)
		}
		must(t, k.save()) // the next one is as good as ever
	}
	names, listed := k.m.disk.saves()
	must(t, listed)
	if !slices.ContainsFunc(names, func(n string) bool { return strings.HasSuffix(first, n) }) && len(names) < 2 {
		t.Errorf("the earlier save is gone; there are %v", names)
	}
	for _, name := range names {
		if n := k.keys(k.m.disk.path(savesDir, name)); n < 50 || n > 101 {
			t.Errorf("save %s has %d keys", name, n)
		}
	}
}

// TestSavePowerCuts cuts the power at each operation on a save's files: every save that is on the disk then is whole, and one
// that was reported is there.
//
// Seen to fail with a rename that comes before the files' fsync.
func TestSavePowerCuts(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		seed := seedtest.Seed(t)
		rng := rand.New(rand.NewPCG(seed, 1))
		mem := vfs.NewCrashableMem()
		var mu sync.Mutex
		var cuts []*vfs.MemFS
		f := &saveFault{at: -1}
		f.each = func(errorfs.Op) {
			mu.Lock()
			defer mu.Unlock()
			cuts = append(cuts, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(3) * 50, RNG: rng}))
		}
		k := newKeeper(t, errorfs.Wrap(mem, f))
		k.m.cfg.SavesKept = 1
		k.fill(0, 300)
		must(t, k.save())
		k.fill(300, 600)
		k.now.Add(10)
		f.armed.Store(true)
		must(t, k.save())
		f.armed.Store(false)
		cuts = append(cuts, mem.CrashClone(vfs.CrashCloneCfg{}))
		if len(cuts) < 30 {
			t.Errorf("only %d cuts", len(cuts))
		}
		for i, fs := range cuts {
			d := disk{fs, keeperDir}
			_, _, err := d.openSaves()
			must(t, err)
			names, err := d.saves()
			must(t, err)
			if len(names) == 0 {
				t.Errorf("seed %d, cut %d: there is no save at all", seed, i)
			}
			for _, name := range names {
				if _, err := k.checkSave(fs, d.path(savesDir, name)); err != nil {
					t.Errorf("seed %d, cut %d: %v", seed, i, err)
				}
			}
		}
		names, err := disk{cuts[len(cuts)-1], keeperDir}.saves()
		if must(t, err); len(names) != 1 || !strings.HasSuffix(names[0], fmt.Sprint(k.s.Applied().Index)) {
			t.Errorf("after it was reported there is %v", names)
		}
	})
}

// A bit that flips, a file that is missing or cut, a manifest of another format: all of it is found before anything is made of
// the save.
func TestDamagedSave(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newKeeper(t, vfs.NewMem())
		k.fill(0, 3000)
		dir := k.mustSave()
		saved, err := k.checkSave(k.fs, dir)
		must(t, err)
		rng := rand.New(rand.NewPCG(seedtest.Seed(t), 1))
		files := append(slices.Clone(saved.man.Files), savedFile{Name: saveFile})
		if kinds := fmt.Sprint(files); !strings.Contains(kinds, ".sst") || !strings.Contains(kinds, "MANIFEST") || !strings.Contains(kinds, ".log") || !strings.Contains(kinds, "view.base") {
			t.Fatalf("the save has %v", kinds)
		}
		for _, f := range files {
			path := f.path(k.fs, dir)
			b, err := readFile(k.fs, path)
			must(t, err)
			write := func(b []byte) { k.overwrite(path, b) }
			for range 12 {
				if len(b) == 0 {
					break
				}
				bad := slices.Clone(b)
				at := rng.IntN(len(b))
				bad[at] ^= 1 << rng.IntN(8)
				write(bad)
				if _, err := k.checkSave(k.fs, dir); err == nil || !strings.Contains(err.Error(), f.Name) && !strings.Contains(err.Error(), dir) {
					t.Errorf("a bit of byte %d of %d in %s: %v", at, len(b), path, err)
				}
			}
			if len(b) > 0 {
				write(b[:len(b)-1])
				if _, err := k.checkSave(k.fs, dir); err == nil || !strings.Contains(err.Error(), f.Name) {
					t.Errorf("%s is cut: %v", path, err)
				}
			}
			must(t, k.fs.Remove(path))
			want := ErrSaveDamage
			if f.Name == saveFile {
				want = ErrNoSave
			}
			if _, err := k.checkSave(k.fs, dir); !errors.Is(err, want) || !strings.Contains(err.Error(), f.Name) {
				t.Errorf("%s is missing: %v", path, err)
			}
			write(b)
		}
		_, err = k.checkSave(k.fs, dir)
		must(t, err)
		if _, err := OpenSave(k.fs, "nowhere"); !errors.Is(err, ErrNoSave) {
			t.Errorf("no directory: %v", err)
		}
		man := *saved.man
		man.Format++
		b, err := man.seal()
		must(t, err)
		k.overwrite(k.fs.PathJoin(dir, saveFile), b)
		if _, err := OpenSave(k.fs, dir); !errors.Is(err, ErrNoSave) || !strings.Contains(err.Error(), "format 2") {
			t.Errorf("another format: %v", err)
		}
		man = *saved.man
		man.Files = append(slices.Clone(man.Files), savedFile{Dir: "pebble", Name: "../../CURRENT"})
		b, err = man.seal()
		must(t, err)
		k.overwrite(k.fs.PathJoin(dir, saveFile), b)
		if _, err := OpenSave(k.fs, dir); !errors.Is(err, ErrSaveDamage) {
			t.Errorf("a file outside: %v", err)
		}
	})
}

// overwrite makes a file anew, so that a link to the old one keeps its bytes.
func (k *keeper) overwrite(path string, b []byte) {
	k.t.Helper()
	if err := k.fs.Remove(path); err != nil && !isNotExist(err) {
		k.t.Fatal(err)
	}
	f, err := k.fs.Create(path, vfs.WriteCategoryUnspecified)
	must(k.t, err)
	_, err = f.Write(slices.Clone(b)) // under the race detector the file spoils what it is given
	must(k.t, errors.Join(err, f.Close()))
}

// FuzzSave: no bytes of a manifest do harm, and what is read is what was sealed.
func FuzzSave(f *testing.F) {
	m := saveManifest{Format: saveFormat, NodeID: "a", To: 5, Files: []savedFile{{Dir: "pebble", Name: "000004.sst", Size: 9}}}
	b, err := m.seal()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte(`{"format":1}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := parseSave(b)
		if err != nil {
			return
		}
		again, err := m.seal()
		if err != nil {
			t.Fatal(err)
		}
		if string(again) != string(b) {
			t.Errorf("%s was read as %s", b, again)
		}
	})
}
