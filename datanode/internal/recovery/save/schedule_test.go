package save

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/save/savetest"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// newScheduledFixture returns a fixture, and a save scheduler that the test drives with step.
func newScheduledFixture(t *testing.T, fs vfs.FS) (*fixture, *scheduler) {
	k := newFixture(t, fs)
	k.m.cfg.ScheduleEvery, k.m.cfg.ScheduleRetain = time.Hour, 2
	return k, &scheduler{m: k.m}
}

// stepUntilIdle steps the scheduler until no save is running.
func (a *scheduler) stepUntilIdle() error {
	err := a.tick()
	for a.running != nil {
		done := a.running
		made := make(chan error, 1)
		made <- <-done
		a.running = made
		err = errors.Join(err, a.tick())
	}
	return err
}

func (k *fixture) scheduledSaves(fs vfs.FS) []ScheduledSet {
	k.T.Helper()
	list, err := ListScheduled(k.T.Context(), fs, savetest.Root)
	must(k.T, err)
	return list
}

// hour advances the clock by an hour.
func (k *fixture) hour() { k.AheadMS.Add(time.Hour.Milliseconds()) }

// A node makes scheduled saves, and retains the log since the oldest of them. Requested saves don't count toward their limit, and aren't
// removed with them.
func TestScheduledSaves(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k, a := newScheduledFixture(t, vfs.NewMem())
		k.Fill(0, 100)
		asked := k.mustSave()
		for n := 100; n < 500; n += 100 {
			must(t, a.stepUntilIdle())
			must(t, a.stepUntilIdle()) // The next save isn't due yet.
			k.Fill(n, n+100)
			k.hour()
		}
		list := k.scheduledSaves(k.FS)
		if len(list) != 1 || list[0].Generation != 1 || len(list[0].Saves) != 2 || len(list[0].Log) != 1 {
			t.Fatalf("there is %+v", list)
		}
		last := k.Store.Log().State().Last
		if log := list[0].Log[0]; log.First > list[0].Saves[0].Index+1 || log.Last != last || log.ToMS == 0 {
			t.Errorf("the log is %+v, the last entry %d", log, last)
		}
		if a, b := k.keys(list[0].Saves[0].Dir), k.keys(list[0].Saves[1].Dir); a != 300 || b != 400 {
			t.Errorf("the saves have %d and %d keys", a, b)
		}
		if k.keys(asked) != 100 || k.m.Status().Index != 101 {
			t.Errorf("the save that was asked for: %+v", k.m.Status())
		}
		must(t, a.stepUntilIdle())
		k.hour()
		before := k.scheduledSaves(k.FS)
		must(t, a.stepUntilIdle())
		if after := k.scheduledSaves(k.FS); fmt.Sprint(after) != fmt.Sprint(before) {
			t.Errorf("without a write there is another save: %v, after %v", after, before)
		}
		k.m.cfg.ScheduleEvery = 0
		must(t, a.stepUntilIdle())
		if list := k.scheduledSaves(k.FS); len(list) != 0 {
			t.Errorf("switched off, there is %v", list)
		}
	})
}

// A requested save succeeds even while a scheduled save is running.
func TestScheduledSaveIsPreempted(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k, a := newScheduledFixture(t, vfs.NewMem())
		k.Fill(0, 100)
		for range 20 {
			must(t, a.tick())
			if k.keys(k.mustSave()) != 100 {
				t.Fatal("the save isn't what was there")
			}
			k.AheadMS.Add(scheduleRetry.Milliseconds())
		}
		must(t, a.stepUntilIdle())
		k.AheadMS.Add(scheduleRetry.Milliseconds())
		must(t, a.stepUntilIdle())
		if list := k.scheduledSaves(k.FS); len(list) != 1 || len(list[0].Saves) != 1 {
			t.Errorf("there is %v", list)
		}
	})
}

