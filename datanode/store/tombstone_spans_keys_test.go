package store_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func numberedKey(i int) []byte { return fmt.Appendf(nil, "k%06d", i) }

// keysOf scans up to most keys, starting at from. It also returns how many deleted rows the scan stepped over.
func keysOf(s *store.Store, from []byte, most int) (keys []string, passed int) {
	read(s, tenant, func(tx *store.Tx) {
		before := tx.Skipped()
		for key := range tx.Keys(tx.DB(0), store.KeyBounds{From: from, Loose: true}) {
			if keys = append(keys, string(key)); len(keys) == most {
				break
			}
		}
		passed = tx.Skipped() - before
	})
	return keys, passed
}

// Key scans that skip tombstone spans miss no live key, either inside a transaction that writes keys or after it.
func TestKeyTombstoneSpans(t *testing.T) {
	const names = 2000
	s := storetest.Open(t)
	rng := rand.New(rand.NewPCG(3, 9))
	exists := make([]bool, names)
	ask := func(tx *store.Tx) {
		t.Helper()
		from, most := rng.IntN(names), 1+rng.IntN(names)
		var want, got []string
		for i := from; i < names && len(want) < most; i++ {
			if exists[i] {
				want = append(want, string(numberedKey(i)))
			}
		}
		for key := range tx.Keys(tx.DB(0), store.KeyBounds{From: numberedKey(from), Loose: true}) {
			if got = append(got, string(key)); len(got) == most {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("from %d: %d keys, want %d", from, len(got), len(want))
		}
	}
	for round := range sizetest.Pick(t, 40, 200) {
		committed := slices.Clone(exists)
		change := func(tx *store.Tx) {
			set := func(i int, to bool) {
				if exists[i] = to; to {
					tx.Put(tx.DB(0), numberedKey(i), str("v"))
				} else {
					tx.Delete(tx.DB(0), numberedKey(i))
				}
			}
			for i := range names {
				switch {
				case round%20 == 0:
					set(i, true)
				case round%10 == 1 && rng.IntN(300) > 0: // Delete most of the keys.
					set(i, false)
				}
			}
			for range rng.IntN(5) {
				ask(tx)
				set(rng.IntN(names), rng.IntN(2) == 0)
			}
			ask(tx)
		}
		if round%7 == 3 {
			writeAndAbort(s, change)
			copy(exists, committed)
		} else {
			write(t, s, tenant, change)
		}
		if round%15 == 4 {
			if _, err := s.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for range 3 {
			read(s, tenant, ask)
		}
	}
}

// After a mass deletion, only the first scan steps over the tombstones. This holds in the write buffer and in Pebble, at the
// start of the keyspace and between live keys, and after a key is written into the deleted range.
func TestScansAfterDeletion(t *testing.T) {
	many := sizetest.Pick(t, 4000, 20_000)
	for _, flushed := range []bool{false, true} {
		o := storetest.Options(t, vfs.NewMem(), "data")
		if !flushed {
			o.WriteBufferBytes = 64 << 20 // Keeps the tombstones in memory, where no compaction drops them before the first scan.
		}
		s := storetest.OpenWith(t, o)
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range 2 * many {
				tx.Put(tx.DB(0), numberedKey(i), str("v"))
			}
		})
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range 2 * many {
				if i != many && i != 2*many-1 {
					tx.Delete(tx.DB(0), numberedKey(i))
				}
			}
		})
		if flushed {
			if err := s.FlushBuffers(t.Context()); err != nil { // A compaction may or may not drop the tombstones.
				t.Fatal(err)
			}
		}
		if keys, passed := keysOf(s, nil, 10); len(keys) != 2 || passed < many && !flushed {
			t.Errorf("flushed %v: the first walk has met %d removed rows, and %d keys", flushed, passed, len(keys))
		}
		for _, from := range [][]byte{nil, numberedKey(many / 2), numberedKey(many + 1)} {
			if _, passed := keysOf(s, from, 10); passed > 500 {
				t.Errorf("flushed %v: the next walk from %q has met %d removed rows", flushed, from, passed)
			}
		}
		if err := put(s, tenant, string(numberedKey(100)), []byte("v")); err != nil {
			t.Fatal(err)
		}
		if keys, passed := keysOf(s, nil, 10); len(keys) != 3 || passed > 500 {
			t.Errorf("flushed %v: with a key in between a walk has met %d removed rows, and %d keys", flushed, passed, len(keys))
		}
	}
}

// A scan that begins after a write was acknowledged sees the key, even while concurrent scans record tombstone spans.
func TestKeyTombstoneSpansWithWriters(t *testing.T) {
	const names = 5000
	s := storetest.Open(t)
	var done atomic.Bool
	var work sync.WaitGroup
	for w := range 2 {
		work.Go(func() { // These scans record tombstone spans.
			for !done.Load() {
				keysOf(s, numberedKey(w*100), 5)
			}
		})
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for round := range sizetest.Pick(t, 4, 60) {
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range names {
				if round%2 == 0 {
					tx.Put(tx.DB(0), numberedKey(i), str("v"))
				}
				tx.Delete(tx.DB(0), numberedKey(i))
			}
		})
		for range 20 {
			key := string(numberedKey(rng.IntN(names)))
			if err := put(s, tenant, key, []byte("v")); err != nil {
				t.Fatal(err)
			}
			if keys, _ := keysOf(s, []byte(key), 1); len(keys) == 0 || keys[0] != key {
				t.Errorf("round %d: a walk from %s has met %s", round, key, strings.Join(keys, ", "))
			}
		}
	}
	done.Store(true)
	work.Wait()
}
