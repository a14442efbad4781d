package store

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"sync"
	"sync/atomic"
)

// rowCache keeps in memory what commands ask most often about rows: the values of hot key rows and of hot
// members of spread collections, and of many more what an overwrite must know of the row that it replaces
// (rowMeta), so that a SET, an HSET or a DEL seldom reads. Neither costs the garbage collector anything: slots hold
// no pointers, and values lie in slabs that are reused. A value of a few bytes, such as a counter or a score, lies
// in the slot.
//
// An entry is always true. Who reads a row and then keeps it here holds the row's stripe, or is refused
// because the shard has seen a write meanwhile; every applied row passes through update.
//
// A row is known by 96 bits of hash, 64 of them under a key that is random in each process, so that nobody
// can make two rows meet.
type rowCache struct {
	seed   maphash.Seed
	shift  uint
	shards []rowShard
}

const (
	rowShards       = 128 // at most
	rowSlotBytes    = 32
	rowInline       = 8 // bytes of a value that fit into its slot
	rowGroups       = 4 // of a shard at first
	doorkeeperSlots = 4096
	writtenMax      = 1 << 10 // a longer value is kept when it is read: a few large ones that are written would push out thousands
)

// What is known of a slot's row.
const (
	rowUsed   = 1 << iota // asked for since the hand last came by
	rowHot                // its value was
	rowNew                // has got its slot since the hand last came by
	rowExists             // the row is there
	rowAbsent             // it isn't
	rowValued             // known only as long as the value is (valuedRow)
	rowSmall              // its value is in the slot
)

// rowMeta is what is kept of a row without its value.
type rowMeta struct {
	exists bool
	bytes  int64 // that a key row counts for; of a member, its value's
	expire int64 // Unix milliseconds; 0: never
	next   int64 // when the next field of a hash runs out, whose value is known, then; 0: never. A fifth word would cost every read
}

// rowSlot is what is known of one row; the zero value is free.
type rowSlot struct {
	b     uint64
	word  [rowInline]byte // the value (rowSmall), else when the row expires
	a     uint32
	at    uint32 // where the value's record is, 0: nowhere
	bytes uint32
	flags uint16
	small uint16 // bytes of word that are the value
}

func (e *rowSlot) meta() rowMeta {
	m := rowMeta{exists: e.flags&rowExists != 0, bytes: int64(e.bytes)}
	if e.flags&rowSmall == 0 {
		m.expire = int64(binary.LittleEndian.Uint64(e.word[:]))
	}
	return m
}

// fits says whether a row's value goes into its slot.
func (m rowMeta) fits(value []byte) bool { return len(value) <= rowInline && m.expire == 0 }

// rowName is a row's name in the cache.
type rowName struct {
	b    uint64
	hash uint64 // the xxhash of its key, of which slots keep the lower half
}

// rowShard has slots, and the slabs of their values.
type rowShard struct {
	mu    sync.Mutex
	seq   uint64 // writes seen
	limit uint64 // of groups, unless they have taken room from values (rowroom.go)
	trade int    // slabs whose room doubles them once more; 0: too few would be left
	lean  int    // recent misses for want of a slot, less those for want of a value
	// growsAt is the load, in 1,024ths, at which the slots double. It differs from shard to shard: they fill evenly, and if all doubled within a few runs, the
	// clients of these runs would wait for all of the new memory.
	growsAt    uint64
	taken      uint64                    // slots in use
	table      *slotTable                // nil before the first lock
	shown      atomic.Pointer[slotTable] // table, for those who only need addresses and take no lock
	doorkeeper []uint32                  // fingerprints of rows that were lately refused
	slabs      slabs

	hits, misses uint64 // of get
}

// newRowCache makes a cache with so many bytes for values and for slots. The slots' tags take from the values'.
func newRowCache(values, slots int) *rowCache {
	n, shift := 1, uint(64)
	for n < rowShards && values/(2*n) >= 4*slabBytes {
		n, shift = 2*n, shift-1
	}
	c := &rowCache{seed: maphash.MakeSeed(), shift: shift, shards: make([]rowShard, n)}
	for i := range c.shards {
		s := &c.shards[i]
		s.limit, s.growsAt = 1, uint64(320+256*i/n)
		for s.limit*2*rowWays*rowSlotBytes <= uint64(slots/n) {
			s.limit *= 2
		}
		s.slabs.limit = max((values-slots/rowSlotBytes*rowTagBytes)/n/slabBytes, 2)
		if trade := (slotsBytes(s.limit) + slabBytes - 1) / slabBytes; s.slabs.limit-trade >= max(trade, 2) {
			s.trade = trade
		}
	}
	return c
}