// A tenant's undo data yields before the scheduled saves, which serve all tenants, if it is larger than they are.
func TestLargerHolderYieldsFirst(t *testing.T) {
	const flushingTenant = 77
	for name, c := range map[string]struct{ valueBytes, lackingBytes, saves, flushes int }{
		"larger":     {4 << 20, 1, 1, 0},
		"smaller":    {10, 1, 0, 1},
		"not enough": {4 << 20, 5 << 20, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<40)
				k, a := newScheduledFixture(t, disk)
				o := storetest.Options(t, disk, "other")
				o.SegmentBytes, o.RetainBytes = 4<<10, 1
				o.FlushGrace = func() time.Duration { return time.Hour }
				s := storetest.OpenWith(t, o)
				k.Fill(0, 100)
				must(t, a.stepUntilIdle())
				for _, change := range []func(*store.Tx){
					func(tx *store.Tx) {
						tx.Put(tx.DB(0), []byte("k"), store.Row{Type: store.TypeString, Data: make([]byte, c.valueBytes)})
					},
					(*store.Tx).FlushAll,
				} {
					var tx store.Tx
					s.Namespace(flushingTenant).Begin(&tx, store.TxOptions{Exclusive: true})
					change(&tx)
					must(t, tx.Commit(store.Async))
					tx.End()
				}
				time.Sleep(5 * time.Second) // The log is flushed and deleted.
				k.m.cfg.Store = func() *store.Store { return s }
				disk.FreeBytes.Store(1<<40/lowSpaceShare - uint64(c.lackingBytes))
				must(t, a.stepUntilIdle())
				time.Sleep(5 * time.Second)
				saves := countSaves(k.scheduledSaves(k.FS))
				if flushes := len(s.Namespace(flushingTenant).UndoableFlushDBs()); saves != c.saves || flushes != c.flushes {
					t.Errorf("%d saves and %d flushes are left, want %d and %d", saves, flushes, c.saves, c.flushes)
				}
			})
		})
	}
}

// The scheduled saves go before a fast writer can use up the space that is left.
func TestScheduledSavesYieldPromptly(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const lowBytes = 1 << 40 / lowSpaceShare
		disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<40)
		disk.FreeBytes.Store(lowBytes + 1)
		k, _ := newScheduledFixture(t, disk)
		k.Fill(0, 100)
		go k.m.RunSchedule(t.Context())
		time.Sleep(5*scheduleTick + time.Millisecond)
		before := countSaves(k.scheduledSaves(k.FS))
		disk.FreeBytes.Store(lowBytes - 1)
		time.Sleep(scheduleTick / 4)
		if after := countSaves(k.scheduledSaves(k.FS)); before != 1 || after != 0 {
			t.Errorf("there were %d saves before space was low, and %d soon afterwards", before, after)
		}
	})
}

// fakeUsageDisk reports the free space that the test chooses.
type fakeUsageDisk struct {
	vfs.FS
	free  func() uint64
	total uint64 // 0 means 100,000.
}

func (d fakeUsageDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free(), TotalBytes: cmp.Or(d.total, 100_000)}, nil
}

// When disk space is low, the oldest scheduled saves are removed, as many as necessary, while writes continue.
func TestScheduledSavesOnLowSpace(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var free atomic.Value // Holds a function, which the store's background loop also calls.
		free.Store(func() uint64 { return 1 << 40 })
		k, a := newScheduledFixture(t, fakeUsageDisk{vfs.NewMem(), func() uint64 { return free.Load().(func() uint64)() }, 0})
		k.m.cfg.Options = func(dir string) store.Options {
			o := k.Options(dir)
			o.ReserveBytes = 1000
			return o
		}
		k.m.cfg.ScheduleRetain = 4
		for n := range 4 {
			k.Fill(n*100, n*100+100)
			must(t, a.stepUntilIdle())
			k.hour()
		}
		asked := k.mustSave()
		free.Store(func() uint64 { // Each save takes 1000 bytes.
			list, err := k.m.disk.scheduledSaves()
			if err != nil || len(list) == 0 { // The store's loop may call this while a save is being removed.
				return 6500
			}
			return 6500 - 1000*uint64(len(list[0].Saves))
		})
		must(t, a.stepUntilIdle())
		if list := k.scheduledSaves(k.FS); len(list) != 1 || len(list[0].Saves) != 1 || k.keys(list[0].Saves[0].Dir) != 400 || list[0].Log[0].First > list[0].Saves[0].Index+1 {
			t.Errorf("there is %v", list)
		}
		free.Store(func() uint64 { return 2999 })
		must(t, a.stepUntilIdle())
		if list := k.scheduledSaves(k.FS); len(list) != 0 {
			t.Errorf("there is still %v", list)
		}
		must(t, k.Put(400))
		if k.keys(asked) != 400 {
			t.Error("the save that was asked for is another")
		}
		free.Store(func() uint64 { return 1 << 40 })
		k.hour()
		must(t, a.stepUntilIdle())
		if list := k.scheduledSaves(k.FS); len(list) != 1 || k.keys(list[0].Saves[0].Dir) != 401 {
			t.Errorf("with room again there is %v", list)
		}
	})
}

