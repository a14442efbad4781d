package datatype

import (
	"github.com/atolldb/atoll/datanode/store"
)

// The simple rule is to spread every collection that exceeds its Limit. But applications often write a collection as a whole: they
// build a ranking under a temporary name and rename it, or store a union. That would cost one or two rows for each member, and as
// many deletions later. One row is far cheaper, as long as nobody edits it, because every edit writes the whole row again.
//
// So a hash, list, set or sorted set stays packed beyond its Limit, up to its wholeLimit, while each write of the row costs about
// as much as the rows of the changed elements would. That holds for a new key, a copy and a bulk edit. Such a value is called
// large packed. The first small edit spreads it, and a change of its expiry counts as one.
//
// A large packed value has the same encoding as a small one, which every release reads at any size. It must behave like a spread
// one, though: a scan obeys COUNT, and a lookup takes constant time. packed_index.go does that for reads, and packed_draft.go for
// commands that change many members.
//
// What must hold:
//
//   - Spreading takes more space. After a small edit it is therefore optional, and left out if the namespace's quota or the disk
//     has no room for it. A removal then still succeeds, and frees space. Only growth beyond the wholeLimit forces it.
//   - A hash with expiring fields is never written beyond its Limit, because each expiry would write the row again.

const (
	defaultWholeFactor = 16
	// wholeMembersShare lets a value with short members reach the wholeLimit's size too.
	wholeMembersShare = 3
	// These bounds of the wholeLimit let the row cache hold the value, its key and its index.
	wholeMembersMax = 6 << 10
	wholeBytesMax   = 31 << 10

	// A large packed value stays packed if its size is at most this multiple of the weight of a command's edits.
	wholeEditFactor = 2
	// searchWeight is the cost, in bytes, of passing over one row of a list in a search for an element.
	searchWeight = 16
)

// Quota is the namespace's limit on stored bytes.
type Quota interface {
	// TryReserve reserves bytes for the current transaction if the namespace has room for them, and reports whether it did.
	TryReserve(bytes int64) bool
}

func (l Limit) allows(count, size int) bool {
	return count <= min(l.Members, packedCountMax) && size <= l.Bytes
}

// wholeLimit returns the limit for a value that is written as a whole. It may be below a very high Limit.
func (l *Limits) wholeLimit(t store.Type) Limit {
	if l == nil {
		return Limit{}
	}
	limit := l.forType(t)
	return Limit{
		Members: min(min(limit.Members, wholeMembersMax)*l.WholeFactor*wholeMembersShare, wholeMembersMax),
		Bytes:   min(min(limit.Bytes, wholeBytesMax)*l.WholeFactor, wholeBytesMax),
	}
}

// canBeLargePacked reports whether a type's values stay packed when they are written as a whole.
func canBeLargePacked(t store.Type) bool {
	return t == store.TypeHash || t == store.TypeList || t == store.TypeSet || t == store.TypeZSet
}

// IsLargePacked reports whether a row holds a packed collection that exceeds the limit of its type. If l is nil, DefaultLimits apply.
func (l *Limits) IsLargePacked(row *store.Row) bool {
	if row.Spread || row.NextMS != 0 || !canBeLargePacked(row.Type) {
		return false
	}
	if l == nil {
		l = &DefaultLimits
	}
	count := countPacked(row.Data)
	// A value beyond the bounds was written under a higher Limit, and is read like a small one.
	return !l.forType(row.Type).allows(count, len(row.Data)) && count <= wholeMembersMax && len(row.Data) <= wholeBytesMax
}

// IsLarge reports whether the collection is spread, or large packed and still unchanged.
func (c *collection) IsLarge() bool { return c.row.Spread || c.largePacked }

// fitsWhole reports whether count elements with an encoded size of size bytes may stay packed until Save.
func (c *collection) fitsWhole(count, size int) bool {
	return c.fitsOneRow(count, size) || c.Limits.wholeLimit(c.row.Type).allows(count, size)
}

// countEdit records that a command has added, changed or removed packed elements with that many bytes in total.
// Each of their rows would repeat the key.
func (c *collection) countEdit(elements, bytes int) {
	c.editWeight += elements*(rowWeight+len(c.key)) + bytes
}

// spreadIfTooLarge is called after a packed collection has grown.
func (c *collection) spreadIfTooLarge() {
	if !c.fitsWhole(countPacked(c.packed), c.packedSize()) {
		c.spread()
	}
}

