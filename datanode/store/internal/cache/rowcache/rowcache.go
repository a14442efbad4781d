// Package rowcache is the store's sharded, write-through cache of rows. It holds the values of hot rows, and for many
// more rows only the metadata that an overwrite needs.
package rowcache

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
)

// Cache holds the values of hot key rows and hot collection members. For many more rows it holds only the metadata
// (Meta) that an overwrite needs, so that SET, HSET and DEL seldom have to read.
//
// Each cached row has a fixed-size slot. A value of a few bytes, such as a counter or a score, is stored in the slot,
// and a longer value in a record in a reusable slab. Neither contains pointers, so the garbage collector doesn't scan
// them.
//
// The cache is never stale. Every applied row passes through Update, and Fill discards the result of a read if the
// shard has seen a write since the miss. The exception is the rows of store.Tx.GetConstantSubRow, which bypass Update: they
// are never overwritten, and no caller asks for one after its deletion.
//
// A row is identified by 96 bits of hash. 64 of them use a random seed in each process, so a client can't construct a
// collision.
type Cache struct {
	seed   maphash.Seed
	shift  uint
	shards []shard
	spare  spareMemory
}

const (
	shardsMax          = 128
	slotBytes          = 32
	InlineBytes        = 8 // The length of the longest value that is stored in the slot itself.
	initialGroups      = 2 // The number of slot groups that a shard starts with.
	doorkeeperSlots    = 4096
	shardsPerSpareSlab = 32 // Prefault has a slab ready for this many shards, and one more.
	// WriteThroughMax is the length of the longest value that a write adds to the cache. Longer values are added only
	// by reads, because a few large writes would evict thousands of rows.
	WriteThroughMax = 1 << 10
)

// The flags of a slot. Eviction uses the CLOCK (second chance) algorithm within each group of slots.
const (
	rowUsed       = 1 << iota // The row was read since eviction last cleared the flags of its group.
	rowHot                    // The value was read since its slab was last compacted.
	rowNew                    // The row got its slot since eviction last cleared the flags of its group.
	rowExists                 // The row is known to exist.
	rowAbsent                 // The row is known not to exist.
	rowNeedsValue             // The metadata is useless without the value, so evicting the value frees the slot.
	rowInline                 // The value is stored in the slot.
	rowIndexed                // An index follows the value in its record, which is then never overwritten (indexed.go).
)

// Meta is the metadata of a row: what an overwrite or a deletion needs to update the counters and the expiry index.
type Meta struct {
	Exists   bool
	Bytes    int64 // For a key's main row, the size of the key and its whole value. For a member, the length of its value.
	ExpireMS int64 // When the key expires, in Unix milliseconds, or 0 for never.
	// NextMS is when the next field of a hash expires, in Unix milliseconds, or 0 for never. Slots don't store it,
	// because such a hash is cached with its value. Don't add a fifth word to Meta: it would slow down every read.
	NextMS int64
}

// slot is the cache entry of one row. The zero value is a free slot.
type slot struct {
	seeded uint64
	word   [InlineBytes]byte // The value if rowInline is set, and otherwise Meta.ExpireMS.
	hash   uint32
	record uint32 // The address of the value's record in the slabs, or 0 if there is none.
	bytes  uint32
	flags  uint16
	// small is the length of the inline value with rowInline, and that of the index with rowIndexed. Otherwise it counts the
	// reads of the record, up to readsBeforeIndex.
	small uint16
}

// id returns the ID of the slot's row, with only the bits that the table uses.
func (e *slot) id() ID { return ID{e.seeded, uint64(e.hash)} }

func (e *slot) meta() Meta {
	m := Meta{Exists: e.flags&rowExists != 0, Bytes: int64(e.bytes)}
	if e.flags&rowInline == 0 {
		m.ExpireMS = int64(binary.LittleEndian.Uint64(e.word[:]))
	}
	return m
}

