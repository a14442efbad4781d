package save

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/internal/recovery/save/savetest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/maintest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestMain(m *testing.M) { maintest.Run(m) }

// fixture is a node with a Manager.
type fixture struct {
	*savetest.Node
	m       *Manager
	tx      store.Tx
	blocked bool
}

func newFixture(t *testing.T, fs vfs.FS) *fixture { return withManager(savetest.New(t, fs, nil)) }

func withManager(n *savetest.Node) *fixture {
	k := &fixture{Node: n}
	k.m = NewManager(Config{
		FS: n.FS, Dir: savetest.Root, NodeID: "a", ClusterID: func() string { return "c" }, Views: n.Views, Options: n.Options,
		Store: n.CurrentStore, Blocked: func() bool { return k.blocked }, Retain: 2, Now: n.Now, Logger: slog.New(slog.DiscardHandler),
	})
	n.T.Cleanup(k.m.Close)
	return k
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// save makes a save and waits for it.
func (k *fixture) save() error {
	done, err := k.m.StartSave()
	if err == nil {
		err = <-done
	}
	return err
}

func (k *fixture) mustSave() string {
	k.T.Helper()
	must(k.T, k.save())
	names, err := k.m.disk.requestedSaves()
	must(k.T, err)
	return k.m.disk.Path(RequestedDir, names[len(names)-1])
}

// checkSave opens and verifies a save, as a node that starts from it would.
func (k *fixture) checkSave(fs vfs.FS, dir string) (*Saved, error) {
	s, err := Open(fs, dir)
	if err != nil {
		return nil, err
	}
	options := func(dir string) store.Options {
		o := k.Options(dir)
		o.FS = fs
		return o
	}
	return s, s.Verify(context.Background(), options, func(store.Row) error { return nil })
}

// keys installs a save, opens it, and returns its number of keys. The keys must be numbered from 0 without a gap.
func (k *fixture) keys(dir string) int {
	k.T.Helper()
	saved, err := k.checkSave(k.FS, dir)
	must(k.T, err)
	to := k.FS.PathJoin("restored", k.FS.PathBase(dir))
	must(k.T, k.FS.MkdirAll(to, 0o700))
	must(k.T, saved.Install(k.T.Context(), to))
	d := generation.Dir{FS: k.FS, Root: to}
	if n, err := d.Current(); n != 1 || err != nil {
		k.T.Fatalf("the current generation is %d, %v", n, err)
	}
	s, err := store.Open(k.Options(d.StorePath(1)))
	must(k.T, err)
	defer func() { must(k.T, s.Close()) }()
	if at := s.Applied(); at.Index != saved.man.To || at.History != "h" || at.MinRevision > saved.View().Revision() {
		k.T.Errorf("it opens at %+v, with the view %d; it was saved as %+v", at, saved.View().Revision(), saved.man)
	}
	must(k.T, s.BeginEpoch(saved.RevisionUpperBound()+1, "another", saved.RevisionUpperBound()+1)) // as a new primary would
	n := int(s.Namespace(1).Counters().Keys)
	var tx store.Tx
	s.Namespace(1).Begin(&tx, store.TxOptions{})
	defer tx.End()
	for i := range n {
		if row, ok := tx.Get(tx.DB(0), savetest.Key(i)); !ok || string(row.Data) != fmt.Sprintf("%0200d", i) {
			k.T.Fatalf("of %d keys that are counted, key %d is missing or another", n, i)
		}
	}
	return n
}

// fillBehindPebble writes keys numbered from from on, and returns the next number while a write buffer is still being flushed. A save made
// at that point has log entries to replay.
func (k *fixture) fillBehindPebble(from int) int {
	k.T.Helper()
	const keys = 4000 // This fills more than one write buffer, but less than two.
	_, err := k.Store.Flush(k.T.Context())
	must(k.T, err)
	moment, err := k.Store.FreezeFlushesAtApplied()
	must(k.T, err)
	defer moment.Release()
	k.Fill(from, from+keys)
	return from + keys
}

// A save made during writes and view changes has the group's state at exactly one entry, with a view that is new enough for that entry.
func TestSave(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileWrite && storetest.IsTable(op.Path) {
				time.Sleep(5 * time.Millisecond) // Slow down the flushes.
			}
			return nil
		})))
		keys := sizetest.Pick(t, 8000, 20_000) // several memtables
		k.Fill(0, keys)
		var acked atomic.Int64
		acked.Store(int64(keys))
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var writer sync.WaitGroup
		writer.Go(func() {
			for i := keys; ctx.Err() == nil; i++ {
				if i%500 == 0 {
					k.InstallNextView()
				}
				if err := k.Put(i); err != nil {
					t.Error(err)
					return
				}
				acked.Store(int64(i) + 1)
				if i%32 == 0 {
					time.Sleep(time.Millisecond) // lets the fake clock advance
				}
			}
		})
		type made struct {
			dir         string
			least, most int64
		}
		var saves []made
		k.m.cfg.Retain = 40
		var asked time.Time // When the last save was requested.
		save := func() (replayed uint64) {
			asked = time.Now().Truncate(time.Millisecond)
			before := acked.Load()
			dir := k.mustSave()
			saves = append(saves, made{dir, before, acked.Load() + 1})
			s, err := Open(k.FS, dir)
			must(t, err)
			return s.man.To - s.man.From
		}
		replayed := save() + save() + save()
		stop()
		writer.Wait()
		for ; replayed == 0; replayed = save() {
			if len(saves) == k.m.cfg.Retain {
				t.Fatal("no save has anything to replay")
			}
			acked.Store(int64(k.fillBehindPebble(int(acked.Load()))))
		}
		k.Fill(int(acked.Load()), int(acked.Load())+1000)
		for _, s := range saves {
			if n := int64(k.keys(s.dir)); n < s.least || n > s.most {
				t.Errorf("a save made between key %d and %d has %d", s.least, s.most, n)
			}
		}
		st := k.m.Status()
		if st.Busy || st.Failed || st.Took < 0 || st.Last.Before(asked) {
			t.Errorf("the node says %+v of its saves", st)
		}
		// Using the save must not have changed it.
		if _, err := k.checkSave(k.FS, saves[0].dir); err != nil {
			t.Error(err)
		}
	})
}

