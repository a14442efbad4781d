package rowcache

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cespare/xxhash/v2"
)

// A value that was read before a write or deletion of its row must not enter the cache afterwards.
func TestFillAfterWrite(t *testing.T) {
	for kind := range writtenKinds {
		for _, now := range [][]byte{[]byte("new"), nil} {
			c := newTestCache(1<<20, 1<<20)
			key, hash, _ := cachedKey(1)
			_, _, seen := c.Get(hash, key)
			c.Update(hash, key, now, kind)
			c.Keep(hash, key, []byte("old"), kind, true, seen)
			kept := kind < MemberRow || now != nil
			if value, known, _ := c.Get(hash, key); known && !bytes.Equal(value, now) || known != kept {
				t.Errorf("kind %d: %q, %v after a write of %q", kind, value, known, now)
			}
		}
	}
}

// Readers fill the cache from a simulated disk that writers change, with no lock in common. A cache hit must be at least as
// new as the last write that was applied before the lookup.
func TestRowCacheNeverServesOldRows(t *testing.T) {
	for _, room := range []struct {
		name          string
		values, slots int
		keys          int
	}{
		{"few slots", 1 << 20, 32 * 4 * 4, 50},
		{"few slabs", 1, 1 << 20, 400},
	} {
		t.Run(room.name, func(t *testing.T) {
			rowCacheNeverServesOldRows(t, newTestCache(room.values, room.slots), room.keys)
		})
	}
}

func rowCacheNeverServesOldRows(t *testing.T, c testCache, keys int) {
	rounds := sizetest.Pick(t, 4000, 20000)
	disk, applied := make([]atomic.Uint64, keys), make([]atomic.Uint64, keys)
	var wg sync.WaitGroup
	var writing atomic.Int64
	writing.Store(2)
	for w := range 2 {
		wg.Go(func() {
			defer writing.Add(-1)
			rng := rand.New(rand.NewPCG(uint64(w), 1))
			for range rounds {
				i := rng.IntN(keys/2)*2 + w // Each key has a single writer, which stripe locks ensure in the store.
				key, hash, kind := cachedKey(i)
				n := disk[i].Add(1)
				c.Update(hash, key, cachedValue(i, n), kind)
				applied[i].Store(n)
			}
		})
	}
	var hits atomic.Uint64
	for w := range 2 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(w), 2))
			for done := 0; done < rounds || writing.Load() > 0; done++ {
				i := rng.IntN(keys)
				key, hash, kind := cachedKey(i)
				floor := applied[i].Load()
				if rng.IntN(4) == 0 {
					fits, known := c.Meta(hash, key, kind)
					if known && !oneOf(i, floor, disk[i].Load(), fits) {
						t.Errorf("%s: what is known fits no version from %d on", key, floor)
						return
					}
					continue
				}
				value, known, seen := c.Get(hash, key)
				if known {
					if value == nil {
						if !oneOf(i, floor, disk[i].Load(), func(v []byte) bool { return v == nil }) {
							t.Errorf("%s: absent, applied was version %d", key, floor)
							return
						}
						continue
					}
					hits.Add(1)
					if n := binary.BigEndian.Uint64(value); n < floor || !bytes.Equal(value, cachedValue(i, n)) {
						t.Errorf("%s: version %d, %d was applied before", key, n, floor)
						return
					}
					continue
				}
				n := disk[i].Load() // As in Tx.fill, no lock is held between the read and the fill.
				c.Keep(hash, key, cachedValue(i, n), kind, rng.IntN(2) == 0, seen)
			}
		})
	}
	wg.Wait()
	values, err := c.Check()
	if err != nil {
		t.Error(err)
	}
	if values == 0 || hits.Load() == 0 {
		t.Errorf("the cache holds %d values and answered %d reads: nothing was tested", values, hits.Load())
	}
}

// oneOf reports whether like accepts the value of key i in any of the versions from through to.
func oneOf(i int, from, to uint64, like func(value []byte) bool) bool {
	for n := from; n <= to; n++ {
		if n == 0 || like(cachedValue(i, n)) { // Version 0 means that the key was never written.
			return true
		}
	}
	return false
}

// cachedKey returns a key and its row's kind.
func cachedKey(i int) (key []byte, hash uint64, kind Kind) {
	key = fmt.Appendf(nil, "k%d", i)
	return key, xxhash.Sum64(key), Kind(i % int(writtenKinds))
}

// cachedValue returns version n of key i's value. Sizes vary, some values are too large to cache, and every seventh is nil.
func cachedValue(i int, n uint64) []byte {
	switch {
	case n%7 == 0:
		return nil
	case n%50 == 1:
		return bytes.Repeat(binary.BigEndian.AppendUint64(nil, n), 5000)
	}
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, n), 1+int(n%9)*(1+i%20*8))
}

