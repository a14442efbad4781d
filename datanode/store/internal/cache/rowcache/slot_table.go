package rowcache

import (
	"math/bits"

	"github.com/atolldb/atoll/datanode/store/prefetch"
)

// slotTable is the set-associative hash table of one shard. A row's hash selects a group of 32 slots, and a home slot
// within the group. The row is stored in its home slot, or in the nearest one after it that was available.
//
// Each slot has a two-byte tag, so a lookup reads one CPU cache line of tags and then only the matching slot. Searching
// the slots directly would require smaller groups, which overflow earlier: at five eighths of their capacity, groups of
// 16 lose one row in 200, and groups of 32 one in 2,000. A row without a slot costs a read from Pebble, which takes as
// long as ten commands.
type slotTable struct {
	groups []group // The length is a power of two.
}

// group holds the tags next to their slots, so that a lookup usually touches one page.
type group struct {
	tags  [ways / 4]uint64 // Four tags in each word, the first in the lowest bits. A tag of 0 marks a free slot.
	slots [ways]slot
}

const (
	ways     = 32
	tagBytes = 2
	tagOnes  = 0x0001_0001_0001_0001 // A word of four tags that are 1.
)

// newSlotTable returns a table whose pages are mapped. If yield isn't nil, it is called after each slab's worth of memory.
func newSlotTable(groups uint64, yield func()) *slotTable {
	const step = slabBytes / (ways * slotBytes)
	t := &slotTable{make([]group, groups)}
	for i := range t.groups {
		t.groups[i].tags[0] = 0 // A fresh page would take two page faults if it were read before it is written.
		if i%step == step-1 && yield != nil {
			yield()
		}
	}
	return t
}

func (n ID) tag() uint16 { return uint16(n.Hash) | 1 }

func (g *group) setTag(way int, tag uint16) {
	word, shift := &g.tags[way/4], way%4*16
	*word = *word&^(0xffff<<shift) | uint64(tag)<<shift
}

// waysWithTag returns a bit for each slot that has the given tag. BytesToPrefetch calls it without the lock.
//
//go:norace
func (g *group) waysWithTag(tag uint16) uint32 {
	t, all := &g.tags, uint64(tag)*tagOnes
	return zeroTags(t[0]^all) | zeroTags(t[1]^all)<<4 | zeroTags(t[2]^all)<<8 | zeroTags(t[3]^all)<<12 |
		zeroTags(t[4]^all)<<16 | zeroTags(t[5]^all)<<20 | zeroTags(t[6]^all)<<24 | zeroTags(t[7]^all)<<28
}

// zeroTags returns a bit for each of a word's four tags that is 0, without branches.
func zeroTags(word uint64) uint32 {
	const (
		low    = 0x7fff * tagOnes
		gather = 1<<45 | 1<<30 | 1<<15 | 1 // Moves the highest bit of each tag to bits 60 to 63.
	)
	return uint32(^(word&low + low | word | low) * gather >> 60)
}

// locate returns the group and the home slot of a row with hash b.
func (t *slotTable) locate(b uint64) (g *group, home int) {
	const homeShift = 40 // Use hash bits above those that select the group, and below those that select the shard.
	return &t.groups[b&uint64(len(t.groups)-1)], int(b >> homeShift % ways)
}

// prefetch prefetches the tags and the home slot of a row with hash b. Most lookups read nothing else.
func (t *slotTable) prefetch(b uint64) {
	g, home := t.locate(b)
	prefetch.Line(&g.tags)
	prefetch.Line(&g.slots[home])
}

// find returns a row's slot, or nil.
func (t *slotTable) find(n ID) *slot {
	g, _ := t.locate(n.seeded)
	for found := g.waysWithTag(n.tag()); found != 0; found &= found - 1 {
		if e := &g.slots[bits.TrailingZeros32(found)%ways]; e.seeded == n.seeded && e.hash == uint32(n.Hash) {
			return e
		}
	}
	return nil
}

// ownerOf returns the slot that refers to the record at the given address, or nil. b and tag are the row's hash and tag, as
// stored in the record's header.
func (t *slotTable) ownerOf(b uint64, tag uint16, record uint32) *slot {
	g, _ := t.locate(b)
	for found := g.waysWithTag(tag); found != 0; found &= found - 1 {
		if e := &g.slots[bits.TrailingZeros32(found)]; e.record == record {
			return e
		}
	}
	return nil
}

// assignSlot assigns a slot to a row that has none, and reports whether the slot was free. If it wasn't, another row is
// evicted. The new row is marked rowNew, which protects it from eviction like a recently used row. Otherwise the rows
// of a new workload would evict each other instead of those of the previous workload.
func (t *slotTable) assignSlot(n ID) (e *slot, free bool) {
	g, home := t.locate(n.seeded)
	var way int
	if empty := g.waysWithTag(0); empty != 0 {
		way, free = (home+bits.TrailingZeros32(bits.RotateLeft32(empty, -home)))%ways, true
	} else {
		way = g.victim(home)
	}
	g.setTag(way, n.tag())
	g.slots[way] = slot{seeded: n.seeded, hash: uint32(n.Hash), flags: rowNew}
	return &g.slots[way], free
}

// victim returns a slot of a full group that wasn't used recently. The search starts at the new row's home slot. If it
// always started at the same slot, new rows would keep evicting each other there, and old rows in the other slots would
// stay forever.
func (g *group) victim(home int) int {
	for i := range ways {
		if way := (home + i) % ways; g.slots[way].flags&(rowUsed|rowNew) == 0 {
			return way
		}
	}
	victim := home
	// All rows are new or recently read. Clear their flags, and evict the row nearest to home that was written but not
	// read.
	for i := ways - 1; i >= 0; i-- {
		way := (home + i) % ways
		if g.slots[way].flags&rowUsed == 0 {
			victim = way
		}
		g.slots[way].flags &^= rowUsed | rowNew
	}
	return victim
}

// free marks a slot as free.
func (t *slotTable) free(e *slot) {
	g, way := t.locate(e.seeded)
	for &g.slots[way] != e {
		way = (way + 1) % ways
	}
	g.setTag(way, 0)
	*e = slot{}
}

func (t *slotTable) groupCount() uint64 { return uint64(len(t.groups)) }

// copyTo copies the rows to an empty table of another size, and returns the number of slots in use there. Growing never
// evicts a row, because each new group receives rows from only one old group. With 128 MiB of slots in the whole cache,
// copying one shard takes less than a millisecond.
func (t *slotTable) copyTo(next *slotTable) (taken uint64) {
	for i := range t.groups {
		g := &t.groups[i]
		for used := ^g.waysWithTag(0); used != 0; used &= used - 1 {
			old := &g.slots[bits.TrailingZeros32(used)]
			e, free := next.assignSlot(old.id())
			if *e = *old; free {
				taken++
			}
		}
	}
	return taken
}