// A node refuses to save until it has the view that its entries need.
func TestPromiseP1Save(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		must(t, k.PutAtRevision(0, 2))
		if err := k.save(); !errors.Is(err, errNotServing) {
			t.Errorf("a save without its view: %v", err)
		}
		k.InstallNextView()
		s, err := Open(k.FS, k.mustSave())
		must(t, err)
		if s.View().Revision() != 2 || s.RevisionUpperBound() != 2 {
			t.Errorf("the save has view %d, and the floor %d", s.View().Revision(), s.RevisionUpperBound())
		}
	})
}

// A save has every write that was acknowledged before the request, and no later write, however many there are.
func TestSaveExcludesLaterWrites(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		k.Fill(0, 3000)
		for n := 3000; n < 6000; n += 1000 {
			done, err := k.m.StartSave()
			must(t, err)
			k.Fill(n, n+1000)
			must(t, <-done)
			names, err := k.m.disk.requestedSaves()
			must(t, err)
			if got := k.keys(k.m.disk.Path(RequestedDir, names[len(names)-1])); got != n {
				t.Errorf("a save that was asked for at %d keys has %d", n, got)
			}
			k.AheadMS.Add(10)
		}
	})
}

// Two saves made in the same millisecond get different names.
func TestSavesInOneMillisecond(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		k.Fill(0, 100)
		now := time.Now()
		k.m.cfg.Now = func() time.Time { return now }
		if a, b := k.mustSave(), k.mustSave(); a == b || k.keys(a) != 100 || k.keys(b) != 100 {
			t.Errorf("the saves are %s and %s", a, b)
		}
	})
}

