// Package rowcache is the store's sharded, write-through cache of rows. It holds the values of hot rows, and for many
// more rows only the metadata that an overwrite needs.
package rowcache

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/internal/arena"
)

// Cache keeps in memory what commands ask most often about rows: the values of hot key rows and of hot
// members of spread collections, and of many more what an overwrite must know of the row that it replaces
// (Meta), so that a SET, an HSET or a DEL seldom reads. Neither costs the garbage collector anything: slots hold
// no pointers, and values lie in slabs that are reused. A value of a few bytes, such as a counter or a score, lies
// in the slot.
//
// An entry is always true. Who reads a row and then keeps it here holds the row's stripe, or is refused
// because the shard has seen a write meanwhile; every applied row passes through update.
//
// A row is known by 96 bits of hash, 64 of them under a key that is random in each process, so that nobody
// can make two rows meet.
type Cache struct {
	seed   maphash.Seed
	shift  uint
	shards []shard
}

const (
	shardsMax       = 128 // at most
	slotBytes       = 32
	InlineBytes     = 8 // bytes of a value that fit into its slot
	initialGroups   = 4 // of a shard at first
	doorkeeperSlots = 4096
	WriteThroughMax = 1 << 10 // a longer value is kept when it is read: a few large ones that are written would push out thousands
)

// What is known of a slot's row.
const (
	rowUsed       = 1 << iota // asked for since the hand last came by
	rowHot                    // its value was
	rowNew                    // has got its slot since the hand last came by
	rowExists                 // the row is there
	rowAbsent                 // it isn't
	rowNeedsValue             // known only as long as the value is (WholeKeyRow)
	rowInline                 // its value is in the slot
)

// Meta is what is kept of a row without its value.
type Meta struct {
	Exists   bool
	Bytes    int64 // that a key row counts for; of a member, its value's
	ExpireMS int64 // Unix milliseconds; 0: never
	NextMS   int64 // when the next field of a hash runs out, whose value is known, then; 0: never. A fifth word would cost every read
}

// slot is what is known of one row; the zero value is free.
type slot struct {
	seeded uint64
	word   [InlineBytes]byte // the value (rowInline), else when the row expires
	hash   uint32
	record uint32 // where the value's record is, 0: nowhere
	bytes  uint32
	flags  uint16
	small  uint16 // bytes of word that are the value
}

func (e *slot) meta() Meta {
	m := Meta{Exists: e.flags&rowExists != 0, Bytes: int64(e.bytes)}
	if e.flags&rowInline == 0 {
		m.ExpireMS = int64(binary.LittleEndian.Uint64(e.word[:]))
	}
	return m
}

// fits says whether a row's value goes into its slot.
func (m Meta) fits(value []byte) bool { return len(value) <= InlineBytes && m.ExpireMS == 0 }

// ID is a row's name in the cache.
type ID struct {
	seeded uint64
	Hash   uint64 // the xxhash of its key, of which slots keep the lower half
}

// shard has slots, and the slabs of their values.
type shard struct {
	mu            sync.Mutex
	seq           uint64 // writes seen
	limit         uint64 // of groups, unless they have taken room from values (resize.go)
	tradableSlabs int    // slabs whose room doubles them once more; 0: too few would be left
	missBalance   int    // recent misses for want of a slot, less those for want of a value
	// growsAt is the load, in 1,024ths, at which the slots double. It differs from shard to shard: they fill evenly, and if all doubled within a few runs, the
	// clients of these runs would wait for all of the new memory.
	growsAt    uint64
	used       uint64                    // slots in use
	table      *slotTable                // nil before the first lock
	published  atomic.Pointer[slotTable] // table, for those who only need addresses and take no lock
	doorkeeper []uint32                  // fingerprints of rows that were lately refused
	slabs      slabs

	hits, misses uint64 // of get
}

// New makes a cache with so many bytes for values and for slots. The slots' tags take from the values'.
func New(values, slots int) *Cache {
	n, shift := 1, uint(64)
	for n < shardsMax && values/(2*n) >= 4*slabBytes {
		n, shift = 2*n, shift-1
	}
	c := &Cache{seed: maphash.MakeSeed(), shift: shift, shards: make([]shard, n)}
	for i := range c.shards {
		s := &c.shards[i]
		s.limit, s.growsAt = 1, uint64(320+256*i/n)
		for s.limit*2*ways*slotBytes <= uint64(slots/n) {
			s.limit *= 2
		}
		s.slabs.limit = max((values-slots/slotBytes*tagBytes)/n/slabBytes, 2)
		if trade := (slotsBytes(s.limit) + slabBytes - 1) / slabBytes; s.slabs.limit-trade >= max(trade, 2) {
			s.tradableSlabs = trade
		}
	}
	return c
}

