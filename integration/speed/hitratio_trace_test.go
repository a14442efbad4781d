package speed

import (
	"container/list"
	"math"
	"math/rand/v2"
	"slices"
)

// trace returns the next key that an application asks its cache for.
type trace func() int

// namedTrace makes equal traces from equal seeds.
type namedTrace struct {
	name string
	make func(*rand.Rand) trace
	// lfuTarget is set if allkeys-lfu must match Redis' better policy. Frequencies mislead when the working set shifts.
	lfuTarget bool
}

// hitRatioTraces returns the traces for a cache of capacity keys. The shifting one moves to new keys every shiftEvery
// requests.
func hitRatioTraces(capacity, shiftEvery int) []namedTrace {
	universe := 10 * capacity
	return []namedTrace{
		{"Zipf 0.8", func(r *rand.Rand) trace { return zipf(r, universe, 0.8) }, true},
		{"Zipf 0.99", func(r *rand.Rand) trace { return zipf(r, universe, 0.99) }, true},
		{"shifting", func(r *rand.Rand) trace {
			next, requests := zipf(r, universe, 0.99), -1
			return func() int {
				requests++
				return requests/shiftEvery*universe + next()
			}
		}, false},
		// Half of the requests go to a hot set that fits the cache, and the others to keys that are never read again.
		// No policy can therefore exceed a hit ratio of 50%.
		{"scan", func(r *rand.Rand) trace {
			hot := capacity * 8 / 10
			cursor := hot
			return func() int {
				if r.IntN(2) == 0 {
					return r.IntN(hot)
				}
				cursor++
				return cursor
			}
		}, true},
	}
}

// zipf draws key i of n with a probability proportional to 1/(i+1)^s. rand.Zipf only takes exponents above 1.
func zipf(r *rand.Rand, n int, s float64) trace {
	cumulative, sum := make([]float64, n), 0.0
	for i := range cumulative {
		sum += math.Pow(float64(i+1), -s)
		cumulative[i] = sum
	}
	return func() int {
		i, _ := slices.BinarySearch(cumulative, r.Float64()*sum)
		return i
	}
}

// exactLRU is the policy that both servers approximate with allkeys-lru. It shows whether the method treats Redis fairly.
type exactLRU struct {
	capacity int
	order    list.List // The front is the most recently used key.
	keys     map[int]*list.Element
}

// serve looks up a batch of keys, then stores those that were missing, and returns the number of hits.
func (c *exactLRU) serve(batch []int) (hits int) {
	var missing []int
	for _, key := range batch {
		if e := c.keys[key]; e != nil {
			c.order.MoveToFront(e)
		} else {
			missing = append(missing, key)
		}
	}
	for _, key := range missing {
		if c.keys[key] == nil {
			c.keys[key] = c.order.PushFront(key)
		}
	}
	for len(c.keys) > c.capacity {
		delete(c.keys, c.order.Remove(c.order.Back()).(int))
	}
	return len(batch) - len(missing)
}
