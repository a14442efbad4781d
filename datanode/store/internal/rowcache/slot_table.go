package rowcache

import "github.com/atolldb/atoll/datanode/store/prefetch"

// slotTable is the set-associative hash table of one shard. A row's hash selects a group of 16 slots, and a home slot
// within the group. The row is stored in its home slot, or in the nearest one after it that was available.
//
// Each slot has a two-byte tag in a separate array, so a lookup reads half a CPU cache line of tags and then only the
// matching slot. Searching the slots directly would require smaller groups, which overflow earlier: at half load,
// groups of 8 lose one row in a hundred, and groups of 16 one in a thousand. A row without a slot costs a read from
// Pebble, which takes as long as ten commands.
type slotTable struct {
	tags  []uint16 // One tag for each slot. A tag of 0 marks a free slot.
	slots []slot   // The length is a power of two.
}

const (
	ways     = 16
	tagBytes = 2
)

func newSlotTable(groups uint64) *slotTable {
	return &slotTable{make([]uint16, groups*ways), make([]slot, groups*ways)}
}

func (n ID) tag() uint16 { return uint16(n.Hash) | 1 }

// homeSlot returns the index of the first slot to probe for a row with hash b. Probing wraps around within that slot's
// group.
func (t *slotTable) homeSlot(b uint64) uint64 {
	const homeShift = 40 // Use hash bits above those that select the group, and below those that select the shard.
	return b*ways&uint64(len(t.slots)-1) | b>>homeShift%ways
}

// way returns the index of the slot that is the given number of positions after home, wrapping around within the group.
func way(home, behind uint64) uint64 { return home&^(ways-1) | (home+behind)%ways }

// prefetch prefetches the first slot to probe for a row with hash b, and that slot's tag. Most lookups read nothing
// else.
func (t *slotTable) prefetch(b uint64) {
	at := t.homeSlot(b)
	prefetch.Line(&t.tags[at])
	prefetch.Line(&t.slots[at])
}

// find returns a row's slot, or nil.
func (t *slotTable) find(n ID) *slot {
	home, tag := t.homeSlot(n.seeded), n.tag()
	for i := range uint64(ways) {
		if at := way(home, i); t.tags[at] == tag {
			if e := &t.slots[at]; e.seeded == n.seeded && e.hash == uint32(n.Hash) {
				return e
			}
		}
	}
	return nil
}

// ownerOf returns the slot that refers to the record at the given address, or nil. b is the row's hash, as stored in
// the record's header.
func (t *slotTable) ownerOf(b uint64, record uint32) *slot {
	home := t.homeSlot(b)
	for i := range uint64(ways) {
		if e := &t.slots[way(home, i)]; e.record == record && e.seeded == b {
			return e
		}
	}
	return nil
}

// assignSlot assigns a slot to a row that has none, and reports whether the slot was free. If it wasn't, another row is
// evicted. The new row is marked rowNew, which protects it from eviction like a recently used row. Otherwise the rows
// of a new workload would evict each other instead of those of the previous workload.
func (t *slotTable) assignSlot(n ID) (e *slot, free bool) {
	at := t.victim(t.homeSlot(n.seeded))
	free = t.tags[at] == 0
	t.tags[at], t.slots[at] = n.tag(), slot{seeded: n.seeded, hash: uint32(n.Hash), flags: rowNew}
	return &t.slots[at], free
}

// victim returns the index of a free slot in the group, or else of a slot that wasn't used recently. The search starts
// at the new row's home slot. If it always started at the same slot, new rows would keep evicting each other there, and
// old rows in the other slots would stay forever.
func (t *slotTable) victim(home uint64) uint64 {
	for i := range uint64(ways) {
		if at := way(home, i); t.tags[at] == 0 {
			return at
		}
	}
	for i := range uint64(ways) {
		if at := way(home, i); t.slots[at].flags&(rowUsed|rowNew) == 0 {
			return at
		}
	}
	victim := home
	// All rows are new or recently read. Clear their flags, and evict the row nearest to home that was written but not
	// read.
	for i := uint64(ways); i > 0; i-- {
		at := way(home, i-1)
		if t.slots[at].flags&rowUsed == 0 {
			victim = at
		}
		t.slots[at].flags &^= rowUsed | rowNew
	}
	return victim
}

// free marks a slot as free.
func (t *slotTable) free(e *slot) {
	at := t.homeSlot(e.seeded)
	for &t.slots[at] != e {
		at = way(at, 1)
	}
	t.tags[at], *e = 0, slot{}
}

func (t *slotTable) groups() uint64 { return uint64(len(t.slots) / ways) }

// resized returns a copy of the table with the given number of groups, and the number of slots in use. Growing never
// evicts a row, because each new group receives rows from only one old group. With 128 MiB of slots in the whole cache,
// resizing one shard takes one to two milliseconds.
func (t *slotTable) resized(groups uint64) (next *slotTable, taken uint64) {
	next = newSlotTable(groups)
	for i, tag := range t.tags {
		if tag == 0 {
			continue
		}
		old := &t.slots[i]
		e, free := next.assignSlot(ID{old.seeded, uint64(old.hash)})
		if *e = *old; free {
			taken++
		}
	}
	return next, taken
}