// fitsInline reports whether a value can be stored in the slot itself. An inline value and an expiry time share the same
// bytes, so the row must not expire.
func (m Meta) fitsInline(value []byte) bool { return len(value) <= InlineBytes && m.ExpireMS == 0 }

// ID identifies a row in the cache by two hashes of its key.
type ID struct {
	seeded uint64
	Hash   uint64 // The xxhash of the row's key. A slot stores its lower 32 bits.
}

// shard is an independently locked part of the cache, with its own slot table and slabs.
type shard struct {
	mu    sync.Mutex
	seq   uint64 // The number of writes so far. Fill uses it to detect a concurrent write.
	limit uint64 // The most slot groups, unless the table takes memory from the slabs (see resize.go).
	// The number of slabs to give up for doubling the table beyond limit, or 0 if too few slabs would remain.
	tradableSlabs int
	missBalance   int // Recent misses that lacked a slot, minus those that lacked a value.
	// growsAt is the load factor, in 1,024ths, at which the slot table doubles. It differs between shards because they
	// fill at the same rate. If all of them doubled at once, a few commands would have to wait for all the allocations.
	growsAt      int
	growthQueued bool                      // The shard is in spare.growthQueue, or Prefault is doubling its table.
	used         uint64                    // The number of slots in use.
	table        *slotTable                // Allocated when the shard is first locked.
	published    atomic.Pointer[slotTable] // The same table, for prefetching without the lock.
	// Fingerprints of recently missed rows. A full cache admits a row only at its second miss.
	doorkeeper []uint32
	slabs      slabs
	spare      *spareMemory

	hits, misses uint64 // Counted by Get.
}

// New returns a cache. values is the memory for cached values, and slots is the memory for the hash table's slots, both
// in bytes. The hash table also needs a two-byte tag per slot, which is deducted from values.
func New(values, slots int) *Cache {
	n, shift := 1, uint(64)
	for n < shardsMax && values/(2*n) >= 4*slabBytes {
		n, shift = 2*n, shift-1
	}
	c := &Cache{seed: maphash.MakeSeed(), shift: shift, shards: make([]shard, n)}
	c.spare = spareMemory{slabs: make(chan *[slabBytes]byte, n/shardsPerSpareSlab), growthQueue: make(chan *shard, n)}
	for i := range c.shards {
		s := &c.shards[i]
		s.limit, s.growsAt, s.spare = 1, 320+256*i/n, &c.spare
		for s.limit*2*ways*slotBytes <= uint64(slots/n) {
			s.limit *= 2
		}
		s.slabs.limit = max((values-slots/slotBytes*tagBytes)/n/slabBytes, 2)
		s.slabs.slabs = make([]*[slabBytes]byte, s.slabs.limit)
		s.slabs.lent = make([]bool, s.slabs.limit)
		if trade := (slotsBytes(s.limit) + slabBytes - 1) / slabBytes; s.slabs.limit-trade >= max(trade, 2) {
			s.tradableSlabs = trade
		}
	}
	return c
}

// ID returns the ID of the row with the given key. hash must be the xxhash of key.
func (c *Cache) ID(hash uint64, key []byte) ID {
	return ID{seeded: maphash.Bytes(c.seed, key), Hash: hash}
}

// InGeneration returns the ID of the same row in another generation. A caller invalidates a set of rows at once by
// using a new generation for them: their entries of earlier generations can no longer be found.
func (n ID) InGeneration(generation uint64) ID {
	const odd = 0x9e3779b97f4a7c15 // An odd factor gives each generation its own offset.
	n.seeded += generation * odd
	return n
}

func (c *Cache) shard(n ID) *shard { return &c.shards[n.seeded>>c.shift] }

