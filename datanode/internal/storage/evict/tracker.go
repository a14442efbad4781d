package evict

import (
	"sync/atomic"
	"time"
)

// Order says which keys are evicted first.
type Order uint8

// The orders of Redis' policies.
const (
	LRU    Order = iota // The least recently used keys.
	LFU                 // The least frequently used keys.
	Random              // Any keys.
	TTL                 // The keys that expire next. The caller's cursor supplies them in that order.
)

// Policy is an eviction policy.
type Policy struct {
	Order    Order
	Volatile bool // Only keys with an expiry may be evicted.
}

// Key identifies a key.
type Key struct {
	Hash uint64 // A well-mixed hash of the name and the database.
	DB   int    // From 0 to 15.
	Name []byte
}

// Tracker records the accesses to one namespace's keys. Only one goroutine at a time may call SelectVictims, EndSelection and
// Resize. All other methods are safe for concurrent use.
type Tracker struct {
	policy    Policy
	pool      *Pool
	createdMS int64
	table     atomic.Pointer[table]
	period    atomic.Uint64 // The ageing period of the counters.
	held      atomic.Int64  // The bytes taken from the pool, or -1 after Close.
	nameBytes atomic.Int64  // The mean length of the names that the last pass of the cursor has seen.

	_     [64]byte      // Keeps the writes to the fields below out of the cache line that every access reads.
	clock atomic.Uint64 // The last stamp that tick has returned.
	names queue
	selection
}

// A stamp is a time in microseconds, counted from stampPastMS before the tracker was created. It is a hybrid logical
// clock: the wall clock gives the milliseconds, and a counter orders the events within a millisecond. Stamps wrap
// around after eight years in one process.
const stampPastMS = int64(365 * 24 * time.Hour / time.Millisecond)

// orderedBuckets is the table size up to which every access advances the clock. In a larger cache, the keys that are
// read within one millisecond may as well have the same stamp, and readers then share no counter.
const orderedBuckets = 512

// Policy returns the tracker's policy.
func (t *Tracker) Policy() Policy { return t.policy }

func (t *Tracker) stampOf(ms int64) uint64 {
	return uint64(max(ms-t.createdMS+stampPastMS, 0))*1000 + unrecordedRanks
}

// nextStamp returns a stamp that is later than all before.
func (t *Tracker) nextStamp(nowMS int64) uint64 {
	if last, now := t.clock.Load(), t.stampOf(nowMS); last < now {
		t.clock.CompareAndSwap(last, now)
	}
	return t.clock.Add(1)
}

func (t *Tracker) ranking() ranking { return ranking{t.policy.Order == LFU, t.period.Load()} }

// Evictable reports whether the policy may evict a key with or without an expiry.
func (t *Tracker) Evictable(expires bool) bool { return expires || !t.policy.Volatile }

func (t *Tracker) stateOf(expires bool) state {
	if t.Evictable(expires) {
		return candidate
	}
	return exempt
}

// Prefetch starts to load a key's record into the CPU's cache.
func (t *Tracker) Prefetch(hash uint64) { t.table.Load().prefetch(hash) }

// Touch records an access to an existing key at nowMS, in Unix milliseconds.
func (t *Tracker) Touch(hash uint64, expires bool, nowMS int64) {
	tab, by := t.table.Load(), t.ranking()
	slot, old := tab.find(hash)
	var stamp, counter uint64
	if old.state() <= gone || len(tab.buckets) <= orderedBuckets {
		stamp = t.nextStamp(nowMS)
	} else {
		stamp = max(t.clock.Load(), t.stampOf(nowMS))
	}
	if by.byHits {
		counter = increment(old.hitCount(by.period))
	}
	switch r := newRecord(t.stateOf(expires), stamp, counter, by.period); {
	case slot == nil:
		tab.insert(hash, r, by, true)
	case r != old:
		tab.set(slot, r)
	}
}

// Add records that a key was created, or that it has gained or lost its expiry. Call it after the key has become
// visible to the cursor. It retains no reference to k.Name.
func (t *Tracker) Add(k Key, expires bool, nowMS int64) {
	tab, s := t.table.Load(), t.stateOf(expires)
	if slot, r := tab.find(k.Hash); r.state() <= gone {
		t.Touch(k.Hash, expires, nowMS)
	} else if r.state() != s {
		tab.set(slot, r.withState(s))
	}
	if s == candidate {
		t.names.add(k)
	}
}

// Remove records that a key was deleted. An evicted key keeps its hits, because clients are likely to write it again.
func (t *Tracker) Remove(hash uint64, evicted bool) {
	tab := t.table.Load()
	if slot, r := tab.find(hash); slot != nil {
		if !evicted {
			r = 0
		}
		tab.set(slot, r.withState(gone))
	}
}

// InvalidateCandidateQueue must be called when keys have appeared without a call of Add.
func (t *Tracker) InvalidateCandidateQueue() { t.names.drop() }

// IdleSeconds returns the seconds since a key's last access. Without a record, that is the age of the tracker.
func (t *Tracker) IdleSeconds(hash uint64, nowMS int64) int64 {
	stamp := t.stampOf(t.createdMS)
	if _, r := t.table.Load().find(hash); r.state() > gone {
		stamp = r.stamp()
	}
	// Stamps run ahead of the wall clock by a fraction of a millisecond, which must not round a second down.
	return max(int64(t.stampOf(nowMS)/1000)-int64(stamp/1000), 0) / 1000
}

// Frequency returns a key's hits on the scale of Redis' OBJECT FREQ, or 0 if the key has no record.
func (t *Tracker) Frequency(hash uint64) int64 {
	if _, r := t.table.Load().find(hash); r.state() > gone {
		return frequencyOf(hitsOf(r.hitCount(t.period.Load())))
	}
	return 0
}

// SetIdleSeconds sets a key's last access to the given number of seconds ago, at most a year.
func (t *Tracker) SetIdleSeconds(hash uint64, expires bool, seconds, nowMS int64) {
	t.setAccessRecord(hash, expires, t.stampOf(nowMS-min(seconds, stampPastMS/1000)*1000), 0)
}

// SetFrequency sets a key's hits from a value on the scale of OBJECT FREQ.
func (t *Tracker) SetFrequency(hash uint64, expires bool, frequency, nowMS int64) {
	t.setAccessRecord(hash, expires, t.nextStamp(nowMS), counterOf(hitsAt(frequency)))
}

func (t *Tracker) setAccessRecord(hash uint64, expires bool, stamp, counter uint64) {
	tab, by := t.table.Load(), t.ranking()
	r := newRecord(t.stateOf(expires), stamp, counter, by.period)
	if slot, _ := tab.find(hash); slot != nil {
		tab.set(slot, r)
	} else {
		tab.insert(hash, r, by, true)
	}
}
