package lost

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/internal/recovery/save/savetest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a node with a Manager.
type fixture struct {
	*savetest.Node
	m *Manager
}

func newFixture(t *testing.T, fs vfs.FS) *fixture {
	n, logger := savetest.New(t, fs, nil), slog.New(slog.DiscardHandler)
	saves := save.NewManager(save.Config{
		FS: fs, Dir: savetest.Root, NodeID: "a", ClusterID: func() string { return "c" }, Views: n.Views, Options: n.Options, Now: n.Now, Logger: logger,
	})
	return &fixture{n, NewManager(Config{
		FS: fs, Dir: savetest.Root, NodeID: "a", Views: n.Views, Options: n.Options, Store: n.CurrentStore, Saves: saves,
		Values: &Values{Read: savetest.ReadString}, Now: n.Now, Logger: logger,
	})}
}

func (k *fixture) verifySave(fs vfs.FS, dir string) {
	k.T.Helper()
	saved, err := save.Open(fs, dir)
	must(k.T, err)
	options := func(dir string) store.Options { return storetest.Options(k.T, fs, dir) }
	must(k.T, saved.Verify(k.T.Context(), options, func(store.Row) error { return nil }))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const (
	faultCommon = 50 // Keys written before the fork.
	faultLost   = 40 // Keys written after the fork.
)

// newForkedFixture returns a node with keys that the rest of the cluster lacks, and the tail of its log that wrote them.
func newForkedFixture(t *testing.T, fs vfs.FS) (*fixture, tail) {
	t.Helper()
	k := newFixture(t, fs)
	k.Fill(0, faultCommon)
	fork := k.Store.Log().State().Last
	sum, err := k.Store.Log().EntryChecksum(fork)
	must(t, err)
	k.Fill(faultCommon, faultCommon+faultLost)
	found, err := k.m.readDivergedTail(t.Context(), k.Store, Position{Index: fork, Sum: *sum})
	must(t, err)
	return k, found
}

// preservedOn reports whether a disk has the lost keys in a list, and whether it has them in a save. It fails the test if
// either is incomplete.
func (k *fixture) preservedOn(fs vfs.FS) (listed, saved bool) {
	k.T.Helper()
	saves := save.NewManager(save.Config{FS: fs, Dir: savetest.Root})
	must(k.T, saves.Recover())
	for _, name := range saves.ListByPrefix("") {
		path := saves.Path(name)
		if strings.HasPrefix(name, divergedPrefix) {
			k.verifySave(fs, path)
			saved = true
			continue
		}
		l, err := Open(fs, path)
		must(k.T, err)
		for i := range l.Len() {
			key, err := l.Key(i, true)
			must(k.T, err)
			if want := fmt.Sprintf("%0200d", faultCommon+i); string(key.Name) != string(savetest.Key(faultCommon+i)) || string(key.Value) != want {
				k.T.Errorf("key %d is %s with %d bytes", i, key.Name, len(key.Value))
			}
		}
		must(k.T, l.Close())
		if listed = l.Len() == faultLost; !listed {
			k.T.Errorf("the list has %d keys", l.Len())
		}
	}
	return listed, saved
}

// TestLostListPowerCuts cuts the power at each file operation while lost writes are being preserved. Any list that exists
// must be complete. Once a list or a save is durable, one of the two must exist from then on.
//
// The test catches this seeded bug: deleting the save before the list has its final name.
func TestLostListPowerCuts(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		seed := seedtest.Seed(t)
		rng := rand.New(rand.NewPCG(seed, 1))
		mem := vfs.NewCrashableMem()
		var mu sync.Mutex
		var cuts []*vfs.MemFS
		var bare []bool // Whether the cut dropped all unsynced data. Whatever such a disk has is durable.
		f := &savetest.Fault{At: -1}
		f.Each = func(errorfs.Op) {
			mu.Lock()
			defer mu.Unlock()
			percent := rng.IntN(3) * 50
			cuts, bare = append(cuts, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})), append(bare, percent == 0)
		}
		k, found := newForkedFixture(t, errorfs.Wrap(mem, f))
		f.Armed.Store(true)
		must(t, k.m.preserveTail(t.Context(), k.Store, found, "1-90-0", "for the test"))
		f.Armed.Store(false)
		cuts, bare = append(cuts, mem.CrashClone(vfs.CrashCloneCfg{})), append(bare, true)
		if len(cuts) < 50 {
			t.Errorf("only %d cuts", len(cuts))
		}
		had := false
		for i, fs := range cuts {
			listed, saved := k.preservedOn(fs)
			if had && !listed && !saved {
				t.Errorf("seed %d, cut %d of %d: nothing is kept any more", seed, i, len(cuts))
			}
			had = had || bare[i] && (listed || saved)
			if last := i == len(cuts)-1; last && (!listed || saved) {
				t.Errorf("in the end a list %v, a save %v", listed, saved)
			}
		}
	})
}

// ownFault skips Pebble's file operations, because Pebble leaks a goroutine when its open fails.
type ownFault struct{ *savetest.Fault }

// MaybeError implements errorfs.Injector.
func (f ownFault) MaybeError(op errorfs.Op) error {
	if savetest.CalledByPebble() {
		return nil
	}
	return f.Fault.MaybeError(op)
}

// TestLostListOnABadDisk fails each file operation in turn while lost writes are being preserved. preserveTail may succeed
// only if a list or a save has all of them, because the data is replaced next. No error is fatal, and a retry on a healthy
// disk succeeds.
func TestLostListOnABadDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EIO} {
			hit := true
			for at := int64(0); hit && !t.Failed(); at += sizetest.Pick[int64](t, 3, 1) {
				f := &savetest.Fault{Errno: errno, At: at}
				mem := vfs.NewMem()
				k, found := newForkedFixture(t, errorfs.Wrap(mem, ownFault{f}))
				f.Armed.Store(true)
				err := k.m.preserveTail(t.Context(), k.Store, found, "1-90-0", "for the test")
				f.Armed.Store(false)
				if hit = f.Hit.Load() != nil; !hit && at < 15 {
					t.Errorf("only %d operations", at)
				}
				if listed, saved := k.preservedOn(mem); err == nil && !listed && !saved {
					t.Errorf("%v at operation %d: nothing is kept, and that is no error", errno, at)
				}
				if k.Fatal.Load() != nil {
					t.Fatalf("%v at operation %d ends the process: %v", errno, at, *k.Fatal.Load())
				}
				if err == nil {
					continue
				}
				found, err = k.m.readDivergedTail(t.Context(), k.Store, found.fork)
				must(t, err)
				must(t, k.m.preserveTail(t.Context(), k.Store, found, "1-90-0", "for the test"))
				if listed, saved := k.preservedOn(mem); !listed || saved {
					t.Errorf("%v at operation %d, and again: a list %v, a save %v", errno, at, listed, saved)
				}
			}
		}
	})
}

// A process that exited between making a save and the full sync reuses that save after its restart.
func TestSaveOnce(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		for _, want := range []bool{true, false} {
			if made, err := k.m.saveIfMissing(t.Context(), k.Store, divergedPrefix+"1-1-0"); made != want || err != nil {
				t.Errorf("made a save: %v, %v; want %v", made, err, want)
			}
		}
	})
}