// ID returns the name of a row. hash is the xxhash of its key.
func (c *Cache) ID(hash uint64, key []byte) ID {
	return ID{seeded: maphash.Bytes(c.seed, key), Hash: hash}
}

func (c *Cache) shard(n ID) *shard { return &c.shards[n.seeded>>c.shift] }

// lock returns the shard that a row is in, locked.
func (c *Cache) lock(n ID) *shard {
	s := c.shard(n)
	s.mu.Lock()
	if s.table == nil {
		s.table, s.doorkeeper = newSlotTable(min(initialGroups, s.limit)), make([]uint32, doorkeeperSlots)
		s.published.Store(s.table)
	}
	return s
}

// claim returns the row's slot: its own, a free one, or that of a row that nobody asked for lately.
func (s *shard) claim(n ID) *slot {
	if e := s.table.find(n); e != nil {
		return e
	}
	s.grow()
	e, free := s.table.take(n)
	if free {
		s.used++
	}
	return e
}

// free takes a slot away from its row.
func (s *shard) free(e *slot) {
	s.table.free(e)
	s.used--
}

// Meta returns what is known of a row, if that is enough for an overwrite.
func (c *Cache) Meta(n ID) (Meta, bool) {
	s := c.lock(n)
	defer s.mu.Unlock()
	e := s.table.find(n)
	if e == nil || e.flags&rowNeedsValue != 0 {
		return Meta{}, false
	}
	e.flags |= rowUsed
	return e.meta(), true
}

// Result is the answer to a read. If it isn't known, seen is what keep wants to know later.
type Result struct {
	Value  []byte
	Exists bool
	Hit    bool
	Seq    uint64
}

// Get copies a row's value into the arena of into.
func (c *Cache) Get(n ID, key []byte, into *arena.Arena) Result {
	s := c.lock(n)
	defer s.mu.Unlock()
	e := s.table.find(n)
	switch {
	case e == nil:
	case e.flags&rowAbsent != 0:
		e.flags |= rowUsed
		s.hits++
		return Result{Hit: true}
	case e.flags&rowInline != 0:
		e.flags |= rowUsed
		s.hits++
		return Result{Value: into.Copy(e.word[:e.small]), Exists: true, Hit: true}
	case e.record != 0:
		if k, v := s.slabs.read(e.record); bytes.Equal(k, key) {
			e.flags |= rowUsed | rowHot
			s.hits++
			return Result{Value: into.Copy(v), Exists: true, Hit: true}
		}
	}
	s.misses++
	return Result{Seq: s.seq}
}

// Kind is what the cache must know of a row.
type Kind uint8

const (
	KeyRow      Kind = iota
	WholeKeyRow      // a key row that an overwrite must know whole: of a spread collection, or of a hash with fields that run out
	MemberRow
	ElementRow // a member that pushes out no other row when it is written; to keep, a page
	PieceRow   // a piece of a long string, which comes in only when it is read: one value has thousands
)

// Read is a row that was read after a get that didn't know it.
type Read struct {
	Value    []byte
	Meta     Meta
	Kind     Kind
	ForWrite bool // by a run that writes: what it read it is about to replace
	MetaOnly bool // the run would have done without the value
	Seq      uint64
}

// Fill offers what was read. While there is room it takes every value; then it takes one at its second miss
// within a while.
func (c *Cache) Fill(n ID, key []byte, f Read) {
	s := c.lock(n)
	defer s.mu.Unlock()
	if f.Meta.Exists && f.Kind != ElementRow && len(f.Value) < recordMax { // pages miss mostly because of writes, and long values never fit
		s.countMiss(f.MetaOnly && f.Kind != WholeKeyRow || f.Meta.fits(f.Value))
	}
	if s.seq != f.Seq {
		return
	}
	admitted := f.Meta.Exists && (f.Meta.fits(f.Value) || !s.slabs.full() || s.admit(n))
	if !admitted && (!f.ForWrite || (f.Kind == WholeKeyRow && f.Meta.Exists)) {
		return
	}
	e := s.claim(n)
	e.set(f.Meta, f.Kind)
	e.flags |= rowUsed
	if admitted {
		s.store(e, key, f.Value, f.Meta)
	}
}