// While the next scheduled save is delayed, as it is after low disk space, the log since the existing saves is still retained. This also
// holds right after a restart, and after the saves of an earlier generation were removed.
func TestScheduledSavesKeepTheirLog(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		for _, started := range []bool{false, true} {
			k, a := newScheduledFixture(t, vfs.NewMem())
			k.Fill(0, 100)
			must(t, a.stepUntilIdle())
			must(t, k.FS.MkdirAll(k.m.disk.Path(scheduledDir, "0", "20200101T000000.000Z-1"), 0o700))
			must(t, a.prune(1))
			if started {
				a = &scheduler{m: k.m}
			}
			a.notBefore = k.m.cfg.Now().Add(lowSpaceWait)
			must(t, a.tick())
			for range 10 { // These writes start new segments.
				k.Store.Namespace(1).Begin(&k.tx, store.TxOptions{Write: true, Exclusive: true})
				k.tx.Put(k.tx.DB(0), savetest.Key(0), store.Row{Type: store.TypeString, Data: make([]byte, 1<<20)})
				err := k.tx.Commit(store.Async)
				k.tx.End()
				must(t, err)
			}
			must(t, a.tick())
			list, last := k.scheduledSaves(k.FS), k.Store.Log().State().Last
			if len(list) != 1 || len(list[0].Saves) != 1 || len(list[0].Log) != 1 || list[0].Log[0].Last != last {
				t.Errorf("after a start: %v, there is %+v, the last entry is %d", started, list, last)
			}
		}
	})
}

// Scheduled saves take no more than their share of the disk, however much is written and however much space is free.
func TestScheduledSavesAreBounded(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const total = 1 << 18
		k, a := newScheduledFixture(t, fakeUsageDisk{vfs.NewMem(), func() uint64 { return total / 2 }, total})
		k.m.cfg.ScheduleRetain = 100
		removed := false
		for n := range 40 {
			k.Fill(0, 200) // Overwrite the same keys, so that only the log grows.
			must(t, a.stepUntilIdle())
			k.hour()
			must(t, a.stepUntilIdle())
			list := k.scheduledSaves(k.FS)
			taken, err := a.bytesUsed(list)
			must(t, err)
			if taken > 4*total/sizeLimitShare { // A single save may exceed the share.
				t.Fatalf("%d bytes are taken after %d saves", taken, n+1)
			}
			removed = removed || len(list) > 0 && len(list[0].Saves) <= n
		}
		if !removed {
			t.Error("no save was removed")
		}
	})
}

// Writes that make the saves exceed their share of the disk shrink the restore window, but never empty it.
func TestOverwritesKeepARestoreWindow(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const total = 1 << 22
		for _, kept := range []int{1, 4} {
			k, a := newScheduledFixture(t, fakeUsageDisk{vfs.NewMem(), func() uint64 { return total / 2 }, total})
			k.m.cfg.ScheduleEvery, k.m.cfg.ScheduleRetain = 6*time.Hour, kept
			must(t, a.stepUntilIdle())
			first := k.scheduledSaves(k.FS)[0].Saves[0]
			for round := range sizetest.Pick(t, 2, 6) {
				k.churn()
				k.AheadMS.Add(sizeCheckEvery.Milliseconds())
				for range 3 {
					must(t, a.stepUntilIdle())
					p, err := k.m.FindPointInTime(t.Context(), k.m.cfg.Now())
					if err != nil {
						t.Fatalf("%d kept, round %d: %v; there is %+v", kept, round, err, k.scheduledSaves(k.FS))
					}
					must(t, p.Close())
				}
			}
			oldest := k.scheduledSaves(k.FS)[0].Saves[0]
			if oldest == first {
				t.Errorf("%d kept: the first save is still there", kept)
			}
			if got := k.m.RestoreWindow(); !got.Equal(oldest.Made) {
				t.Errorf("%d kept: the window begins at %s, the oldest save was made at %s", kept, got, oldest.Made)
			}
		}
	})
}

// churn overwrites one key until the store has dropped log segments that only the scheduled saves retain.
func (k *fixture) churn() {
	k.T.Helper()
	for last := k.Store.Log().State().Last; k.Store.Log().State().First <= last+2; {
		k.Store.Namespace(1).Begin(&k.tx, store.TxOptions{Write: true, Exclusive: true, Patient: true})
		k.tx.Put(k.tx.DB(0), savetest.Key(0), store.Row{Type: store.TypeString, Data: make([]byte, 1<<19)})
		err := k.tx.Commit(store.Local)
		k.tx.End()
		must(k.T, err)
		time.Sleep(100 * time.Millisecond) // the store drops segments in the background
	}
}

