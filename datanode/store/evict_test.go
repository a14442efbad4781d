package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/storage/evict"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestPowerCutsDuringEviction cuts the power before and after every fsync of a store that writes and evicts. On each
// disk, the counters and the expiry index must agree with the rows.
func TestPowerCutsDuringEviction(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, policy := range []evict.Policy{{Order: evict.LRU}, {Order: evict.TTL, Volatile: true}} {
		var mu sync.Mutex
		var images []*vfs.MemFS
		disk, armed, random := vfs.NewCrashableMem(), false, rand.New(rand.NewPCG(seedtest.Seed(t), 0))
		arm := func(on bool) {
			mu.Lock()
			defer mu.Unlock()
			armed = on
		}
		o := storetest.Options(t, powerFS{disk, func() {
			mu.Lock()
			defer mu.Unlock()
			if armed {
				images = append(images, disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * random.IntN(3), RNG: random}))
			}
		}}, "data")
		o.WriteBufferBytes, o.SegmentBytes = 64<<10, 32<<10
		s := storetest.OpenWith(t, o)
		cuts := 0
		check := func() { // Called after each round, because all images together would take gigabytes.
			mu.Lock()
			taken := images
			images = nil
			mu.Unlock()
			for _, image := range taken {
				o.FS = image
				cuts++
				checkCacheImage(t, o, fmt.Sprintf("%+v, cut %d", policy, cuts))
			}
		}
		arm(true)
		churnCache(t, s, policy, sizetest.Pick(t, 10, 60), check)
		arm(false)
		if check(); cuts < 10 {
			t.Errorf("only %d power cuts", cuts)
		}
	}
}

const cacheKeys, cacheBatch = 300, 100

// churnCache writes batches of keys to two databases of namespace 1, and evicts down to cacheKeys after each.
func churnCache(t *testing.T, s *store.Store, policy evict.Policy, rounds int, afterRound func()) {
	n := s.Namespace(1)
	tracker := evict.NewPool(1<<20).NewTracker(policy, cacheKeys, 0)
	n.SetEvictionTracker(tracker)
	evictor, tx, sc := n.NewEvictor(tracker), new(store.Tx), new(store.EvictScratch)
	defer s.Enter().Leave()
	for round := range rounds {
		n.Begin(tx, store.TxOptions{Write: true, Exclusive: true})
		for i := round * cacheBatch; i < (round+1)*cacheBatch; i++ {
			tx.Put(tx.DB(i%2), fmt.Append(nil, "key", i), store.Row{Type: store.TypeString, Data: make([]byte, 100), ExpireMS: tx.Now() + 3600_000 + int64(i)})
		}
		err := tx.Commit(store.Local)
		tx.End()
		for err == nil && n.Counters().Keys > cacheKeys {
			_, err = evictor.Evict(sc, store.Counters{Keys: n.Counters().Keys - cacheKeys})
		}
		if err != nil {
			t.Fatal(err)
		}
		afterRound()
	}
	if keys := n.Counters().Keys; keys != cacheKeys {
		t.Errorf("%d keys are left", keys)
	}
}

func checkCacheImage(t *testing.T, o store.Options, name string) {
	if _, err := store.Verify(t.Context(), o, store.Check{Namespaces: []uint64{1}, Say: func(p replog.Finding) { t.Errorf("%s: %+v", name, p) }}); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}

