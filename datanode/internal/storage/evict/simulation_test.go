package evict

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cespare/xxhash/v2"
)

// simulatedCache is a cache of the keys 0 to len(present)-1, with a Tracker and a cursor in key order.
type simulatedCache struct {
	*Tracker
	present     []bool
	keys, limit int
	next        int // The cursor's position.
	yielded     int // The number of keys that the cursor has yielded.
	victims     Victims
	nowMS       int64
}

func newSimulatedCache(pool *Pool, order Order, limit, universe int) *simulatedCache {
	return &simulatedCache{Tracker: pool.NewTracker(Policy{Order: order}, 0, 0), present: make([]bool, universe), limit: limit}
}

func keyOf(i int) Key {
	name := binary.BigEndian.AppendUint32(nil, uint32(i))
	return Key{Hash: xxhash.Sum64(name), Name: name}
}

func (c *simulatedCache) Rewind() { c.next = 0 }

func (c *simulatedCache) Next(yield func(Key) bool) bool {
	for c.next < len(c.present) {
		if c.next++; c.present[c.next-1] {
			if c.yielded++; !yield(keyOf(c.next - 1)) {
				return false
			}
		}
	}
	c.next = 0
	return true
}

// request reads a key, and writes it after a miss. Like a node, it evicts ahead of the limit in a large cache.
func (c *simulatedCache) request(i int) (hit bool) {
	k := keyOf(i)
	if c.present[i] {
		c.Touch(k.Hash, false, c.nowMS)
		return true
	}
	room := 0
	if c.limit > ExactKeys {
		room = c.limit / 64
	}
	if c.keys >= c.limit-room {
		c.shrinkTo(c.limit - 1 - room - room/2)
	}
	c.present[i] = true
	c.keys++
	c.Touch(k.Hash, false, c.nowMS)
	c.Add(k, false, c.nowMS)
	if c.NeedsResize(int64(c.keys)) {
		c.Resize(int64(c.keys))
	}
	return false
}

func (c *simulatedCache) shrinkTo(keys int) {
	for c.keys > keys {
		before := int64(c.keys)
		c.SelectVictims(&c.victims, c, c.keys-keys, before)
		for i := range c.victims.List {
			v := &c.victims.List[i]
			at := binary.BigEndian.Uint32(v.Name)
			if v.Gone = !c.present[at]; !v.Gone {
				v.Evicted, c.present[at] = true, false
				c.keys--
				c.Remove(v.Hash, true)
			}
		}
		c.EndSelection(&c.victims, before, true)
	}
}

// sampledCache models the algorithm that Redis documents: five random keys per eviction feed a pool of the 16 best
// candidates. Its LRU clock is exact, which flatters Redis, whose clock counts seconds.
type sampledCache struct {
	lfu    bool
	limit  int
	random *rand.Rand
	clock  int
	keys   []int
	place  map[int]int // Each key's index in keys.
	heat   map[int]int // Each key's last access, or its logarithmic counter.
	pool   [][2]int    // Heat and key, the coldest first.
}

func (c *sampledCache) request(key int) bool {
	c.clock++
	heat, hit := c.heat[key]
	switch {
	case !c.lfu:
		heat = c.clock
	case !hit:
		heat = frequencyNew
	case heat < frequencyMax && c.random.IntN((heat-frequencyNew)*10+1) == 0:
		heat++
	}
	if !hit {
		for len(c.keys) >= c.limit {
			c.evict()
		}
		c.place[key], c.keys = len(c.keys), append(c.keys, key)
	}
	c.heat[key] = heat
	return hit
}

func (c *sampledCache) evict() {
	for range 5 {
		key := c.keys[c.random.IntN(len(c.keys))]
		at := sort.Search(len(c.pool), func(i int) bool { return c.pool[i][0] > c.heat[key] })
		c.pool = slices.Insert(c.pool, at, [2]int{c.heat[key], key})
		c.pool = c.pool[:min(len(c.pool), 16)]
	}
	key := c.pool[0][1]
	c.pool = c.pool[1:]
	if at, ok := c.place[key]; ok {
		last := c.keys[len(c.keys)-1]
		c.keys[at], c.place[last] = last, at
		c.keys = c.keys[:len(c.keys)-1]
		delete(c.place, key)
		delete(c.heat, key)
	}
}

