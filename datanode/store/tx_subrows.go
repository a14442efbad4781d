package store

import (
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/internal/storage/trim"
	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
	"github.com/cespare/xxhash/v2"
)

// Sub is a kind of sub row. A large value is stored as one key row plus sub rows, for example one for each member. A
// sub row is identified by its key, the value's version, its Sub and a name.
type Sub uint8

// The kinds of sub rows, each with the layout "name -> value". Numbers in parentheses are sizes in bytes.
const (
	SubMember Sub = 1 // A member or field as package datatype encodes it, or a list index (8, big endian) -> value.
	SubScore  Sub = 2 // A sorted set's score in an order-preserving encoding, then the member -> empty.
	SubEntry  Sub = 3 // A stream entry's ID (16, big endian) -> the entry's fields. Also the chunks of a time series.
	SubGroup  Sub = 4 // Metadata, such as a stream's consumer groups or a Tag. The value's type defines the names and values.
	SubTime   Sub = 5 // The expiry time of a hash field. Each such field has two rows: see TimeOf and TimeAt.
)

// The first byte of a SubTime row's name. TimeOf rows give a field's expiry time, and TimeAt rows order the fields by
// expiry time. Times are Unix milliseconds (8 bytes, big endian).
const (
	TimeOf = 0 // TimeOf | name of the field's row -> expiry time.
	TimeAt = 1 // TimeAt | expiry time | name of the field's row -> empty.
)

func (s Sub) kind() byte {
	switch s {
	case SubScore:
		return kindScore
	case SubEntry:
		return kindEntry
	case SubGroup:
		return kindGroup
	case SubTime:
		return kindTime
	}
	return kindMember
}

// Bounds limits a scan of sub rows to the names in [From, To), compared bytewise. A nil bound is unlimited.
type Bounds struct {
	From, To []byte
	Reverse  bool
}

func (tx *Tx) subKey(db DB, key []byte, version uint64, s Sub, name []byte) []byte {
	tx.opts.Work.Spend(work.CachedRead)
	tx.key = append(appendSubPrefix(tx.key[:0], db.ks.prefix, s.kind(), key, version), name...)
	return tx.key
}

// GetSubRow returns the value of a sub row, which holds one part of a large value, such as a hash field. It takes the
// transaction's own writes into account. The result is valid until Commit or End, but for a piece of a byte array only until WritePiece
// or SetBit changes that piece.
func (tx *Tx) GetSubRow(db DB, key []byte, version uint64, s Sub, name []byte) ([]byte, bool) {
	k := tx.subKey(db, key, version, s, name)
	h := xxhash.Sum64(k)
	if p := tx.others.find(h, k); p != nil {
		return p.value, p.exists
	}
	if s != SubMember {
		if _, hidden := tx.others.order.hidden.Find(k); hidden {
			return nil, false
		}
		return tx.readUncached(&tx.others, k)
	}
	return tx.readMember(h, k, false)
}

// PeekSubRow is like GetSubRow, but never reads Pebble and copies nothing. It only finds a row that is in the transaction or in a
// write buffer, so false doesn't mean that the row is missing. The result is valid until the transaction's next write,
// because a write may spill, which unpins the write buffers.
func (tx *Tx) PeekSubRow(db DB, key []byte, version uint64, s Sub, name []byte) ([]byte, bool) {
	k := tx.subKey(db, key, version, s, name)
	if p := tx.others.findKey(k); p != nil {
		return p.value, p.exists
	}
	if _, hidden := tx.others.order.hidden.Find(k); hidden || tx.snapshot != nil {
		return nil, false
	}
	if tx.reader.buffers == nil {
		tx.reader.buffers = *tx.store.buffers.pinAll()
	}
	value, exists, _ := tx.reader.buffers.get(k)
	return value, exists
}

// GetConstantSubRow is like GetSubRow for a SubGroup row that is never overwritten, and that no caller asks for once it is deleted.
// Writes of such rows don't update the row cache, and only this restriction makes it safe to cache them.
func (tx *Tx) GetConstantSubRow(db DB, key []byte, version uint64, name []byte) ([]byte, bool) {
	k := tx.subKey(db, key, version, SubGroup, name)
	h := xxhash.Sum64(k)
	if tx.purged || tx.snapshot != nil || tx.others.find(h, k) != nil {
		return tx.GetSubRow(db, key, version, SubGroup, name)
	}
	id := tx.ns.cacheID(h, k)
	found := tx.store.rowCache.Get(id, k, &tx.others.Arena)
	tx.reserveRowMemory(0)
	if found.Exists {
		return found.Value, true
	}
	value, exists := tx.readUncached(&tx.others, k)
	if exists {
		tx.store.rowCache.Fill(id, k, rowcache.Read{Value: value, Meta: memberMeta(value, true), Kind: rowcache.MemberRow, Seq: found.Seq})
	}
	return value, exists
}

// MemberSize returns the length of a member's value and whether the member exists. It is often cheaper than GetSubRow,
// because the row cache knows the lengths of many more rows than it has values for.
func (tx *Tx) MemberSize(db DB, key []byte, version uint64, name []byte) (int, bool) {
	k := tx.subKey(db, key, version, SubMember, name)
	h := xxhash.Sum64(k)
	if p := tx.others.find(h, k); p != nil {
		return len(p.value), p.exists
	}
	return tx.memberSize(h, k)
}

