package datatype

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/maphash"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// draft is the state of a packed hash, set or sorted set while one command changes many of its members. Each change in place would
// walk and move the whole value, so the command would take quadratic time.
//
// Instead, new elements are appended to collection.packed, and replaced ones stay there. Only its count is kept up to date.
// finishDraft restores the encoding, and must precede every walk. A hash with expiring fields is never a draft.
type draft struct {
	elements []draftElement // In the order of their first insertion.
	// table is an open-addressing hash table of indexes in elements, plus 1. It is empty until the first lookup.
	table []int32
	seed  maphash.Seed // Random, so that a client can't choose members that collide. It affects no result.
	size  int          // The encoded size of the value.
}

type draftElement struct {
	start, end int32  // Where the element is in collection.packed. Both are 0 once it is removed.
	score      uint64 // Its sortable score, while a sorted set is being finished.
}

func (e draftElement) size() int { return int(e.end - e.start) }

const (
	draftTableMin = 1 << 10
	// draftGarbageMax bounds the bytes of replaced elements.
	draftGarbageMax = 64 << 10
)

// packedSize returns the encoded size of a packed value, which may be a draft.
func (c *collection) packedSize() int {
	if c.drafting {
		return c.Buf.draft.size
	}
	return len(c.packed)
}

// beginDraft turns a packed value into a draft, unless it is one.
func (c *collection) beginDraft() {
	if c.drafting {
		return
	}
	c.beginEdit()
	d := &c.Buf.draft
	d.elements = d.elements[:0]
	d.table = d.table[:0]
	d.size = len(c.packed)
	at := packedHeader
	for range countPacked(c.packed) {
		_, _, end := readElement(c.packed, c.row.Type, at)
		d.elements = append(d.elements, draftElement{start: int32(at), end: int32(end)})
		at = end
	}
	if at != len(c.packed) {
		check(errCorrupt)
	}
	c.drafting = true
}

// finishDraft encodes a draft as an ordinary packed value. It does nothing for any other collection.
func (c *collection) finishDraft() {
	if !c.drafting {
		return
	}
	c.drafting = false
	elements := slices.DeleteFunc(c.Buf.draft.elements, func(e draftElement) bool { return e.end == 0 })
	store.WorkBudget(c.Tx).Spend(time.Duration(len(elements)) * work.CachedRow)
	if c.row.Type == store.TypeZSet {
		c.sortByScore(elements)
	}
	p := append(c.Buf.part[:0], c.packed[:packedHeader]...)
	for _, e := range elements {
		p = append(p, c.packed[e.start:e.end]...)
	}
	c.Buf.part = c.packed
	c.endEdit(p)
}

func (c *collection) sortByScore(elements []draftElement) {
	for i := range elements {
		elements[i].score = binary.BigEndian.Uint64(c.packed[elements[i].start:])
	}
	p := c.packed
	slices.SortFunc(elements, func(a, b draftElement) int {
		if a.score != b.score {
			return cmp.Compare(a.score, b.score)
		}
		first, _, _ := readElement(p, store.TypeZSet, int(a.start))
		second, _, _ := readElement(p, store.TypeZSet, int(b.start))
		return bytes.Compare(first, second)
	})
}

// draftSlot returns the slot of the table that refers to a member, or else the free slot where it belongs.
func (c *collection) draftSlot(member []byte) *int32 {
	d := &c.Buf.draft
	if 2*len(d.elements) >= len(d.table) {
		c.rebuildDraftTable()
	}
	mask := uint64(len(d.table) - 1)
	for i := maphash.Bytes(d.seed, member) & mask; ; i = (i + 1) & mask {
		slot := &d.table[i]
		if *slot == 0 {
			return slot
		}
		if e := d.elements[*slot-1]; e.end != 0 && string(c.memberAt(int(e.start))) == string(member) {
			return slot
		}
	}
}

