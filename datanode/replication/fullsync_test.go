package replication

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestFullSyncThenFollow(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.add("a"), c.add("b")
		a.start()
		c.first(a)
		eventually(t, "the primary", a.writable)
		a.put(0, 2000)
		b.start() // b has no view yet. The primary sends it.
		eventually(t, "the full sync", func() bool { return b.ready() && b.equal(a) })
		if v := b.views.Current(); v == nil || v.Revision() != c.revision {
			t.Error("the snapshot has not brought the view")
		}
		a.put(1000, 3000)
		eventually(t, "the log", func() bool { return b.equal(a) })

		// After a restart, the replica resumes from the log.
		gen := b.member.number
		b.stop()
		a.put(3000, 3500)
		b.start()
		eventually(t, "the log after a restart", func() bool { return b.ready() && b.equal(a) })
		if b.member.number != gen {
			t.Error("the restart took another snapshot")
		}
	})
}

// TestSnapshotCutAtEveryFrame breaks the snapshot stream at every frame in turn, with and without a restart of the follower.
// The download must resume and complete.
func TestSnapshotCutAtEveryFrame(t *testing.T) {
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				c := newCluster(t)
				a, b := c.add("a"), c.add("b")
				a.start()
				c.first(a)
				eventually(t, "the primary", a.writable)
				a.put(0, 3000)
				var mu sync.Mutex
				cuts, seen, broken := 0, 0, make(chan struct{}, 1)
				a.cut = func(m *atollpb.SnapshotFrame) error {
					mu.Lock()
					defer mu.Unlock()
					if seen++; seen > cuts {
						cuts, seen = cuts+1, 0
						select {
						case broken <- struct{}{}:
						default:
						}
						return fmt.Errorf("cut at frame %d", cuts)
					}
					return nil
				}
				b.start()
				for restart && b.member.Store() == nil {
					select {
					case <-broken:
						b.stop()
						b.start()
					case <-time.After(10 * time.Millisecond):
					}
				}
				eventually(t, "the full sync", func() bool { return b.ready() && b.equal(a) })
				if cuts < 4 {
					t.Errorf("only %d cuts", cuts)
				}
			})
		})
	}
}

// A corrupt staged snapshot isn't fatal: the node tries to open it, and discards it. This replica's own data is intact, so
// it then resumes from the log.
func TestDamagedStagingIsDiscarded(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		want := b.member.number
		b.stop()
		stage := b.member.disk.StorePath(want + 1)
		fs := b.member.cfg.FS
		for _, dir := range []string{stage, fs.PathJoin(stage, "log"), fs.PathJoin(stage, "pebble")} {
			if err := fs.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		man := manifest{Format: manifestFormat, Header: []byte(`{"snapshotId":"gone"}`), Complete: true}
		man.Checksum = man.checksum()
		whole, err := json.Marshal(man)
		if err != nil {
			t.Fatal(err)
		}
		for name, data := range map[string][]byte{manifestFile: whole, "log/0000000000000001.log": make([]byte, 4096)} {
			if err := diskfile.Write(fs, fs.PathJoin(stage, name), data); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := store.OpenSnapshot(b.member.cfg.Options(stage), 0, nil); err == nil {
			t.Fatal("the damaged snapshot opens")
		}
		a.put(100, 200)
		var logged strings.Builder
		b.log = slog.New(slog.NewTextHandler(&logged, nil))
		b.start()
		eventually(t, "the replica", func() bool { return b.ready() && b.equal(a) })
		if _, err := fs.Stat(stage); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the staged snapshot was not removed: %v", err)
		}
		if b.member.number != want {
			t.Errorf("the replica serves generation %d, want %d", b.member.number, want)
		}
		b.stop() // Nothing may write to the log while it is read.
		if n := strings.Count(logged.String(), "the snapshot can't be opened"); n != 1 {
			t.Errorf("%d attempts to open the staged snapshot, want 1:\n%s", n, &logged)
		}
	})
}