// isRanked reports whether the in-memory rank index counts the row with this name. The index counts the scores of sorted
// sets (SubScore), and the rows that order a hash's fields by expiry time (TimeAt).
func (s Sub) isRanked(name []byte) bool {
	return s == SubScore || s == SubTime && len(name) > 0 && name[0] == TimeAt
}

// PutSubRow writes a sub row, which holds one part of a large value, such as a hash field. It copies name and value. A
// SubScore or TimeAt row has no value and must not exist yet, because the rank index counts each such write as a new
// row.
func (tx *Tx) PutSubRow(db DB, key []byte, version uint64, s Sub, name, value []byte) {
	k := tx.subKey(db, key, version, s, name)
	if len(tx.reader.spans) > 0 {
		tx.reader.splitTombstoneSpans(k)
	}
	var p *txRow
	if s.isRanked(name) {
		p = tx.toggleRankedRow(k, true)
		if s == SubTime {
			tx.expired.added++
		}
	} else {
		p = tx.write(k, value)
	}
	if s == SubMember {
		tx.notify(db, key, Written)
	}
	if len(tx.spill.versions) > 0 {
		tx.trackAndMaybeSpill(p, db, key, version)
	}
	if s.isTag(name) {
		updateTagIndex(tx, db, key, version, name, true)
	}
}

// PutMemberNoCopy writes the row of a new member of a large value. Unlike PutSubRow, it doesn't copy value, so the caller must
// not modify value until the transaction ends.
func (tx *Tx) PutMemberNoCopy(db DB, key []byte, version uint64, name, value []byte) {
	p := tx.nonKeyRowForWrite(tx.subKey(db, key, version, SubMember, name))
	tx.reserveRowMemory(len(value))
	tx.others.Size += len(value)
	p.value = value
	p.exists = true
	p.dirty = true
	tx.trackAndMaybeSpill(p, db, key, version)
}

// DeleteSubRow deletes a sub row, which holds one part of a large value, such as a hash field. A SubScore or TimeAt row
// must exist, because the rank index counts each such deletion as one row less.
func (tx *Tx) DeleteSubRow(db DB, key []byte, version uint64, s Sub, name []byte) {
	k := tx.subKey(db, key, version, s, name)
	if s.isRanked(name) {
		tx.toggleRankedRow(k, false)
		return
	}
	tx.remove(k)
	if s.isTag(name) {
		updateTagIndex(tx, db, key, version, name, false)
	}
}

// toggleRankedRow inserts or deletes a row that the in-memory rank index counts, such as a sorted set's score. An
// insertion and a deletion of the same row cancel out and aren't logged. So each logged change alters the row count by
// exactly one, and the index can be updated without a read.
func (tx *Tx) toggleRankedRow(key []byte, exists bool) *txRow {
	p := tx.nonKeyRowForWrite(key)
	if p.exists != exists || !p.dirty {
		p.exists = exists
		p.dirty = !p.dirty
		tx.reader.rankChanged(key, exists)
	}
	return p
}

// DeleteSubRowRange deletes a stream's entries (SubEntry) or consumer group rows (SubGroup) with names in [from, to), using
// one range deletion. Other kinds aren't supported, because they are cached or counted row by row. Neither bound may be
// nil. The cost depends only on the transaction's own writes in the range. After MaxRanges calls, Size reports the
// transaction as full.
func (tx *Tx) DeleteSubRowRange(db DB, key []byte, version uint64, s Sub, from, to []byte) {
	if s == SubMember || s == SubScore || s == SubTime {
		panic("store: DeleteSubs supports only SubEntry and SubGroup rows")
	}
	prefix := appendSubPrefix(nil, db.ks.prefix, s.kind(), key, version)
	n := len(prefix)
	tx.ChargeUntilEnd(2*n + len(from) + len(to))
	r := span{append(prefix[:n:n], from...), append(prefix[:n:n], to...)}
	tx.eachWriteSetRow(&tx.others, r.from, r.to, writeindex.Live, func(p *txRow) {
		tx.others.markChanged(p)
		p.value = nil
		p.exists = false
	})
	tx.others.order.hidden.Add(writeindex.Range{From: r.from, To: r.to})
	tx.ranges = append(tx.ranges, r)
	if created, _ := tx.spill.find(version); created != nil {
		tx.spill.rangeDeleted = true
	}
}

// TrimBudget returns the budget that the transaction's trims of streams and time series share.
func TrimBudget(tx *Tx) *trim.Budget { return &tx.trims }

// SubRowSize returns the length of a sub row's value. The transaction doesn't retain the value, so the read is exempt from the memory
// limits, and a command can delete more data than it may hold. For a SubMember row, Tx.MemberSize is faster.
func SubRowSize(tx *Tx, db DB, key []byte, version uint64, s Sub, name []byte) (size int, exists bool) {
	before := tx.others.Size
	tx.mem.peeking = true
	value, exists := tx.GetSubRow(db, key, version, s, name)
	tx.mem.peeking = false
	if tx.others.Size > before { // Otherwise the value is the transaction's own write.
		tx.others.FreeLast(value)
	}
	return len(value), exists
}