// In every role, a node saves the data that it has applied.
func TestSaveInEveryRole(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		k.Fill(0, 100)
		for _, role := range []store.Role{store.Quiesced, store.Replica} {
			k.Store.StopWrites(role)
			k.AheadMS.Add(10)
			if n := k.keys(k.mustSave()); n != 100 {
				t.Errorf("as %v: %d keys", role, n)
			}
		}
	})
}

// Only the configured number of saves is retained. The next start removes the leftovers of a killed process, and recovers the time of the
// newest save.
func TestSaveRetention(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		var made []string
		for i := range 4 {
			k.Fill(100*i, 100*i+100)
			k.AheadMS.Add(10)
			made = append(made, k.mustSave())
		}
		names, err := k.m.disk.requestedSaves()
		must(t, err)
		if len(names) != 2 || !strings.HasSuffix(made[3], names[1]) || !strings.HasSuffix(made[2], names[0]) {
			t.Errorf("made %v, kept %v", made, names)
		}
		last := k.m.Status().Last
		k.AheadMS.Add(-3_600_000) // Set the clock back, so that the new save has the oldest name.
		must(t, k.save())
		if names, _ = k.m.disk.requestedSaves(); len(names) != 2 || !strings.HasSuffix(made[3], names[1]) {
			t.Errorf("kept %v after the clock was set back", names)
		}
		for _, left := range []string{savingDir, removedDir} {
			must(t, k.FS.MkdirAll(k.m.disk.Path(RequestedDir, left, "pebble"), 0o700))
		}
		must(t, k.FS.MkdirAll(k.m.disk.Path(RequestedDir, "mine"), 0o700)) // A user's directory, which must not be removed.
		at, index, err := k.m.disk.recoverSaves()
		if err != nil || !at.Equal(last) || index != k.m.Status().Index || index == 0 {
			t.Errorf("the newest save was made at %v up to %d, %v, want %v", at, index, err, last)
		}
		list, err := k.FS.List(k.m.disk.Path(RequestedDir))
		if must(t, err); len(list) != 3 {
			t.Errorf("after a start there is %v", list)
		}
	})
}

func TestSaveIsRefused(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		k.Fill(0, 10)
		k.m.status.Busy = true
		if _, err := k.m.StartSave(); !errors.Is(err, ErrBusy) || k.m.Status().Failed {
			t.Errorf("a second save: %v", err)
		}
		k.m.status.Busy = false
		k.blocked = true
		if _, err := k.m.StartSave(); !errors.Is(err, errNotServing) {
			t.Errorf("of data that isn't served: %v", err)
		}
		k.blocked = false
		must(t, k.save())
		k.Store.SetReadOnlyIfCorrupt(fmt.Errorf("%w: for the test", store.ErrDamage))
		if _, err := k.m.StartSave(); !errors.Is(err, store.ErrReadOnly) || !k.m.Status().Failed {
			t.Errorf("of damaged data: %v, %+v", err, k.m.Status())
		}
		k.m.Close()
		if _, err := k.m.StartSave(); !errors.Is(err, store.ErrClosed) {
			t.Errorf("at the end of the process: %v", err)
		}
	})
}

// With less free space than its disk reserve, a node refuses to save and reports the failure.
func TestSaveOnAFullDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, fullDisk{vfs.NewMem()})
		k.m.cfg.Options = func(dir string) store.Options {
			o := k.Options(dir)
			o.ReserveBytes = 1000
			return o
		}
		if _, err := k.m.StartSave(); !errors.Is(err, store.ErrDiskFull) || !k.m.Status().Failed {
			t.Errorf("on a full disk: %v", err)
		}
	})
}

type fullDisk struct{ vfs.FS }

func (fullDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 999}, nil
}