// After a restart the names of the keys are soon in memory, but the victims must still be read.
func TestEvictorInMemory(t *testing.T) {
	const keys = 600
	for _, tt := range []struct {
		name     string
		uncached int // The keys that are not written again after the restart.
		size     int
		want     bool
	}{
		{"all keys cached", 0, 100, true},
		{"three keys uncached", 3, 100, true},
		{"no key cached", keys, 100, false},
		{"no large value cached", keys, 64 << 10, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.size > 100 {
				sizetest.MediumOrLong(t)
			}
			o := storetest.Options(t, vfs.NewMem(), "data")
			o.RowCacheBytes = 64 << 20
			write := func(s *store.Store, from int) {
				tx := new(store.Tx)
				s.Namespace(1).Begin(tx, store.TxOptions{Write: true, Exclusive: true})
				defer tx.End()
				for i := from; i < keys; i++ {
					tx.Put(tx.DB(0), fmt.Append(nil, "key", i), store.Row{Type: store.TypeString, Data: make([]byte, tt.size)})
				}
				if err := tx.Commit(store.Local); err != nil {
					t.Fatal(err)
				}
			}
			s := storetest.OpenWith(t, o)
			write(s, 0)
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			s, err := store.Open(o)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if err := s.BeginEpoch(2, "history", 0); err != nil {
				t.Fatal(err)
			}
			write(s, tt.uncached)

			n, tracker := s.Namespace(1), evict.NewPool(1<<20).NewTracker(evict.Policy{Order: evict.LRU}, keys, 0)
			n.SetEvictionTracker(tracker)
			evictor, checked := n.NewEvictor(tracker), 0
			defer s.Enter().Leave()
			for n.Counters().Keys > 0 {
				if _, err := evictor.Evict(new(store.EvictScratch), store.Counters{Keys: 10}); err != nil {
					t.Fatal(err)
				}
				if !tracker.SelectsInMemory() {
					continue
				}
				if checked++; evictor.LikelyNeedsNoDisk() != tt.want {
					t.Fatalf("with %d keys left, LikelyInMemory is not %v", n.Counters().Keys, tt.want)
				}
			}
			if checked == 0 {
				t.Error("the tracker never had the names in memory")
			}
		})
	}
}

// While a script holds a victim's lock, only the first Evict waits for it.
func TestEvictWaitsOnceForScript(t *testing.T) {
	s := storetest.OpenWith(t, storetest.Options(t, vfs.NewMem(), "data"))
	n, tx, key := s.Namespace(1), new(store.Tx), []byte("k")
	tracker := evict.NewPool(1<<20).NewTracker(evict.Policy{Order: evict.LRU}, 1, 0)
	n.SetEvictionTracker(tracker)
	defer s.Enter().Leave()
	n.Begin(tx, store.TxOptions{Write: true, Exclusive: true})
	tx.Put(tx.DB(0), key, store.Row{Type: store.TypeString, Data: key})
	if err := tx.Commit(store.Local); err != nil {
		t.Fatal(err)
	}
	tx.End()

	n.Begin(tx, store.TxOptions{Write: true, Script: true, Hashes: []uint64{store.HashKey(0, key)}})
	evictor, waited := n.NewEvictor(tracker), false
	sc := &store.EvictScratch{Waits: func() { waited = true }}
	for i := range 3 {
		waited = false
		if _, err := evictor.Evict(sc, store.Counters{Keys: 1}); !errors.Is(err, store.ErrLocked) || waited != (i == 0) {
			t.Errorf("call %d: %v, waited: %t", i, err, waited)
		}
	}
	tx.End()
	for n.Counters().Keys > 0 {
		if _, err := evictor.Evict(sc, store.Counters{Keys: 1}); err != nil && !errors.Is(err, store.ErrLocked) {
			t.Fatal(err)
		}
		runtime.Gosched()
	}
}

// While a script holds the lock of the first victim, Evict takes the next ones.
func TestEvictSkipsLockedVictims(t *testing.T) {
	s := storetest.OpenWith(t, storetest.Options(t, vfs.NewMem(), "data"))
	n, tx := s.Namespace(1), new(store.Tx)
	tracker := evict.NewPool(1<<20).NewTracker(evict.Policy{Order: evict.TTL, Volatile: true}, 10, 0)
	n.SetEvictionTracker(tracker)
	defer s.Enter().Leave()
	n.Begin(tx, store.TxOptions{Write: true, Exclusive: true})
	for i := range byte(10) {
		tx.Put(tx.DB(0), []byte{i}, store.Row{Type: store.TypeString, Data: []byte{i}, ExpireMS: 1<<50 + int64(i)})
	}
	if err := tx.Commit(store.Local); err != nil {
		t.Fatal(err)
	}
	tx.End()

	n.Begin(tx, store.TxOptions{Write: true, Script: true, Hashes: []uint64{store.HashKey(0, []byte{0})}})
	defer tx.End()
	evictor, sc := n.NewEvictor(tracker), new(store.EvictScratch)
	if _, err := evictor.Evict(sc, store.Counters{Keys: 1}); !errors.Is(err, store.ErrLocked) {
		t.Fatalf("the first call: %v", err)
	}
	for range 3 {
		if freed, err := evictor.Evict(sc, store.Counters{Keys: 1}); err != nil || freed.Keys != 1 {
			t.Errorf("freed %d keys: %v", freed.Keys, err)
		}
	}
	if _, ok := tx.Get(tx.DB(0), []byte{0}); !ok {
		t.Error("the locked key was evicted")
	}
}