// Frequently read rows stay cached while writes of many times the cache's size pass through it.
func TestRowCacheKeepsWhatIsRead(t *testing.T) {
	c := newTestCache(1<<20, 1<<20)
	value := make([]byte, 100)
	served := 0
	for i := range 100_000 {
		key := fmt.Appendf(nil, "passing:%d", i)
		c.Update(xxhash.Sum64(key), key, value, 0)
		hot := fmt.Appendf(nil, "hot:%d", i%100)
		if i < 100 {
			c.Update(xxhash.Sum64(hot), hot, value, 0)
		}
		if _, known, _ := c.Get(xxhash.Sum64(hot), hot); known {
			served++
		}
	}
	if served < 95_000 { // Slot placement is random, so a few hot rows may be evicted from crowded groups.
		t.Errorf("%d of 100000 reads of 100 rows were served", served)
	}
	if _, err := c.Check(); err != nil {
		t.Error(err)
	}
}

// A cache that is half full has evicted almost no rows.
func TestRowCacheUsesItsSlots(t *testing.T) {
	const slots = 1 << 14
	c := newTestCache(1, slots*32)
	for i := range slots / 2 {
		key := fmt.Appendf(nil, "k%d", i)
		c.Update(xxhash.Sum64(key), key, []byte("v"), Kind(i%int(ElementRow)))
	}
	known := 0
	for i := range slots / 2 {
		key := fmt.Appendf(nil, "k%d", i)
		if value, ok, _ := c.Get(xxhash.Sum64(key), key); ok && string(value) == "v" {
			known++
		}
	}
	if known < slots/2*995/1000 {
		t.Errorf("%d of %d rows are known", known, slots/2)
	}
}

// Writing many list elements, whether short or long, doesn't evict the values of other rows.
func TestElementsPushNoRowOut(t *testing.T) {
	const slots, rows = 1 << 14, 100
	for _, size := range []int{1, 100} {
		c, value := newTestCache(1, slots*32), make([]byte, size)
		for i := range rows + 4*slots {
			key, kind := fmt.Appendf(nil, "k%d", i), ElementRow
			if i < rows {
				kind = MemberRow
			}
			c.Update(xxhash.Sum64(key), key, value, kind)
		}
		known := 0
		for i := range rows {
			key := fmt.Appendf(nil, "k%d", i)
			if _, ok, _ := c.Get(xxhash.Sum64(key), key); ok {
				known++
			}
		}
		if known < rows*9/10 { // A slot group may overflow by chance.
			t.Errorf("values of %d bytes: %d of %d rows are left", size, known, rows)
		}
	}
}

// A cache that is full of cold rows adapts to a new working set within a few rounds, whether the old rows were read once or never.
func TestRowCacheLearnsOtherRows(t *testing.T) {
	const slots, rows, rounds = 1 << 14, 1 << 12, 3
	for _, read := range []bool{false, true} {
		c := newTestCache(1, slots*32)
		for i := range 4 * slots {
			key := fmt.Appendf(nil, "old:%d", i)
			if c.Update(xxhash.Sum64(key), key, []byte("v"), 0); read {
				c.Get(xxhash.Sum64(key), key)
			}
		}
		missed := 0
		for range rounds {
			missed = 0
			for i := range rows {
				key := fmt.Appendf(nil, "new:%d", i)
				if _, known, seen := c.Get(xxhash.Sum64(key), key); !known {
					missed++
					c.Keep(xxhash.Sum64(key), key, []byte("v"), 0, true, seen)
				}
			}
		}
		if missed > rows/20 {
			t.Errorf("old rows were read: %v; %d of %d rows are unknown in round %d", read, missed, rows, rounds)
		}
	}
}

// BenchmarkRowCache measures overwrites and reads of cached rows.
func BenchmarkRowCache(b *testing.B) {
	const keys = 1 << 20
	c := newTestCache(256<<20, 64<<20)
	value := make([]byte, 100)
	key := func(i int) []byte { return fmt.Appendf(nil, "key:%012d", i) }
	for i := range keys {
		c.Update(xxhash.Sum64(key(i)), key(i), value, 0)
	}
	b.Run("update", func(b *testing.B) {
		for b.Loop() {
			k := key(rand.IntN(keys))
			c.Update(xxhash.Sum64(k), k, value, 0)
		}
	})
	b.Run("get", func(b *testing.B) {
		var into arena.Arena
		for b.Loop() {
			k := key(rand.IntN(keys))
			into.Reset()
			c.c.Get(c.c.ID(xxhash.Sum64(k), k), k, &into)
		}
	})
}