// zipf returns a generator of ranks. Neighbouring keys are equally hot, which is the hard case for a cursor.
func zipf(random *rand.Rand, keys int, exponent float64) func() int {
	sums, sum := make([]float64, keys), 0.0
	for i := range sums {
		sum += math.Pow(float64(i+1), -exponent)
		sums[i] = sum
	}
	return func() int { return sort.SearchFloat64s(sums, random.Float64()*sum) }
}

type trace struct {
	name     string
	requests []int
}

func traces(random *rand.Rand, limit, n int) []trace {
	generate := func(name string, next func(i int) int) trace {
		t := trace{name, make([]int, n)}
		for i := range t.requests {
			t.requests[i] = next(i)
		}
		return t
	}
	flat, steep, window := zipf(random, 10*limit, 0.8), zipf(random, 10*limit, 0.99), zipf(random, 2*limit, 0.8)
	return []trace{
		generate("zipf-0.8", func(int) int { return flat() }),
		generate("zipf-0.99", func(int) int { return steep() }),
		generate("shift", func(i int) int { return i/(n/8)*limit + window() }),
		generate("scan", func(i int) int {
			if i%2 == 0 {
				return random.IntN(limit * 7 / 10)
			}
			return limit + i/2%(9*limit)
		}),
	}
}

// hitRatio returns the percentage of hits after the first quarter of a trace.
func hitRatio(requests []int, request func(int) bool) float64 {
	hits, warm := 0, len(requests)/4
	for i, key := range requests {
		if request(key) && i >= warm {
			hits++
		}
	}
	return 100 * float64(hits) / float64(len(requests)-warm)
}

// LRU must be within 2 points of the model of Redis, and LFU as good as its better policy unless the working set shifts.
// That holds with the queue of names and with the cursor. With records for only half of the keys, both must still beat
// random eviction on Zipf's distribution.
func TestHitRatio(t *testing.T) {
	limit := sizetest.Pick(t, 2000, 20_000)
	random := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for _, tr := range sizetest.Sample(t, 1, traces(random, limit, 100*limit)) {
		model := func(lfu bool) float64 {
			c := sampledCache{lfu: lfu, limit: limit, random: random, place: map[int]int{}, heat: map[int]int{}}
			return hitRatio(tr.requests, c.request)
		}
		ours := func(order Order, bytesPerKey int) float64 {
			c := newSimulatedCache(NewPool(int64(limit*bytesPerKey)), order, limit, 10*limit)
			return hitRatio(tr.requests, c.request)
		}
		redisLRU, redisLFU, anyKey := model(false), model(true), ours(Random, 200)
		var line strings.Builder
		fmt.Fprintf(&line, "%-9s  model lru %.1f lfu %.1f  random %.1f", tr.name, redisLRU, redisLFU, anyKey)
		for _, bytesPerKey := range []int{200, 40, 8} {
			lru, lfu := ours(LRU, bytesPerKey), ours(LFU, bytesPerKey)
			fmt.Fprintf(&line, "  %d B/key: lru %.1f lfu %.1f", bytesPerKey, lru, lfu)
			switch {
			case bytesPerKey < slotBytes:
				if tr.name[0] == 'z' && min(lru, lfu) < anyKey {
					t.Errorf("%s with %d bytes per key: worse than random eviction", tr.name, bytesPerKey)
				}
			case lru < redisLRU-2:
				t.Errorf("%s with %d bytes per key: LRU is more than 2 points behind", tr.name, bytesPerKey)
			case tr.name != "shift" && lfu < max(redisLRU, redisLFU)-0.05:
				t.Errorf("%s with %d bytes per key: LFU is behind", tr.name, bytesPerKey)
			}
		}
		t.Log(line.String())
	}
}