// Reads keep succeeding while a full sync replaces the generation, and the old generation is then deleted.
func TestGenerationSwapUnderLoad(t *testing.T) {
	inParallel(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		stop := make(chan struct{})
		var runs sync.WaitGroup
		for range 4 {
			runs.Go(func() {
				for i := 0; ; i++ {
					select {
					case <-stop:
						return
					default:
					}
					breathe(i)
					s := b.member.Store()
					in := s.Enter()
					if in == nil {
						continue
					}
					var tx store.Tx
					s.Namespace(1).Begin(&tx, store.TxOptions{})
					if _, ok := tx.Get(tx.DB(0), []byte("k1")); !ok {
						t.Error("a key of both generations is missing")
					}
					tx.End()
					in.Leave()
				}
			})
		}
		for i := range 3 {
			history := fmt.Sprint("h", i+2)
			c.force(a, history, a, b) // A new history makes every follower take a full sync.
			eventually(t, "the primary", func() bool { return a.member.Store().Applied().History == history && a.writable() })
			a.put(i*100, i*100+200)
			eventually(t, "the full sync", func() bool { return b.ready() && b.equal(a) })
		}
		close(stop)
		runs.Wait()
		number := b.member.number
		eventually(t, "the old generations to go", func() bool {
			list, err := b.member.disk.List()
			return err == nil && len(list) == 1 && list[0] == number
		})
		eventually(t, "every checkpoint to be released, and old ones to go", func() bool {
			a.member.source.mu.Lock()
			defer a.member.source.mu.Unlock()
			for _, k := range a.member.source.checkpoints {
				if k.readers != 0 || time.Since(k.made) > time.Minute {
					return false
				}
			}
			return true
		})
	})
}

// If the primary loses written pages while a replica downloads a snapshot, the entries that it then sends belong to a forked
// log. The replica must discard the staged store.
func TestSnapshotOfAnotherLog(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		staged := k.m.disk.StorePath(2)
		s, err := store.Create(k.Options(staged), replog.Start{History: "h"})
		must(t, err)
		must(t, s.BeginEpoch(1, "h", 1))
		sum, err := s.Log().EntryChecksum(1)
		must(t, err)
		f := &follower{m: k.m, staged: &staging{number: 2, store: s, header: &atollpb.SnapshotHeader{ToIndex: 1, ToSum: new(*sum + 1)}}}
		if err := f.installStaged(t.Context(), math.MaxUint64); !errors.Is(err, errForked) {
			t.Errorf("adopted: %v", err)
		}
		if _, err := k.FS.Stat(staged); !errors.Is(err, os.ErrNotExist) || f.staged != nil {
			t.Errorf("the files stay: %v", err)
		}
	})
}

// A snapshot's sstables may contain a part of its last entry. The replica must therefore durably record that entry as
// applied before it writes CURRENT. Otherwise it could expose a partial entry after a power cut.
func TestFullSyncIsShownAfterAPowerCut(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.add("a"), c.add("b")
		var once sync.Once
		a.fs = errorfs.Wrap(a.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpCreate && strings.Contains(op.Path, generation.CheckpointsDir) {
				once.Do(func() { a.put(100, 101) })
			}
			return nil
		}))
		var noted, unsynced, atRisk atomic.Bool
		b.fs = errorfs.Wrap(b.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			switch name := filepath.Base(op.Path); {
			case name == "synced" && op.Kind == errorfs.OpFileWriteAt:
				noted.Store(true)
				unsynced.Store(true)
			case name == "synced" && op.Kind == errorfs.OpFileSyncData:
				unsynced.Store(false)
			case name == generation.CurrentFile+".tmp" && op.Kind == errorfs.OpCreate:
				atRisk.Store(unsynced.Load())
			}
			return nil
		}))
		a.start()
		c.first(a)
		eventually(t, "the primary", a.writable)
		a.put(0, 100)
		b.start()
		b.installView()
		eventually(t, "the sync", func() bool { return b.ready() && b.equal(a) })
		if !noted.Load() || atRisk.Load() {
			t.Errorf("noted %v, and a power cut could take that: %v", noted.Load(), atRisk.Load())
		}
	})
}