// TestSaveOnABadDisk fails each file operation of a save, one per round. The save either fails or is complete, and the node is unaffected.
// Pebble's fsyncs are exempt, because a failure there exits the process, like any failed fsync. The test catches a save that is written
// directly under its final name.
func TestSaveOnABadDisk(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EIO, syscall.ENOSPC} {
		for at := int64(0); ; at += sizetest.Pick[int64](t, 3, 1) {
			f := &savetest.Fault{Errno: errno, At: at}
			if !t.Run(fmt.Sprint(errno, at), func(t *testing.T) { bubbletest.Run(t, func(t *testing.T) { saveWithFault(t, f) }) }) || f.Hit.Load() == nil {
				if at < 20 {
					t.Errorf("only %d operations", at)
				}
				break
			}
		}
	}
}

func saveWithFault(t *testing.T, f *savetest.Fault) {
	mem := vfs.NewMem()
	k := newFixture(t, errorfs.Wrap(mem, f))
	k.Fill(0, 50)
	first := k.mustSave()
	k.Fill(50, 100)
	k.AheadMS.Add(10)
	f.Armed.Store(true)
	err := k.save()
	f.Armed.Store(false)
	if err == nil && f.Hit.Load() != nil && k.m.Status().Failed {
		t.Error("it succeeded, and counts as failed")
	}
	if fatal := k.Fatal.Load(); fatal != nil {
		t.Fatalf("it ends the process: %v", *fatal)
	}
	must(t, k.Put(100))
	if err != nil {
		if !k.m.Status().Failed {
			t.Errorf("it failed, and doesn't count as that: %v", err)
		}
		must(t, k.save()) // The next save must succeed.
	}
	names, listed := k.m.disk.requestedSaves()
	must(t, listed)
	if !slices.ContainsFunc(names, func(n string) bool { return strings.HasSuffix(first, n) }) && len(names) < 2 {
		t.Errorf("the earlier save is gone; there are %v", names)
	}
	for _, name := range names {
		if n := k.keys(k.m.disk.Path(RequestedDir, name)); n < 50 || n > 101 {
			t.Errorf("save %s has %d keys", name, n)
		}
	}
}

// TestSavePowerCuts simulates a power failure at each file operation of a save. Every save on the disk must then be complete, and a save
// that was reported as done must exist. The test catches a rename before the fsync of the files.
func TestSavePowerCuts(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		seed := seedtest.Seed(t)
		rng := rand.New(rand.NewPCG(seed, 1))
		mem := vfs.NewCrashableMem()
		var mu sync.Mutex
		var cuts []*vfs.MemFS
		f := &savetest.Fault{At: -1}
		f.Each = func(errorfs.Op) {
			mu.Lock()
			defer mu.Unlock()
			cuts = append(cuts, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(3) * 50, RNG: rng}))
		}
		k := newFixture(t, errorfs.Wrap(mem, f))
		k.m.cfg.Retain = 1
		k.Fill(0, 300)
		must(t, k.save())
		k.Fill(300, 600)
		k.AheadMS.Add(10)
		f.Armed.Store(true)
		must(t, k.save())
		f.Armed.Store(false)
		cuts = append(cuts, mem.CrashClone(vfs.CrashCloneCfg{}))
		if len(cuts) < 30 {
			t.Errorf("only %d cuts", len(cuts))
		}
		for i, fs := range cuts {
			d := disk{generation.Dir{FS: fs, Root: savetest.Root}}
			_, _, err := d.recoverSaves()
			must(t, err)
			names, err := d.requestedSaves()
			must(t, err)
			if len(names) == 0 {
				t.Errorf("seed %d, cut %d: there is no save at all", seed, i)
			}
			for _, name := range names {
				if _, err := k.checkSave(fs, d.Path(RequestedDir, name)); err != nil {
					t.Errorf("seed %d, cut %d: %v", seed, i, err)
				}
			}
		}
		names, err := disk{generation.Dir{FS: cuts[len(cuts)-1], Root: savetest.Root}}.requestedSaves()
		if must(t, err); len(names) != 1 || !strings.HasSuffix(names[0], fmt.Sprint(k.Store.Applied().Index)) {
			t.Errorf("after it was reported there is %v", names)
		}
	})
}

