package rowcache

import "github.com/atolldb/atoll/datanode/store/prefetch"

// slotTable is the slots of one shard of the row cache. A row lies in one group of ways slots, at its home there or as close behind as there was room.
//
// Each slot has a tag of two bytes in an array of its own, so a search reads half a line of the processor's cache and then the one slot that matches. Searching
// the slots themselves would allow only small groups, and these overflow early: half full, groups of 8 lose one row in a hundred, groups of 16 one in a thousand.
// A row without a slot costs a read from Pebble, which takes as long as ten commands.
type slotTable struct {
	tags  []uint16 // 0: the slot is free
	slots []slot   // a power of two
}

const (
	ways     = 16
	tagBytes = 2
)

func newSlotTable(groups uint64) *slotTable {
	return &slotTable{make([]uint16, groups*ways), make([]slot, groups*ways)}
}

func (n ID) tag() uint16 { return uint16(n.Hash) | 1 }

// home returns the number of the first slot that a row may have. The others follow, round within the group.
func (t *slotTable) home(b uint64) uint64 {
	const homeShift = 40 // between the bits that choose the group and those that choose the shard
	return b*ways&uint64(len(t.slots)-1) | b>>homeShift%ways
}

// way returns the number of the slot that lies so many behind a home.
func way(home, behind uint64) uint64 { return home&^(ways-1) | (home+behind)%ways }

// prefetch asks the processor for what a search for a row reads, as a rule.
func (t *slotTable) prefetch(b uint64) {
	at := t.home(b)
	prefetch.Line(&t.tags[at])
	prefetch.Line(&t.slots[at])
}

// find returns a row's slot, or nil.
func (t *slotTable) find(n ID) *slot {
	home, tag := t.home(n.seeded), n.tag()
	for i := range uint64(ways) {
		if at := way(home, i); t.tags[at] == tag {
			if e := &t.slots[at]; e.seeded == n.seeded && e.hash == uint32(n.Hash) {
				return e
			}
		}
	}
	return nil
}

// ownerOf returns the slot whose value is the record at a place, or nil. b is that of the record.
func (t *slotTable) ownerOf(b uint64, record uint32) *slot {
	home := t.home(b)
	for i := range uint64(ways) {
		if e := &t.slots[way(home, i)]; e.record == record && e.seeded == b {
			return e
		}
	}
	return nil
}

// take gives a row that has no slot an empty one, and reports whether that slot was free. Otherwise another row has lost it. The row is spared like a used one: else
// the rows of a new load would push out each other, and not those of the load before.
func (t *slotTable) take(n ID) (e *slot, free bool) {
	at := t.victim(t.home(n.seeded))
	free = t.tags[at] == 0
	t.tags[at], t.slots[at] = n.tag(), slot{seeded: n.seeded, hash: uint32(n.Hash), flags: rowNew}
	return &t.slots[at], free
}

// victim returns a free slot of a group, or else an unused one. The search begins at the row's home. If it always began at the same place, new rows would take
// one slot from each other, and the old rows in the other slots would stay for good.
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
	for i := uint64(ways); i > 0; i-- { // of the rows that were only written, the nearest goes
		at := way(home, i-1)
		if t.slots[at].flags&rowUsed == 0 {
			victim = at
		}
		t.slots[at].flags &^= rowUsed | rowNew
	}
	return victim
}

// free takes a slot away from its row.
func (t *slotTable) free(e *slot) {
	at := t.home(e.seeded)
	for &t.slots[at] != e {
		at = way(at, 1)
	}
	t.tags[at], *e = 0, slot{}
}

func (t *slotTable) groups() uint64 { return uint64(len(t.slots) / ways) }

// resized returns a table of so many groups with the same rows, and how many of its slots are taken. A larger table has room for all, since each of its groups takes
// from one old group alone. Where the cache has 128 MiB for slots, this takes one to two milliseconds.
func (t *slotTable) resized(groups uint64) (next *slotTable, taken uint64) {
	next = newSlotTable(groups)
	for i, tag := range t.tags {
		if tag == 0 {
			continue
		}
		old := &t.slots[i]
		e, free := next.take(ID{old.seeded, uint64(old.hash)})
		if *e = *old; free {
			taken++
		}
	}
	return next, taken
}
