package replication

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

const (
	faultCommon = 50 // keys before the fork
	faultLost   = 40 // behind it
)

// newForkedFixture has written keys that the cluster doesn't have.
func newForkedFixture(t *testing.T, fs vfs.FS) (*keeper, tail) {
	t.Helper()
	k := newKeeper(t, fs)
	k.m.cfg.Lost = (&node{}).plainValues()
	k.fill(0, faultCommon)
	fork := k.s.Log().State().Last
	sum, err := k.s.Log().Sum(fork)
	must(t, err)
	k.fill(faultCommon, faultCommon+faultLost)
	found, err := tailOf(t.Context(), k.s, lost.Place{Index: fork, Sum: *sum})
	must(t, err)
	return k, found
}

// preservedOn says what is kept on a disk: all keys that were lost are in a list, or in a save.
func (k *keeper) preservedOn(fs vfs.FS) (listed, saved bool) {
	k.t.Helper()
	d := disk{fs, keeperDir}
	_, _, err := d.openSaves()
	must(k.t, err)
	names, err := fs.List(d.path(savesDir))
	if isNotExist(err) {
		return false, false
	}
	must(k.t, err)
	for _, name := range names {
		path := d.path(savesDir, name)
		if strings.HasPrefix(name, divergedPrefix) {
			if _, err := k.checkSave(fs, path); err != nil {
				k.t.Error(err)
			}
			saved = true
			continue
		}
		l, err := lost.Open(fs, path)
		must(k.t, err)
		for i := range l.Len() {
			key, err := l.Key(i, true)
			must(k.t, err)
			if want := fmt.Sprintf("%0200d", faultCommon+i); string(key.Name) != string(saveKey(faultCommon+i)) || string(key.Value) != want {
				k.t.Errorf("key %d is %s with %d bytes", i, key.Name, len(key.Value))
			}
		}
		must(k.t, l.Close())
		if listed = l.Len() == faultLost; !listed {
			k.t.Errorf("the list has %d keys", l.Len())
		}
	}
	return listed, saved
}

// TestLostListPowerCuts cuts the power at each operation on what is kept. A list that is there is whole, and what is fsynced is kept ever after.
//
// Seen to fail with a save that goes before its list has its name.
func TestLostListPowerCuts(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		seed := seedtest.Seed(t)
		rng := rand.New(rand.NewPCG(seed, 1))
		mem := vfs.NewCrashableMem()
		var mu sync.Mutex
		var cuts []*vfs.MemFS
		var bare []bool // with nothing but what was fsynced: what such a disk has is there for good
		f := &saveFault{at: -1}
		f.each = func(errorfs.Op) {
			mu.Lock()
			defer mu.Unlock()
			percent := rng.IntN(3) * 50
			cuts, bare = append(cuts, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})), append(bare, percent == 0)
		}
		k, found := newForkedFixture(t, errorfs.Wrap(mem, f))
		f.armed.Store(true)
		must(t, k.m.preserveTail(t.Context(), k.s, found, "1-90-0", "for the test"))
		f.armed.Store(false)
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

// ownFault leaves Pebble's operations alone: an open that fails leaves a goroutine of its own behind.
type ownFault struct{ *saveFault }

// MaybeError is errorfs.Injector.
func (f ownFault) MaybeError(op errorfs.Op) error {
	if byPebble() {
		return nil
	}
	return f.saveFault.MaybeError(op)
}

// TestLostListOnABadDisk fails each operation on what is kept. Before the data may be replaced, a list or a save has all; on a full disk the node waits, and
// goes on once there is room.
func TestLostListOnABadDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EIO} {
			hit := true
			for at := int64(0); hit && !t.Failed(); at += sizetest.Pick[int64](t, 3, 1) {
				f := &saveFault{errno: errno, at: at}
				mem := vfs.NewMem()
				k, found := newForkedFixture(t, errorfs.Wrap(mem, ownFault{f}))
				f.armed.Store(true)
				err := k.m.preserveTail(t.Context(), k.s, found, "1-90-0", "for the test")
				f.armed.Store(false)
				if hit = f.hit.Load() != nil; !hit && at < 15 {
					t.Errorf("only %d operations", at)
				}
				if listed, saved := k.preservedOn(mem); err == nil && !listed && !saved {
					t.Errorf("%v at operation %d: nothing is kept, and that is no error", errno, at)
				}
				if k.fatal.Load() != nil {
					t.Fatalf("%v at operation %d ends the process: %v", errno, at, *k.fatal.Load())
				}
				if err == nil {
					continue
				}
				found, err = tailOf(t.Context(), k.s, found.fork)
				must(t, err)
				must(t, k.m.preserveTail(t.Context(), k.s, found, "1-90-0", "for the test"))
				if listed, saved := k.preservedOn(mem); !listed || saved {
					t.Errorf("%v at operation %d, and again: a list %v, a save %v", errno, at, listed, saved)
				}
			}
		}
	})
}