// name returns the name of a row. hash is the xxhash of its key.
func (c *rowCache) name(hash uint64, key []byte) rowName {
	return rowName{b: maphash.Bytes(c.seed, key), hash: hash}
}

func (c *rowCache) shard(n rowName) *rowShard { return &c.shards[n.b>>c.shift] }

// lock returns the shard that a row is in, locked.
func (c *rowCache) lock(n rowName) *rowShard {
	s := c.shard(n)
	s.mu.Lock()
	if s.table == nil {
		s.table, s.doorkeeper = newSlotTable(min(rowGroups, s.limit)), make([]uint32, doorkeeperSlots)
		s.shown.Store(s.table)
	}
	return s
}

// claim returns the row's slot: its own, a free one, or that of a row that nobody asked for lately.
func (s *rowShard) claim(n rowName) *rowSlot {
	if e := s.table.find(n); e != nil {
		return e
	}
	s.grow()
	e, free := s.table.take(n)
	if free {
		s.taken++
	}
	return e
}

// free takes a slot away from its row.
func (s *rowShard) free(e *rowSlot) {
	s.table.free(e)
	s.taken--
}

// meta returns what is known of a row, if that is enough for an overwrite.
func (c *rowCache) meta(n rowName) (rowMeta, bool) {
	s := c.lock(n)
	defer s.mu.Unlock()
	e := s.table.find(n)
	if e == nil || e.flags&rowValued != 0 {
		return rowMeta{}, false
	}
	e.flags |= rowUsed
	return e.meta(), true
}

// rowFound is the answer to a read. If it isn't known, seen is what keep wants to know later.
type rowFound struct {
	value  []byte
	exists bool
	known  bool
	seen   uint64
}

// get copies a row's value into the arena of into.
func (c *rowCache) get(n rowName, key []byte, into *rowSet) rowFound {
	s := c.lock(n)
	defer s.mu.Unlock()
	e := s.table.find(n)
	switch {
	case e == nil:
	case e.flags&rowAbsent != 0:
		e.flags |= rowUsed
		s.hits++
		return rowFound{known: true}
	case e.flags&rowSmall != 0:
		e.flags |= rowUsed
		s.hits++
		return rowFound{value: into.keep(e.word[:e.small]), exists: true, known: true}
	case e.at != 0:
		if k, v := s.slabs.read(e.at); bytes.Equal(k, key) {
			e.flags |= rowUsed | rowHot
			s.hits++
			return rowFound{value: into.keep(v), exists: true, known: true}
		}
	}
	s.misses++
	return rowFound{seen: s.seq}
}

// rowKind is what the cache must know of a row.
type rowKind uint8

const (
	keyRow    rowKind = iota
	valuedRow         // a key row that an overwrite must know whole: of a spread collection, or of a hash with fields that run out
	memberRow
	elementRow // a member that pushes out no other row when it is written; to keep, a page
	pieceRow   // a piece of a long string, which comes in only when it is read: one value has thousands
)

// rowFill is a row that was read after a get that didn't know it.
type rowFill struct {
	value []byte
	meta  rowMeta
	kind  rowKind
	write bool // by a run that writes: what it read it is about to replace
	blind bool // the run would have done without the value
	seen  uint64
}

// keep offers what was read. While there is room it takes every value; then it takes one at its second miss
// within a while.
func (c *rowCache) keep(n rowName, key []byte, f rowFill) {
	s := c.lock(n)
	defer s.mu.Unlock()
	if f.meta.exists && f.kind != elementRow && len(f.value) < recordMax { // pages miss mostly because of writes, and long values never fit
		s.missed(f.blind && f.kind != valuedRow || f.meta.fits(f.value))
	}
	if s.seq != f.seen {
		return
	}
	admitted := f.meta.exists && (f.meta.fits(f.value) || !s.slabs.full() || s.admit(n))
	if !admitted && (!f.write || (f.kind == valuedRow && f.meta.exists)) {
		return
	}
	e := s.claim(n)
	e.set(f.meta, f.kind)
	e.flags |= rowUsed
	if admitted {
		s.store(e, key, f.value, f.meta)
	}
}