func (c *collection) rebuildDraftTable() {
	d := &c.Buf.draft
	if d.seed == (maphash.Seed{}) {
		d.seed = maphash.MakeSeed()
	}
	size := draftTableMin
	for size <= 4*len(d.elements) {
		size *= 2
	}
	d.table = slices.Grow(d.table[:0], size)[:size]
	clear(d.table)
	for i, e := range d.elements {
		if e.end != 0 {
			*c.draftSlot(c.memberAt(int(e.start))) = int32(i + 1)
		}
	}
}

// findInDraft is findInTable for a draft.
func (c *collection) findInDraft(member []byte) (value []byte, found bool) {
	slot := c.draftSlot(member)
	if *slot == 0 {
		return nil, false
	}
	_, value, _ = readElement(c.packed, c.row.Type, int(c.Buf.draft.elements[*slot-1].start))
	return value, true
}

// putInDraft adds a member or replaces its value, and reports whether the member is new.
func (c *collection) putInDraft(member, value []byte) (created bool) {
	d := &c.Buf.draft
	slot := c.draftSlot(member)
	if *slot == 0 {
		c.appendDraftElement(member, value)
		*slot = int32(len(d.elements))
		return true
	}
	d.size -= d.elements[*slot-1].size()
	d.elements[*slot-1] = c.encodeInDraft(member, value)
	if len(c.packed)-d.size > draftGarbageMax {
		c.finishDraft()
	}
	return false
}

// addToDraft adds a member that isn't there. It needs no table.
func (c *collection) addToDraft(member, value []byte) {
	if len(c.Buf.draft.table) > 0 {
		c.putInDraft(member, value)
		return
	}
	c.appendDraftElement(member, value)
}

func (c *collection) appendDraftElement(member, value []byte) {
	c.Buf.draft.elements = append(c.Buf.draft.elements, c.encodeInDraft(member, value))
	setPackedCount(c.packed, countPacked(c.packed)+1)
}

// encodeInDraft appends an element's bytes, and counts them in the draft's size.
func (c *collection) encodeInDraft(member, value []byte) draftElement {
	start := len(c.packed)
	c.endEdit(appendElement(c.packed, c.row.Type, member, value))
	e := draftElement{start: int32(start), end: int32(len(c.packed))}
	c.Buf.draft.size += e.size()
	return e
}

// removeFromDraft removes a member that is there.
func (c *collection) removeFromDraft(member []byte) {
	d := &c.Buf.draft
	e := &d.elements[*c.draftSlot(member)-1]
	d.size -= e.size()
	*e = draftElement{}
	setPackedCount(c.packed, countPacked(c.packed)-1)
}

// makeRoomFor spreads a packed set, sorted set, or hash without expiries if it can't stay packed with one more member.
func (c *collection) makeRoomFor(member, value []byte) {
	size := chunkSize(len(member)) + len(value)
	if c.row.Type == store.TypeHash {
		size += uvarintSize(uint64(len(value)))
	}
	if !c.row.Spread && !c.fitsWhole(countPacked(c.packed)+1, c.packedSize()+size) {
		c.spread()
	}
}

// addPacked adds a member that isn't there, after makeRoomFor has left the collection packed.
func (c *collection) addPacked(member, value []byte) {
	c.beginEdit()
	c.countEdit(1, len(member)+len(value))
	if c.drafting || c.row.Type == store.TypeZSet { // A draft sorts all new members at once.
		c.beginDraft()
		c.addToDraft(member, value)
	} else {
		c.endEdit(appendElement(c.packed, c.row.Type, member, value))
		setPackedCount(c.packed, countPacked(c.packed)+1)
	}
}

// removeByTable removes a member of a packed value that has a table, and reports whether it was there.
func (c *collection) removeByTable(member []byte) bool {
	value, found := c.findInTable(member)
	if found {
		c.countEdit(1, len(member)+len(value))
		c.beginDraft()
		c.removeFromDraft(member)
	}
	return found
}