// A flipped bit, a missing or truncated file, and a manifest of another format are all detected before the save is used.
func TestDamagedSave(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		k.Fill(0, 3000)
		dir := k.mustSave()
		saved, err := k.checkSave(k.FS, dir)
		must(t, err)
		rng := rand.New(rand.NewPCG(seedtest.Seed(t), 1))
		files := append(slices.Clone(saved.man.Files), savedFile{Name: manifestFile})
		if kinds := fmt.Sprint(files); !strings.Contains(kinds, ".sst") || !strings.Contains(kinds, "MANIFEST") || !strings.Contains(kinds, ".log") || !strings.Contains(kinds, "view.base") {
			t.Fatalf("the save has %v", kinds)
		}
		for _, f := range files {
			path := f.path(k.FS, dir)
			b, err := diskfile.Read(k.FS, path)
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
				if _, err := k.checkSave(k.FS, dir); err == nil || !strings.Contains(err.Error(), f.Name) && !strings.Contains(err.Error(), dir) {
					t.Errorf("a bit of byte %d of %d in %s: %v", at, len(b), path, err)
				}
			}
			if len(b) > 0 {
				write(b[:len(b)-1])
				if _, err := k.checkSave(k.FS, dir); err == nil || !strings.Contains(err.Error(), f.Name) {
					t.Errorf("%s is cut: %v", path, err)
				}
			}
			must(t, k.FS.Remove(path))
			want := ErrDamage
			if f.Name == manifestFile {
				want = ErrNotASave
			}
			if _, err := k.checkSave(k.FS, dir); !errors.Is(err, want) || !strings.Contains(err.Error(), f.Name) {
				t.Errorf("%s is missing: %v", path, err)
			}
			write(b)
		}
		_, err = k.checkSave(k.FS, dir)
		must(t, err)
		if _, err := Open(k.FS, "nowhere"); !errors.Is(err, ErrNotASave) {
			t.Errorf("no directory: %v", err)
		}
		man := *saved.man
		man.Format++
		b, err := man.encodeWithChecksum()
		must(t, err)
		k.overwrite(k.FS.PathJoin(dir, manifestFile), b)
		if _, err := Open(k.FS, dir); !errors.Is(err, ErrNotASave) || !strings.Contains(err.Error(), "format 2") {
			t.Errorf("another format: %v", err)
		}
		man = *saved.man
		man.Files = append(slices.Clone(man.Files), savedFile{Dir: "pebble", Name: "../../CURRENT"})
		b, err = man.encodeWithChecksum()
		must(t, err)
		k.overwrite(k.FS.PathJoin(dir, manifestFile), b)
		if _, err := Open(k.FS, dir); !errors.Is(err, ErrDamage) {
			t.Errorf("a file outside: %v", err)
		}
	})
}

// overwrite replaces a file with a new one, so that hard links to the old file keep their content.
func (k *fixture) overwrite(path string, b []byte) {
	k.T.Helper()
	if err := k.FS.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		k.T.Fatal(err)
	}
	f, err := k.FS.Create(path, vfs.WriteCategoryUnspecified)
	must(k.T, err)
	_, err = f.Write(slices.Clone(b)) // Under the race detector, MemFS scribbles on the caller's buffer.
	must(k.T, errors.Join(err, f.Close()))
}

// FuzzSave checks that parsing arbitrary bytes as a manifest is safe, and that an accepted manifest is the one that was sealed.
func FuzzSave(f *testing.F) {
	m := manifest{Format: saveFormat, NodeID: "a", To: 5, Files: []savedFile{{Dir: "pebble", Name: "000004.sst", Size: 9}}}
	b, err := m.encodeWithChecksum()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte(`{"format":1}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := parseManifest(b)
		if err != nil {
			return
		}
		again, err := m.encodeWithChecksum()
		if err != nil {
			t.Fatal(err)
		}
		if string(again) != string(b) {
			t.Errorf("%s was read as %s", b, again)
		}
	})
}
