package evict

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
)

const (
	// Victims come from the coldest 1/coldShare of the keys, so each victim costs about coldShare candidates. Under LFU,
	// that share fills with keys that were used once, so it must be smaller.
	coldShare, coldShareLFU = 4, 8
	// The most recently used 1/newShare of the keys are no victims. Under LFU, a new key can then collect hits. Under any
	// order, a key such as a lock isn't evicted right after it was written, only to gain spare room.
	newShare = 32
	// Counters are halved whenever the number of evictions reaches ageingTurns times the number of keys.
	ageingTurns = 4
	// ExactKeys is the number of keys up to which SelectVictims compares all of them, and returns exactly the coldest.
	ExactKeys = 256

	sampleSize     = 256
	namesRetainMax = 64 << 10 // The most bytes for names that Victims keeps for the next call of SelectVictims.
	// candidatesMax bounds the work of one call of SelectVictims.
	candidatesMax = 4096
	// rotateMax is how many candidates are examined while the queue is locked, which delays the writers of new keys.
	rotateMax = 64
	// patience is the number of candidates in a row without a victim after which any key will do. It bounds the time
	// that writers wait while the cursor crosses a long range of hot keys.
	patience = 256 << 10

	// unrecordedRanks is the range of the random ranks that keys without a record get. All stamps are above it.
	unrecordedRanks = 1 << 16
)

// Cursor goes through the keys that the policy may evict, in all databases.
type Cursor interface {
	// Next continues behind the last key that it has yielded, until yield returns false. At the end of the keys it
	// returns true, and the next call starts over. A key's name need only be valid during the call of yield.
	Next(yield func(Key) bool) (end bool)
	// Rewind makes the next call of Next start over.
	Rewind()
}

// Victim is a key that SelectVictims has chosen.
type Victim struct {
	Key
	// Evicted is set by the caller of SelectVictims if it has deleted the key.
	Evicted bool
	// Gone is set by the caller of SelectVictims if the key no longer exists, or may no longer be evicted.
	Gone bool

	seen record
	rank uint64
}

// Victims is the result of SelectVictims. It can be reused, which overwrites the names.
type Victims struct {
	List  []Victim
	names []byte
}

func (v *Victims) add(k Key, seen record, rank uint64) {
	from := len(v.names)
	v.names = append(v.names, k.Name...)
	k.Name = v.names[from:]
	v.List = append(v.List, Victim{Key: k, seen: seen, rank: rank})
}

// selection is the state that SelectVictims keeps between calls.
type selection struct {
	passKeys, passBytes int64 // The keys that the cursor has yielded in this pass, and the length of their names.
	fruitless           int64 // Candidates since the last victim.
	evictions           int64 // Evictions in this ageing period.
	// For the order TTL: SpareIfRecentlyUsed protects the keys with this stamp or a later one, up to sparesLeft times.
	newFrom    uint64
	sparesLeft int
}

// search is the state of one call of SelectVictims.
type search struct {
	ranking
	tab       *table
	out       *Victims
	want      int
	exact     bool // All keys are examined, and the coldest are chosen afterwards.
	ignore    bool // Records don't count: the order is Random or TTL.
	threshold uint64
	newFrom   uint64 // Keys with this stamp or a later one are protected.
	examined  int
}

