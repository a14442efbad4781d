package evict

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"unsafe"

	"github.com/atolldb/atoll/rpc/seedtest"
)

func TestFrequencyScale(t *testing.T) {
	for frequency := int64(frequencyNew); frequency <= frequencyMax; frequency++ {
		// At the top of the scale, one step of the counter is wider than one of Redis'.
		if got := frequencyOf(hitsOf(counterOf(hitsAt(frequency)))); got > frequency || got < frequency-frequency/64 {
			t.Errorf("the frequency %d comes back as %d", frequency, got)
		}
	}
	for counter := range uint64(counterMax + 1) {
		if got := counterOf(hitsOf(counter)); got != counter {
			t.Errorf("the counter %d comes back as %d", counter, got)
		}
	}
}

// The queue returns its keys in order, however they wrap around, until one doesn't fit.
func TestQueueAgainstSlice(t *testing.T) {
	random := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	var q queue
	var model []Key
	for i := range 100_000 {
		if q.buf == nil {
			q.start(400)
			model = nil
		}
		if len(model) > 0 && random.IntN(2) == 0 {
			got, want := q.pop(), model[0]
			if model = model[1:]; got.Hash != want.Hash || got.DB != want.DB || !bytes.Equal(got.Name, want.Name) {
				t.Fatalf("got %v, want %v", got, want)
			}
			if random.IntN(2) == 0 {
				q.push(got)
				model = append(model, want)
			}
			continue
		}
		k := Key{uint64(i), i % 16, bytes.Repeat([]byte{byte(i)}, random.IntN(20))}
		if q.add(k); q.buf == nil && len(model) < 10 {
			t.Fatalf("the queue is full with %d keys", len(model))
		}
		model = append(model, k)
	}
}

func TestTouchDoesNotAllocate(t *testing.T) {
	tracker, hash := NewPool(1<<20).NewTracker(Policy{Order: LFU}, 100, 0), uint64(0)
	if n := testing.AllocsPerRun(1000, func() {
		hash += 0x9e3779b97f4a7c15
		tracker.Touch(hash, false, 1)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// Once the names are in memory, the cursor is no longer used, so tombstones cost nothing.
func TestQueueReplacesCursor(t *testing.T) {
	for _, limit := range []int{10, 1000} {
		c := newSimulatedCache(NewPool(1<<20), LRU, limit, 50*limit)
		for i := range 50 * limit {
			c.request(i * 7919 % (50 * limit)) // In key order, the cursor would follow the oldest key, and never finish a pass.
		}
		if c.yielded > 4*limit {
			t.Errorf("the cursor has yielded %d keys in a cache of %d", c.yielded, limit)
		}
	}
}

// Among 10,000 trackers, a few large ones take what the small ones leave, and all stay within the pool.
func TestPoolIsSharedFairly(t *testing.T) {
	if size := unsafe.Sizeof(Tracker{}) + unsafe.Sizeof(table{}); size > trackerBytes {
		t.Errorf("a tracker takes %d bytes", size)
	}
	for _, limit := range []int64{8 << 20, 32 << 20} {
		pool := NewPool(limit)
		keysOf := func(i int) int64 {
			if i < 3 {
				return 100_000_000
			}
			return 10
		}
		var trackers []*Tracker
		for i := range 10_000 {
			trackers = append(trackers, pool.NewTracker(Policy{}, keysOf(i), 0))
			trackers[i].Resize(keysOf(i))
		}
		for range 2 { // Trackers can grow only after others have shrunk.
			var needs []int64
			for i, tracker := range trackers {
				needs = append(needs, tracker.BytesNeeded(keysOf(i)))
			}
			pool.RecomputeShare(needs)
			for i, tracker := range trackers {
				tracker.Resize(keysOf(i))
			}
		}
		if pool.Used() > limit {
			t.Errorf("the trackers hold %d bytes of %d", pool.Used(), limit)
		}
		for i, tracker := range trackers {
			if fair := min(pool.share.Load(), trackerBytes+tableBytesFor(keysOf(i))); tracker.held.Load() < fair/2 {
				t.Fatalf("tracker %d holds %d bytes, and its share is %d", i, tracker.held.Load(), fair)
			}
			tracker.Close()
		}
		if pool.Used() != 0 {
			t.Errorf("closed trackers hold %d bytes", pool.Used())
		}
	}
}