// spreadAfterSmallEdit is called before a packed collection is saved. It spreads a large one if the disk and the quota have room.
func (c *collection) spreadAfterSmallEdit() {
	count, size := countPacked(c.packed), len(c.packed)
	isSmallEdit := c.editWeight > 0 && size > wholeEditFactor*c.editWeight
	if !isSmallEdit || c.row.NextMS != 0 || c.fitsOneRow(count, size) {
		return
	}
	spread := store.Row{Type: c.row.Type, Count: uint64(count), Bytes: uint64(spreadBytes(c.row.Type, count, size))}
	if !store.HasRoomToSpread(c.Tx, subRowDiskBytes(c.key, &spread)) {
		return
	}
	growth := spreadGrowth(c.row.Type, count, size)
	if c.Quota == nil || c.Quota.TryReserve(growth) {
		store.NoteSpreading(c.Tx, growth)
		c.spread()
	}
}

// spreadKeyRowBytes bounds what the key row of a spread collection has in place of the packed elements.
const spreadKeyRowBytes = 32

// SpreadGrowth returns an upper bound on the bytes that spreading adds to a large packed value. It is 0 for any other row.
func (l *Limits) SpreadGrowth(row *store.Row) int64 {
	if !l.IsLargePacked(row) {
		return 0
	}
	return spreadGrowth(row.Type, countPacked(row.Data), len(row.Data))
}

func spreadGrowth(t store.Type, count, size int) int64 {
	return int64(spreadKeyRowBytes + spreadBytes(t, count, size) - size)
}

// spreadBytes and packedBytes convert between the size of a packed collection and that of its sub rows. They assume that each
// length takes one byte, so the first is an upper bound and the second a lower one.
func spreadBytes(t store.Type, count, packed int) int {
	copies, extra := subRowCost(t)
	return copies*(packed-packedHeader) + extra*count
}

func packedBytes(t store.Type, count, spread int) int {
	copies, extra := subRowCost(t)
	return packedHeader + (spread-extra*count)/copies
}

// subRowCost returns how many times the sub rows hold a packed element, and by how many bytes they exceed these copies.
func subRowCost(t store.Type) (copies, extra int) {
	switch t {
	case store.TypeHash:
		return 1, hashPrefixSize - 2
	case store.TypeList:
		return 1, indexSize - 1
	case store.TypeZSet:
		return 2, hashPrefixSize - 2
	}
	return 1, hashPrefixSize - 1
}

// spread converts a packed hash, list, set or sorted set to one row per element. A hash must have no expiring fields.
func (c *collection) spread() {
	c.finishDraft()
	switch c.row.Type {
	case store.TypeHash:
		h := Hash{collection: *c}
		h.convertToRows()
		*c = h.collection
	case store.TypeList:
		l := List{*c}
		l.convertToRows()
		*c = l.collection
	case store.TypeSet:
		s := Set{*c}
		s.convertToRows()
		*c = s.collection
	case store.TypeZSet:
		z := ZSet{*c}
		z.convertToRows()
		*c = z.collection
	}
}

// putWithExpiry writes a key's row with another expiry. A first expiry usually completes a whole write. One that changes is likely
// to change again, as that of a session does, so it spreads a large packed value.
func (s Space) putWithExpiry(key []byte, row store.Row, expireMS int64) {
	if row.ExpireMS != 0 && s.Limits.IsLargePacked(&row) {
		c := collection{Space: s, key: key, row: row, packed: row.Data}
		c.countEdit(1, 0)
		c.spreadAfterSmallEdit()
		row = c.row
	}
	row.ExpireMS = expireMS
	s.Tx.Put(s.DB, key, row)
}

// copyCollection is like copyRows, but packs the copy if it fits the wholeLimit.
func (s Space) copyCollection(from []byte, row store.Row, db store.DB, to []byte) store.Row {
	c := collection{Space: s, key: from, row: row}
	count := int(row.Count)
	if row.NextMS == 0 && c.fitsWhole(count, packedBytes(row.Type, count, int(row.Bytes))) {
		if p := c.packRows(); c.fitsWhole(count, len(p)) {
			return store.Row{Type: row.Type, ExpireMS: row.ExpireMS, Data: p}
		}
	}
	return s.copyRows(from, row, db, to)
}

// packRows returns the packed form of a spread collection, which is valid until the next change.
func (c *collection) packRows() []byte {
	p := append(c.Buf.edit[:0], emptyPacked[:]...)
	var count uint64
	switch c.row.Type {
	case store.TypeList:
		l := List{*c}
		l.Each(0, l.Len(), false, func(_ int64, value []byte) bool {
			p = appendChunk(p, value)
			count++
			return true
		})
	case store.TypeZSet:
		z := ZSet{*c}
		z.Walk(z.FullSpan(), false, 0, -1, func(member []byte, score float64) bool {
			p = appendChunk(appendScore(p, score), member)
			count++
			return true
		})
	default:
		for name, value := range c.memberRows(nil) {
			p = appendElement(p, c.row.Type, c.memberFromRowName(name), value)
			count++
		}
	}
	if count != c.row.Count {
		check(errCorrupt)
	}
	setPackedCount(p, int(count))
	c.Buf.edit = p
	return p
}