// TestScheduledSavePowerCuts simulates a power failure at each file operation. Every save that is listed afterwards must be complete, and
// the log must continue from it without a gap.
func TestScheduledSavePowerCuts(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		seed := seedtest.Seed(t)
		rng := rand.New(rand.NewPCG(seed, 1))
		mem := vfs.NewCrashableMem()
		type cut struct {
			fs   *vfs.MemFS
			last uint64 // The last index that was fsynced before the failure.
		}
		var cuts []cut
		var k *fixture
		f := &savetest.Fault{At: -1}
		f.Each = func(errorfs.Op) {
			if len(cuts) < 300 {
				last := k.Store.Log().State().SyncedIndex
				cuts = append(cuts, cut{mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(3) * 50, RNG: rng}), last})
			}
		}
		k, a := newScheduledFixture(t, errorfs.Wrap(mem, f))
		k.m.cfg.ScheduleRetain = 1
		must(t, a.stepUntilIdle())
		for n := range 3 {
			k.Fill(n*300, n*300+300)
			k.hour()
			must(t, k.Store.SyncLog())
			must(t, a.tick())
			done := a.running
			err := <-done
			must(t, err)
			ended := make(chan error, 1)
			ended <- nil
			a.running = ended
			f.Armed.Store(n == 1)
			must(t, a.tick())
			f.Armed.Store(false)
		}
		cuts = append(cuts, cut{mem.CrashClone(vfs.CrashCloneCfg{}), k.Store.Log().State().SyncedIndex})
		if len(cuts) < 5 {
			t.Errorf("only %d cuts", len(cuts))
		}
		for i, c := range cuts {
			list := k.scheduledSaves(c.fs)
			if len(list) != 1 || len(list[0].Saves) == 0 {
				t.Fatalf("seed %d, cut %d: there is %v", seed, i, list)
			}
			for _, s := range list[0].Saves {
				if _, err := k.checkSave(c.fs, s.Dir); err != nil {
					t.Errorf("seed %d, cut %d: %v", seed, i, err)
				}
				files, err := replog.OpenFiles(c.fs, list[0].LogDir)
				must(t, err)
				last := s.Index
				err = files.ReadEntries(t.Context(), s.Index, func(body []byte) error { last = replog.BodyIndex(body); return nil })
				if err != nil || last < c.last {
					t.Errorf("seed %d, cut %d: the log goes from %d to %d, and was fsynced up to %d: %v", seed, i, s.Index, last, c.last, err)
				}
			}
		}
	})
}

// The temporary save for a backup is complete, and doesn't count as a requested or scheduled save. It is removed when it is released, or
// at the next start.
func TestTemporarySave(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k, a := newScheduledFixture(t, vfs.NewMem())
		k.Fill(0, 100)
		must(t, a.stepUntilIdle())
		before := k.scheduledSaves(k.FS)
		for i := range 2 {
			aside, err := k.m.MakeTemporary(t.Context())
			must(t, err)
			if aside.Generation != 1 || aside.Index != k.Store.Applied().Index || aside.History != "h" || k.keys(aside.Dir) != 100 {
				t.Errorf("it is %+v", aside)
			}
			if i == 0 {
				must(t, aside.Release())
			} else {
				(&scheduler{m: k.m}).removeLeftovers()
			}
			if !missing(k.FS, aside.Dir) {
				t.Errorf("%s stays", aside.Dir)
			}
			must(t, k.FS.RemoveAll("restored"))
		}
		if after := k.scheduledSaves(k.FS); fmt.Sprint(after) != fmt.Sprint(before) || !k.m.Status().Last.IsZero() {
			t.Errorf("it counts as one of the others: %v, %v", after, k.m.Status())
		}
	})
}

// A save that a wrong clock has dated in the future must not make every later tick save, which would displace the older saves.
func TestScheduledSavesAfterTheClockIsCorrected(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k, a := newScheduledFixture(t, vfs.NewMem())
		k.m.cfg.ScheduleRetain = 3
		for i, step := range []struct {
			ahead time.Duration
			want  string // The number of keys in each save.
		}{
			{0, "[1]"}, {48 * time.Hour, "[1 2]"}, {time.Hour, "[1 2 3]"}, {time.Hour, "[1 2 3]"}, {2 * time.Hour, "[2 3 5]"}, {3 * time.Hour, "[3 5 6]"},
		} {
			time.Sleep(time.Second)
			k.AheadMS.Store(step.ahead.Milliseconds())
			k.Fill(i, i+1)
			must(t, a.stepUntilIdle())
			var keys []int
			for _, s := range k.scheduledSaves(k.FS)[0].Saves {
				keys = append(keys, int(s.Index)-1) // The first entry begins the epoch.
			}
			if fmt.Sprint(keys) != step.want {
				t.Errorf("step %d: the saves have %v keys, want %s", i, keys, step.want)
			}
		}
	})
}

// Until its first save, a node can restore nothing that follows a full sync. So it doesn't wait long once it serves.
func TestFirstSaveFollowsAtOnce(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k, a := newScheduledFixture(t, vfs.NewMem())
		k.blocked = true
		must(t, a.stepUntilIdle())
		k.blocked = false
		must(t, a.stepUntilIdle())
		if saves := countSaves(k.scheduledSaves(k.FS)); saves != 1 {
			t.Errorf("the node has %d saves", saves)
		}
	})
}
