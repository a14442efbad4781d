package evict

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/prefetch"
)

// record is what the table knows about a key. From the lowest bit, it holds the time of the last access (48 bits), the
// counter of hits (10), the ageing period in which the counter was last updated (4), and the state (2).
type record uint64

const (
	stampMask    = 1<<counterShift - 1
	counterShift = 48
	counterMax   = 1<<10 - 1
	periodShift  = 58
	periodMask   = 1<<4 - 1
	stateShift   = 62
	// periodsMax is the number of ageing periods after which a counter is zero. It is far below the point at which the
	// period wraps around.
	periodsMax = 8
)

// state says whether the key of a record exists, and whether the policy may evict it.
type state uint64

const (
	unused    state = iota
	gone            // The key was deleted or evicted.
	exempt          // The key has no expiry, and the policy is a volatile one.
	candidate       // The key may be evicted.
)

func newRecord(s state, stamp, counter, period uint64) record {
	return record(uint64(s)<<stateShift | period&periodMask<<periodShift | counter<<counterShift | stamp&stampMask)
}

func (r record) state() state             { return state(r >> stateShift) }
func (r record) stamp() uint64            { return uint64(r) & stampMask }
func (r record) withState(s state) record { return r&(1<<stateShift-1) | record(s)<<stateShift }

// hitCount returns the record's counter in the given ageing period.
func (r record) hitCount(period uint64) uint64 {
	counter := uint64(r>>counterShift) & counterMax
	switch passed := (period - uint64(r>>periodShift)) & periodMask; {
	case passed == 0:
		return counter
	case passed < periodsMax:
		return counterOf(hitsOf(counter) >> passed)
	}
	return 0
}

// A counter is a small floating-point number, as in Morris, "Counting large numbers of events in small registers". It
// is exact up to linearHits. Beyond that, each step stands for more hits, and is taken with a smaller probability.
const (
	mantissaBits = 6
	linearHits   = 1 << mantissaBits
)

func hitsOf(counter uint64) uint64 {
	return (linearHits+counter%linearHits)<<(counter/linearHits) - linearHits
}

func counterOf(hits uint64) uint64 {
	exponent := uint64(bits.Len64(hits+linearHits)) - mantissaBits - 1
	return min(exponent*linearHits+(hits+linearHits)>>exponent-linearHits, counterMax)
}

func increment(counter uint64) uint64 {
	if counter < linearHits || counter < counterMax && rand.Uint64()&(1<<(counter/linearHits)-1) == 0 {
		return counter + 1
	}
	return counter
}

// Redis shows a frequency as a logarithmic counter. It starts at frequencyNew, and step k from there takes 10k+1 hits
// on average, with the default lfu-log-factor. So k steps take 5k²-4k hits.
const (
	frequencyNew = 5
	frequencyMax = 255
)

// frequencyOf converts hits, which include the write that created the key, to Redis' scale.
func frequencyOf(hits uint64) int64 {
	if hits == 0 {
		return 0
	}
	return min(frequencyNew+int64((4+math.Sqrt(float64(16+20*(hits-1))))/10), frequencyMax)
}

// hitsAt is the inverse of frequencyOf. It returns the middle of the step, so that the counter's rounding stays within
// the step.
func hitsAt(frequency int64) uint64 {
	k := frequency - frequencyNew
	if k < 0 {
		return 0
	}
	return uint64(1 + 5*k*k + k)
}

const (
	ways        = 8
	slotBytes   = 16
	bucketBytes = ways * slotBytes
)

// bucket is one set of the table. It takes two cache lines.
type bucket struct {
	hashes, records [ways]atomic.Uint64
}

// table is a set-associative table of records. A slot's hash and record are two words, so a race between two keys can
// give one the other's record. That is rare, and costs at most one wrong victim.
type table struct {
	buckets    []bucket
	_          [64]byte     // Keeps the writes to the next field out of the cache line that every access reads.
	candidates atomic.Int64 // The number of records in the state candidate.
}

func (t *table) bytes() int64 { return int64(len(t.buckets)) * bucketBytes }

func (t *table) bucket(hash uint64) *bucket {
	i, _ := bits.Mul64(hash, uint64(len(t.buckets)))
	return &t.buckets[i]
}

func (t *table) prefetch(hash uint64) {
	b := t.bucket(hash)
	prefetch.Line(&b.hashes)
	prefetch.Line(&b.records)
}

// find returns a key's slot and its record, or nil and 0.
func (t *table) find(hash uint64) (*atomic.Uint64, record) {
	b := t.bucket(hash)
	for i := range b.hashes {
		if b.hashes[i].Load() == hash {
			return &b.records[i], record(b.records[i].Load())
		}
	}
	return nil, 0
}

// set stores a record in a slot.
func (t *table) set(slot *atomic.Uint64, r record) {
	switch was := record(slot.Swap(uint64(r))).state(); {
	case was != candidate && r.state() == candidate:
		t.candidates.Add(1)
	case was == candidate && r.state() != candidate:
		t.candidates.Add(-1)
	}
}

// insert adds the record of a key that has none. It replaces the record with the lowest state and, within that state,
// the lowest rank. If evenIfColder is false, a record that is lower than all others is dropped instead.
func (t *table) insert(hash uint64, r record, by ranking, evenIfColder bool) {
	worth := func(r record) uint64 { return uint64(r.state())<<stateShift | by.rank(r) }
	b := t.bucket(hash)
	at, least := 0, uint64(math.MaxUint64)
	for i := 0; i < ways && least != 0; i++ {
		if w := worth(record(b.records[i].Load())); w < least {
			at, least = i, w
		}
	}
	if least > worth(r) && (!evenIfColder || state(least>>stateShift) > r.state()) {
		return
	}
	b.hashes[at].Store(hash)
	t.set(&b.records[at], r)
}

// ranking orders records, from the coldest to the hottest.
type ranking struct {
	byHits bool
	period uint64
}

func (by ranking) rank(r record) uint64 {
	if by.byHits {
		return r.hitCount(by.period)<<counterShift | r.stamp()
	}
	return r.stamp()
}