// lock locks and returns the shard of a row.
func (c *Cache) lock(n ID) *shard {
	s := c.shard(n)
	s.mu.Lock()
	if s.table == nil {
		s.table, s.doorkeeper = newSlotTable(min(initialGroups, s.limit), nil), make([]uint32, doorkeeperSlots)
		s.published.Store(s.table)
	}
	return s
}

// findOrAssignSlot returns the row's slot. If the row has none, findOrAssignSlot takes a free slot or evicts a row that wasn't used recently.
func (s *shard) findOrAssignSlot(n ID) *slot {
	if e := s.table.find(n); e != nil {
		return e
	}
	s.grow()
	e, free := s.table.assignSlot(n)
	if free {
		s.used++
	}
	return e
}

// free evicts the row in a slot.
func (s *shard) free(e *slot) {
	s.table.free(e)
	s.used--
}

// Meta returns a row's cached metadata. It returns false if the row isn't cached, or if overwriting the row requires
// its value (the kind WholeKeyRow).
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

// Result is the result of Get. After a miss, the caller passes Seq to Fill in Read.Seq.
type Result struct {
	Value  []byte
	Exists bool
	Hit    bool
	// Lent means that Value points into the cache, and must not be modified. Its spare capacity holds its index.
	Lent bool
	// WantsIndex means that the value has no index, and is read often enough for one to pay.
	WantsIndex bool
	Seq        uint64
}

// Get looks up a row, and on a hit copies its value into the arena. A hit may also say that the row doesn't exist.
func (c *Cache) Get(n ID, key []byte, into *arena.Arena) Result {
	return c.GetOrBorrow(n, key, into, false)
}

// GetOrBorrow is like Get. If borrow is set, it returns a value that has an index without copying it.
func (c *Cache) GetOrBorrow(n ID, key []byte, into *arena.Arena, borrow bool) Result {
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
			if borrow && e.flags&rowIndexed != 0 {
				return Result{Value: s.slabs.lend(e.record, int(e.small)), Exists: true, Hit: true, Lent: true}
			}
			return Result{Value: into.Copy(v), Exists: true, Hit: true, WantsIndex: e.countRead()}
		}
	}
	s.misses++
	return Result{Seq: s.seq}
}

// Kind is the kind of a row. It selects the caching policy.
type Kind uint8

const (
	KeyRow Kind = iota
	// WholeKeyRow is the main row of a Redis key that can't be overwritten without reading it. The key holds either a
	// value that is stored in several rows, or a hash with expiring fields.
	WholeKeyRow
	MemberRow
	// ElementRow is a list element. A write adds it to the cache only if no other row must be evicted. Fill uses this
	// kind for several consecutive elements that are packed into one value.
	ElementRow
	PieceRow // PieceRow is a piece of a long string. Only reads add it, because one write can have thousands of pieces.
)

// Read describes a row that the caller has read from storage after a miss in Get.
type Read struct {
	Value    []byte
	Meta     Meta
	Kind     Kind
	ForWrite bool // The reader is a write transaction, which is likely to replace the row.
	MetaOnly bool // The reader needed only the metadata, not the value.
	Seq      uint64
}

// Fill offers the cache a row that was read after a miss. While the cache has room, it accepts every value. Once it is
// full, it accepts a value only at its second recent miss. Fill stores nothing if the shard has seen a write since the
// miss.
func (c *Cache) Fill(n ID, key []byte, f Read) {
	s := c.lock(n)
	defer s.mu.Unlock()
	// More memory wouldn't avoid the other misses: list elements are mostly read once, and long values never fit.
	if f.Meta.Exists && f.Kind != ElementRow && len(f.Value) < recordMax {
		s.rebalanceOnMiss(f.MetaOnly && f.Kind != WholeKeyRow || f.Meta.fitsInline(f.Value))
	}
	if s.seq != f.Seq {
		return
	}
	admitted := f.Meta.Exists && (f.Meta.fitsInline(f.Value) || !s.slabs.full() || s.admit(n))
	if !admitted && (!f.ForWrite || (f.Kind == WholeKeyRow && f.Meta.Exists)) {
		return
	}
	e := s.findOrAssignSlot(n)
	e.set(f.Meta, f.Kind)
	e.flags |= rowUsed
	if admitted {
		s.store(e, key, f.Value, f.Meta)
	}
}