// set takes what is known of a row without its value. A record that its slot has is stored over, or is its value still.
func (e *rowSlot) set(m rowMeta, k rowKind) {
	e.flags &= rowUsed | rowNew | rowHot
	switch {
	case !m.exists:
		e.flags |= rowAbsent
		e.at = 0
	case k == valuedRow:
		e.flags |= rowExists | rowValued
	default:
		e.flags |= rowExists
	}
	e.bytes = uint32(m.bytes)
	binary.LittleEndian.PutUint64(e.word[:], uint64(m.expire))
}

// roomy reports whether a new row would take the place of no other, as a rule.
func (s *rowShard) roomy() bool { return !s.slabs.full() && s.taken < s.limit*rowWays/2 }

// admit says whether a row may push another out.
func (s *rowShard) admit(n rowName) bool {
	seen := s.doorkeeperSlot(n)
	if *seen == n.fingerprint() {
		return true
	}
	*seen = n.fingerprint()
	return false
}

func (s *rowShard) doorkeeperSlot(n rowName) *uint32 {
	return &s.doorkeeper[n.b/rowShards%doorkeeperSlots]
}

// fingerprint is a row's fingerprint at the door; it is never 0.
func (n rowName) fingerprint() uint32 { return uint32(n.hash) | 1 }

// missedBefore reports whether a row that a get didn't know was asked for a while ago too.
func (c *rowCache) missedBefore(n rowName) bool {
	s := c.lock(n)
	defer s.mu.Unlock()
	return s.admit(n)
}

// update takes a row that was applied, in whatever state the cache knew it. It says whether the row was known to
// be there before. That a row is gone is kept of key rows; of others, only if they were known.
func (c *rowCache) update(n rowName, key, value []byte, m rowMeta, k rowKind) (was bool) {
	s := c.lock(n)
	defer s.mu.Unlock()
	s.seq++
	if unwanted := !m.exists && k >= memberRow || k == elementRow && !s.roomy() || k == pieceRow; unwanted && s.table.find(n) == nil {
		return false
	}
	e := s.claim(n)
	was = e.flags&rowExists != 0
	e.set(m, k)
	switch {
	case !m.exists:
	case len(value) > writtenMax && e.at == 0:
		s.forget(e)
	case k >= memberRow && e.at == 0 && !m.fits(value) && s.slabs.full(): // it comes in when it is read, from the write buffer as a rule
		s.forget(e)
	default:
		s.store(e, key, value, m)
	}
	return was
}

// drop forgets a row that was applied, and that it was missed.
func (c *rowCache) drop(n rowName) {
	s := c.lock(n)
	defer s.mu.Unlock()
	s.seq++
	if seen := s.doorkeeperSlot(n); *seen == n.fingerprint() {
		*seen = 0
	}
	if e := s.table.find(n); e != nil {
		s.free(e)
	}
}

// store writes the value of a slot, over the old one if it fits there.
func (s *rowShard) store(e *rowSlot, key, value []byte, m rowMeta) {
	if m.fits(value) {
		e.at, e.small = 0, uint16(copy(e.word[:], value))
		e.flags |= rowSmall
		return
	}
	if e.at == 0 || !s.slabs.overwrite(e.at, key, value) {
		e.at = 0 // before others move
		e.at = s.slabs.append(e.b, key, value, s)
	}
	if e.at == 0 {
		s.forget(e)
	}
}

// forget leaves of a slot what is true without the value.
func (s *rowShard) forget(e *rowSlot) {
	e.at = 0
	e.flags &^= rowHot
	if e.flags&rowValued != 0 {
		s.free(e)
	}
}

// prefetchSlot asks the processor for the slot that turn will look for.
func (s *rowShard) prefetchSlot(b uint64) { s.table.prefetch(b) }

// turn says where a record goes whose slab is about to be written anew: to its new place, if it was read since
// the last time and there is room, or away.
func (s *rowShard) turn(b uint64, from, to uint32) bool {
	e := s.table.holder(b, from)
	if e == nil { // overwritten elsewhere
		return false
	}
	if to == 0 || e.flags&rowHot == 0 {
		s.forget(e)
		return false
	}
	e.at = to
	e.flags &^= rowHot
	return true
}