// set takes what is known of a row without its value. A record that its slot has is stored over, or is its value still.
func (e *slot) set(m Meta, k Kind) {
	e.flags &= rowUsed | rowNew | rowHot
	switch {
	case !m.Exists:
		e.flags |= rowAbsent
		e.record = 0
	case k == WholeKeyRow:
		e.flags |= rowExists | rowNeedsValue
	default:
		e.flags |= rowExists
	}
	e.bytes = uint32(m.Bytes)
	binary.LittleEndian.PutUint64(e.word[:], uint64(m.ExpireMS))
}

// hasRoom reports whether a new row would take the place of no other, as a rule.
func (s *shard) hasRoom() bool { return !s.slabs.full() && s.used < s.limit*ways/2 }

// admit says whether a row may push another out.
func (s *shard) admit(n ID) bool {
	seen := s.doorkeeperSlot(n)
	if *seen == n.fingerprint() {
		return true
	}
	*seen = n.fingerprint()
	return false
}

func (s *shard) doorkeeperSlot(n ID) *uint32 {
	return &s.doorkeeper[n.seeded/shardsMax%doorkeeperSlots]
}

// fingerprint is a row's fingerprint at the door; it is never 0.
func (n ID) fingerprint() uint32 { return uint32(n.Hash) | 1 }

// MissedBefore reports whether a row that a get didn't know was asked for a while ago too.
func (c *Cache) MissedBefore(n ID) bool {
	s := c.lock(n)
	defer s.mu.Unlock()
	return s.admit(n)
}

// Update takes a row that was applied, in whatever state the cache knew it. It says whether the row was known to
// be there before. That a row is gone is kept of key rows; of others, only if they were known.
func (c *Cache) Update(n ID, key, value []byte, m Meta, k Kind) (was bool) {
	s := c.lock(n)
	defer s.mu.Unlock()
	s.seq++
	if unwanted := !m.Exists && k >= MemberRow || k == ElementRow && !s.hasRoom() || k == PieceRow; unwanted && s.table.find(n) == nil {
		return false
	}
	e := s.claim(n)
	was = e.flags&rowExists != 0
	e.set(m, k)
	switch {
	case !m.Exists:
	case len(value) > WriteThroughMax && e.record == 0:
		s.dropValue(e)
	case k >= MemberRow && e.record == 0 && !m.fits(value) && s.slabs.full(): // it comes in when it is read, from the write buffer as a rule
		s.dropValue(e)
	default:
		s.store(e, key, value, m)
	}
	return was
}

// Drop forgets a row that was applied, and that it was missed.
func (c *Cache) Drop(n ID) {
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
func (s *shard) store(e *slot, key, value []byte, m Meta) {
	if m.fits(value) {
		e.record, e.small = 0, uint16(copy(e.word[:], value))
		e.flags |= rowInline
		return
	}
	if e.record == 0 || !s.slabs.overwrite(e.record, key, value) {
		e.record = 0 // before others move
		e.record = s.slabs.append(e.seeded, key, value, s)
	}
	if e.record == 0 {
		s.dropValue(e)
	}
}

// dropValue leaves of a slot what is true without the value.
func (s *shard) dropValue(e *slot) {
	e.record = 0
	e.flags &^= rowHot
	if e.flags&rowNeedsValue != 0 {
		s.free(e)
	}
}

// prefetchSlot asks the processor for the slot that turn will look for.
func (s *shard) prefetchSlot(b uint64) { s.table.prefetch(b) }

// relocate says where a record goes whose slab is about to be written anew: to its new place, if it was read since
// the last time and there is room, or away.
func (s *shard) relocate(b uint64, from, to uint32) bool {
	e := s.table.ownerOf(b, from)
	if e == nil { // overwritten elsewhere
		return false
	}
	if to == 0 || e.flags&rowHot == 0 {
		s.dropValue(e)
		return false
	}
	e.record = to
	e.flags &^= rowHot
	return true
}

// Stats returns the hits and misses of Get so far, and the memory of slots and slabs in bytes.
func (c *Cache) Stats() (hits, misses uint64, size int64) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		hits, misses = hits+s.hits, misses+s.misses
		size += int64(len(s.slabs.slabs)) * slabBytes
		if s.table != nil {
			size += int64(slotsBytes(s.table.groups()))
		}
		s.mu.Unlock()
	}
	return hits, misses, size
}