// SelectVictims fills v with up to want victims. keys is the number of keys that the policy may evict. The work is bounded, so
// v may stay empty, and the next call then continues the search. EndSelection must follow.
func (t *Tracker) SelectVictims(v *Victims, c Cursor, want int, keys int64) {
	if v.List, v.names = v.List[:0], v.names[:0]; cap(v.names) > namesRetainMax {
		v.names = nil
	}
	s := search{ranking: t.ranking(), tab: t.table.Load(), out: v, want: want, newFrom: math.MaxUint64, threshold: math.MaxUint64}
	if t.policy.Order == TTL {
		t.selectByExpiry(&s, c, keys)
		return
	}
	s.exact, s.ignore = keys <= ExactKeys, t.policy.Order == Random
	if t.fruitless <= min(2*keys, patience) {
		s.estimateColdThreshold(keys)
	}
	// A race between two records can cost the queue a name. If many are missing, the cursor builds a new queue.
	if _, count, complete := t.names.status(); complete && int64(count) > keys-keys/4-1 {
		t.findVictimsInQueue(&s, count)
	} else {
		t.findVictimsInStore(&s, c, keys)
	}
	if t.fruitless += int64(s.examined); len(v.List) > 0 {
		t.fruitless = 0
	}
	if s.exact {
		slices.SortFunc(v.List, func(a, b Victim) int { return cmp.Compare(a.rank, b.rank) })
		n := min(want, len(v.List))
		for _, spared := range v.List[n:] {
			t.names.add(spared.Key)
		}
		v.List = v.List[:n]
	}
}

// selectByExpiry takes the first keys of the cursor. If the last call found no victim because all candidates were
// recently used, this call may take those too.
func (t *Tracker) selectByExpiry(s *search, c Cursor, keys int64) {
	if t.sparesLeft = 0; keys > ExactKeys && t.fruitless == 0 {
		s.protectNewest(keys)
		t.newFrom, t.sparesLeft = s.newFrom, candidatesMax
	}
	c.Rewind()
	c.Next(func(k Key) bool {
		_, r := s.tab.find(k.Hash)
		s.out.add(k, r, 0)
		return len(s.out.List) < s.want
	})
	if t.fruitless = 0; len(s.out.List) == 0 {
		t.fruitless = 1
	}
}

// SpareIfRecentlyUsed reports whether a key was used so recently that the cursor for the order TTL must leave it out. Only Cursor.Next
// may call it.
func (t *Tracker) SpareIfRecentlyUsed(hash uint64) bool {
	if _, r := t.table.Load().find(hash); t.sparesLeft == 0 || r.state() != candidate || r.stamp() < t.newFrom {
		return false
	}
	t.sparesLeft--
	return true
}

// protectNewest sets newFrom from a sample of the records.
func (s *search) protectNewest(keys int64) {
	var buf [sampleSize + ways]uint64
	stamps, recorded := s.tab.sample(buf[:0]), s.tab.candidates.Load()
	n := int64(len(stamps))
	if min(n, keys) < newShare || recorded <= 0 {
		return
	}
	for i, r := range stamps {
		stamps[i] = record(r).stamp()
	}
	slices.Sort(stamps)
	s.newFrom = stamps[n-max(1, n*min(keys, recorded)/recorded/newShare)]
}

// estimateColdThreshold estimates the rank up to which the coldest keys go. It counts from the hot end, because the table may
// also have records of keys that vanished without notice, for example by FLUSHDB. These records soon are the coldest.
func (s *search) estimateColdThreshold(keys int64) {
	cold, recorded := int64(s.want), s.tab.candidates.Load()
	switch {
	case s.exact:
	case s.byHits:
		cold = max(cold, keys/coldShareLFU)
	default:
		cold = max(cold, keys/coldShare)
	}
	if s.byHits || s.ignore && !s.exact {
		s.protectNewest(keys)
	}
	if s.ignore {
		recorded = 0
	}
	if unrecorded := keys - recorded; unrecorded >= cold {
		// Take only some of these keys, so that the victims are spread over the key space.
		if s.threshold = unrecordedRanks - 1; !s.exact {
			s.threshold = uint64(max(unrecordedRanks*cold/unrecorded, unrecordedRanks/4)) - 1
		}
		return
	}
	var buf [sampleSize + ways]uint64
	ranks := s.tab.sample(buf[:0])
	n := int64(len(ranks))
	if n == 0 || recorded <= 0 {
		return
	}
	for i, r := range ranks {
		ranks[i] = s.rankOf(record(r))
	}
	slices.Sort(ranks)
	s.threshold = ranks[min(((cold+recorded-keys)*n-1)/recorded, n-1)]
}