// set stores a row's metadata in its slot. It leaves the record of an existing row in place, so the caller must
// overwrite or drop the record if the value has changed. A record with an index is always dropped.
func (e *slot) set(m Meta, k Kind) {
	if e.flags&rowIndexed != 0 {
		e.record = 0
	}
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

// hasRoom reports whether a new row can probably be added without evicting another.
func (s *shard) hasRoom() bool { return !s.slabs.full() && s.used < s.limit*ways/2 }

// admit reports whether a missed row may evict another, which it may at its second recent miss. At a first miss, admit
// records the row's fingerprint in the doorkeeper table.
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

// fingerprint returns the hash under which a shard remembers a recent miss of the row. It is never 0.
func (n ID) fingerprint() uint32 { return uint32(n.Hash) | 1 }

// Update writes a changed row through to the cache, and reports whether the cache knew that the row existed before. The
// deletion of a Redis key's main row is always cached. The deletion of any other row is cached only if the row is
// already in the cache.
func (c *Cache) Update(n ID, key, value []byte, m Meta, k Kind) (was bool) {
	s := c.lock(n)
	defer s.mu.Unlock()
	s.seq++
	if unwanted := !m.Exists && k >= MemberRow || k == ElementRow && !s.hasRoom() || k == PieceRow; unwanted && s.table.find(n) == nil {
		return false
	}
	e := s.findOrAssignSlot(n)
	was = e.flags&rowExists != 0
	e.set(m, k)
	switch {
	case !m.Exists:
	case len(value) > WriteThroughMax && e.record == 0:
		s.dropValue(e)
	// The memory for values is full, so leave the member's value out until it is read. That first read is cheap,
	// because the store's write buffer usually still has the row.
	case k >= MemberRow && e.record == 0 && !m.fitsInline(value) && s.slabs.full():
		s.dropValue(e)
	default:
		s.store(e, key, value, m)
	}
	return was
}

// Drop removes a row from the cache after a write. It also forgets any recent miss of the row, so a full cache admits
// the row again only after two more misses.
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

// store caches a row's value. A short value goes into the slot e itself. A longer value overwrites the row's old record
// in the slabs if it fits there, and otherwise gets a new record.
func (s *shard) store(e *slot, key, value []byte, m Meta) {
	if m.fitsInline(value) {
		e.record, e.small = 0, uint16(copy(e.word[:], value))
		e.flags |= rowInline
		return
	}
	e.small = 0
	if e.record == 0 || !s.slabs.overwrite(e.record, key, value) {
		e.record = 0 // Clear the address first, because append may compact a slab and move other records there.
		e.record = s.slabs.append(e, key, value, nil, s)
	}
	if e.record == 0 {
		s.dropValue(e)
	}
}

// dropValue evicts a slot's value and keeps its metadata. If the metadata is useless without the value, it frees the
// whole slot.
func (s *shard) dropValue(e *slot) {
	e.record = 0
	e.flags &^= rowHot | rowIndexed
	if e.flags&rowNeedsValue != 0 {
		s.free(e)
	}
}

// relocateOrEvict is called for the slot of each record in a slab that is being compacted, and reports whether to keep the
// record. The parameter to is the record's new address, or 0 if there is no room. Only a record that was read since the last
// compaction is kept, and its slot then gets the new address.
func (s *shard) relocateOrEvict(e *slot, to uint32) bool {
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
		size += int64(len(s.slabs.ends)) * slabBytes
		if s.table != nil {
			size += int64(slotsBytes(s.table.groupCount()))
		}
		s.mu.Unlock()
	}
	return hits, misses, size
}