// sample appends about sampleSize random records of candidates, or all if there are fewer. Hashes are random, so
// consecutive buckets will do.
func (t *table) sample(records []uint64) []uint64 {
	from := rand.IntN(len(t.buckets))
	for i := 0; i < min(len(t.buckets), candidatesMax) && len(records) <= sampleSize; i++ {
		b := &t.buckets[(from+i)%len(t.buckets)]
		for k := range b.records {
			if r := b.records[k].Load(); record(r).state() == candidate {
				records = append(records, r)
			}
		}
	}
	return records
}

func (s *search) rankOf(r record) uint64 {
	switch {
	case r.state() == candidate && r.stamp() >= s.newFrom:
		return 1<<stateShift | r.stamp()
	case s.ignore || r.state() != candidate:
		return rand.Uint64N(unrecordedRanks)
	}
	return s.rank(r)
}

// addIfCold adds a candidate to the victims if it is cold enough, and reports whether it did.
func (s *search) addIfCold(k Key, r record) bool {
	rank := s.rankOf(r)
	if rank <= s.threshold {
		s.out.add(k, r, rank)
	}
	return rank <= s.threshold
}

func (s *search) hasEnough() bool {
	return !s.exact && len(s.out.List) >= s.want || s.examined >= candidatesMax
}

// findVictimsInQueue examines each of the queue's count keys at most once.
func (t *Tracker) findVictimsInQueue(s *search, count int) {
	keep := func(k Key) bool {
		s.examined++
		_, r := s.tab.find(k.Hash)
		return r.state() != gone && r.state() != exempt && !s.addIfCold(k, r)
	}
	for s.examined < count && !s.hasEnough() {
		if t.names.rotate(min(rotateMax, count-s.examined), s.tab, keep, s.hasEnough) == 0 {
			return
		}
	}
}

// findVictimsInStore examines the cursor's next keys. If the names fit into memory, a pass also fills the queue, which then
// replaces the cursor.
func (t *Tracker) findVictimsInStore(s *search, c Cursor, keys int64) {
	if s.exact {
		t.passKeys, t.passBytes = 0, 0
	}
	if t.passKeys == 0 {
		c.Rewind()
		t.startCandidateQueue(keys)
	}
	end := c.Next(func(k Key) bool {
		s.examined++
		t.passKeys, t.passBytes = t.passKeys+1, t.passBytes+int64(len(k.Name))
		if _, r := s.tab.find(k.Hash); !s.addIfCold(k, r) {
			t.names.add(k)
		}
		return !s.hasEnough()
	})
	if t.passKeys > 0 {
		t.nameBytes.Store(t.passBytes/t.passKeys + 1)
	}
	if end {
		t.passKeys, t.passBytes = 0, 0
		t.names.markComplete()
	}
}

// SelectsInMemory reports whether SelectVictims finds its candidates in memory, without the cursor.
func (t *Tracker) SelectsInMemory() bool {
	_, _, complete := t.names.status()
	return complete
}

// UnusedSinceSelect reports whether a victim has had no access since SelectVictims chose it.
func (t *Tracker) UnusedSinceSelect(v *Victim) bool {
	_, r := t.table.Load().find(v.Hash)
	return t.policy.Order == TTL || r == v.seen || r.state() <= gone
}

// EndSelection ends a selection. Victims that the caller has marked neither Evicted nor Gone become candidates again. keys is
// the number that was passed to SelectVictims. If committed is false, the deletions have failed.
func (t *Tracker) EndSelection(v *Victims, keys int64, committed bool) {
	for i := range v.List {
		switch k := &v.List[i]; {
		case k.Evicted && committed:
			t.evictions++
		case !k.Gone || !committed:
			t.names.add(k.Key)
		}
	}
	if t.evictions >= ageingTurns*max(keys, ExactKeys) {
		t.evictions = 0
		t.period.Add(1)
	}
}
