package datatype

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"

	"github.com/atolldb/atoll/datanode/store"
)

// A hash field can have its own expiry. A packed hash (stored in one row) has the expiries inline with its fields. A
// spread hash (one row per field) has two extra rows for each expiring field: one maps the field to its expiry, and the
// other indexes the field by its expiry. The key's main row holds the earliest expiry, and also the latest if all
// fields expire. Until the earliest expiry, reads can ignore expiries. After the latest, the key doesn't exist.
//
// Expired fields stay on disk until the hash is written or, for a spread hash, until background cleanup calls
// DropFields. Until then they are hidden: a packed hash is opened without them, and a spread hash checks each field
// that it reads.

// FieldTimeMax is the latest expiry of a field, in Unix milliseconds. Redis reserves two of its 48 bits.
const FieldTimeMax = 1<<46 - 1

// openWithExpiries finishes opening a hash that has expiring fields.
func (h *Hash) openWithExpiries() {
	h.timed = true
	now := h.Tx.Now()
	switch {
	case h.row.NextMS > now:
	case h.row.Spread:
		h.hasExpired = true
	default: // Repack into new memory, because values that were read must stay valid until the transaction ends.
		p, err := repack(h.packed, true, true, now)
		check(err)
		h.expired = countPacked(h.packed) - countPacked(p)
		h.packed = p
	}
}

// Save writes the hash if it has changed. If no live field is left, Save deletes the key and returns true.
func (h *Hash) Save() (gone bool) {
	if h.changed && h.timed {
		h.updateExpiryBounds()
		if last := h.row.LastMS; last != 0 && last <= h.Tx.Now() {
			h.expired += int(h.row.Count)
			gone = true
		}
		if h.expired > 0 {
			h.Tx.RecordExpiredFields(h.expired)
			h.Notify(EventFieldsExpired, h.key)
			h.expired = 0
		}
	}
	if gone {
		h.Tx.Delete(h.DB, h.key)
		return true
	}
	return h.collection.Save()
}

// updateExpiryBounds updates the earliest and the latest expiry in the key row.
func (h *Hash) updateExpiryBounds() {
	r := &h.row
	if !r.Spread {
		var err error
		r.NextMS, r.LastMS, err = packedTimes(h.packed)
		check(err)
		if r.NextMS == 0 {
			h.packed, err = repack(h.packed, true, false, 0)
			check(err)
		}
		return
	}
	if r.Timed == 0 {
		r.NextMS, r.LastMS = 0, 0
		return
	}
	if h.expiriesChanged {
		r.NextMS = h.expiryBound(false)
	}
	switch {
	case r.Timed < r.Count:
		r.LastMS = 0
	case h.expiriesChanged || r.LastMS == 0:
		r.LastMS = h.expiryBound(true)
	}
}

// FieldExpiry returns a field's expiry in Unix milliseconds, or 0 if it has none, and whether the field exists.
func (h *Hash) FieldExpiry(field []byte) (ms int64, ok bool) {
	if h.row.Spread {
		if _, ok = h.memberSize(field); !ok || !h.timed {
			return 0, ok
		}
		if ms = h.storedExpiry(field); ms != 0 && ms <= h.Tx.Now() {
			return 0, false
		}
		return ms, true
	}
	if !h.timed {
		_, ok = h.Get(field)
		return 0, ok
	}
	w := walkPairs(h.packed, h.timed)
	if w.find(field) {
		return w.ms, true
	}
	check(w.err)
	return 0, false
}

// Timing is the result of ExpireField. The values are HEXPIRE's replies.
type Timing int64

// The results of ExpireField.
const (
	NoField   Timing = -2 // there is none
	TimeKept  Timing = 0  // the conditions didn't hold
	TimeSet   Timing = 1
	FieldGone Timing = 2 // the time has passed
)

// ExpireField sets a field's expiry, in Unix milliseconds, if the conditions hold. A time in the past deletes the
// field.
func (h *Hash) ExpireField(field []byte, at int64, when Condition) Timing {
	old, ok := h.FieldExpiry(field)
	switch {
	case !ok:
		return NoField
	case !when.allows(at, old):
		return TimeKept
	case at <= h.Tx.Now():
		h.Delete(field)
		h.Tx.RecordExpiredFields(1)
		return FieldGone
	}
	h.setExpiry(field, at)
	return TimeSet
}

// PersistField removes a field's expiry.
func (h *Hash) PersistField(field []byte) { h.setExpiry(field, 0) }

// setExpiry sets the expiry of an existing field. 0 removes it.
func (h *Hash) setExpiry(field []byte, ms int64) {
	if !h.row.Spread {
		h.setPackedExpiry(field, ms)
		return
	}
	if old := h.storedExpiry(field); old != 0 {
		h.deleteExpiryRows(field, old)
	}
	if ms != 0 {
		h.addExpiryRows(field, ms)
	}
}

func (h *Hash) setPackedExpiry(field []byte, ms int64) {
	if !h.timed {
		if ms == 0 {
			return
		}
		h.finishDraft()
		h.forgetIndex()
		p, err := repack(h.packed, false, true, 0)
		check(err)
		h.endEdit(p)
		h.timed, h.editable = true, true
	}
	w := walkPairs(h.packed, true)
	if w.find(field) {
		h.beginEdit()
		h.endEdit(w.setExpiry(h.packed, ms))
		h.convertIfLarge()
	}
	check(w.err)
}

// expiryRowName returns the name of the row that maps a field to its expiry.
func (h *Hash) expiryRowName(field []byte) []byte {
	h.Buf.time = append(append(h.Buf.time[:0], store.TimeOf), h.rowName(field)...)
	return h.Buf.time
}

// expiryIndexName returns the name of a field's row in the index by expiry.
func (h *Hash) expiryIndexName(ms int64, field []byte) []byte {
	h.Buf.time = append(appendTimeAt(h.Buf.time[:0], ms), h.rowName(field)...)
	return h.Buf.time
}

// appendTimeAt appends the prefix of the index rows for one expiry.
func appendTimeAt(b []byte, ms int64) []byte {
	return binary.BigEndian.AppendUint64(append(b, store.TimeAt), uint64(ms))
}

// decodeExpiryIndexName decodes the key suffix of a row in the hash's expiry index: one tag byte, the expiry time, and the field.
func (h *Hash) decodeExpiryIndexName(name []byte) (ms int64, field []byte) {
	return h.readExpiry(name[1:]), h.memberFromRowName(name[1+timeBytes:])
}

const timeBytes = 8 // of a time in a row

// storedExpiry reads a field's expiry from its expiry row, or returns 0 if the field has none.
func (h *Hash) storedExpiry(field []byte) int64 {
	if h.row.Timed == 0 {
		return 0
	}
	v, ok := h.getSubRow(store.SubTime, h.expiryRowName(field))
	if !ok {
		return 0
	}
	return h.readExpiry(v)
}

func (h *Hash) readExpiry(v []byte) int64 {
	if len(v) < timeBytes {
		check(errCorrupt)
	}
	return int64(binary.BigEndian.Uint64(v))
}

// addExpiryRows writes a field's two expiry rows: the lookup by field, and the index by time. The field must not have an
// expiry yet.
func (h *Hash) addExpiryRows(field []byte, ms int64) {
	var v [timeBytes]byte
	binary.BigEndian.PutUint64(v[:], uint64(ms))
	h.putSubRow(store.SubTime, h.expiryRowName(field), v[:], 0)
	h.putSubRow(store.SubTime, h.expiryIndexName(ms, field), nil, 0)
	h.row.Timed++
	h.row.NextMS = min(cmp.Or(h.row.NextMS, ms), ms)
	h.timed, h.expiriesChanged, h.changed = true, true, true
}

func (h *Hash) deleteExpiryRows(field []byte, ms int64) {
	name := h.expiryRowName(field)
	h.deleteSubRow(store.SubTime, name, uint64(len(name)+timeBytes))
	name = h.expiryIndexName(ms, field)
	h.deleteSubRow(store.SubTime, name, uint64(len(name)))
	h.row.Timed--
	h.expiriesChanged = true
	if ms <= h.Tx.Now() {
		h.expired++
	}
}

// isExpired reports whether a field has expired. The hash must have one row per field.
func (h *Hash) isExpired(field []byte) bool {
	ms := h.storedExpiry(field)
	return ms != 0 && ms <= h.Tx.Now()
}

// expiryBound returns the earliest expiry in the hash's expiry index, or the latest if last is set. The index must not
// be empty.
func (h *Hash) expiryBound(last bool) int64 {
	for name := range h.expiryIndexRows(store.Bounds{Reverse: last}) {
		return h.readExpiry(name[1:])
	}
	check(errCorrupt)
	return 0
}

// expiryIndexRows yields the rows of the hash's expiry index, in time order. It seeks to the earliest expiry, NextMS.
func (h *Hash) expiryIndexRows(b store.Bounds) iter.Seq2[[]byte, []byte] {
	b.From = appendTimeAt(nil, h.row.NextMS)
	return h.Tx.SubRows(h.DB, h.key, h.row.Version, store.SubTime, b)
}

// expiryRanks returns an index that counts the expiring fields before a given time without scanning them all.
func (h *Hash) expiryRanks() *store.Ranks {
	return h.Tx.Ranks(h.DB, h.key, h.row.Version, store.SubTime, appendTimeAt(nil, h.row.NextMS), int64(h.row.Timed))
}

// unexpiredBound returns the lower bound of the unexpired fields in the expiry index.
func (h *Hash) unexpiredBound() []byte {
	return appendTimeAt(nil, h.Tx.Now()+1)
}

// EachWithExpiry is like Each, and also passes each field's expiry in Unix milliseconds, or 0.
func (h *Hash) EachWithExpiry(fn func(field, value []byte, ms int64) bool) {
	if h.row.Spread {
		h.eachWithExpiryAfter(nil, fn)
		return
	}
	h.finishDraft()
	w := walkPairs(h.packed, h.timed)
	for w.next() {
		if !fn(w.field, w.data, w.ms) {
			return
		}
	}
	check(w.err)
}

// eachWithExpiryAfter calls fn for the unexpired fields after last, with their expiries.
func (h *Hash) eachWithExpiryAfter(last []byte, fn func(field, value []byte, ms int64) bool) {
	h.EachIncludingExpired(last, func(field, value []byte, ms int64) bool {
		return ms != 0 && ms <= h.Tx.Now() || fn(field, value, ms)
	})
}

// EachIncludingExpired is like EachAfter, but also passes each field's expiry in Unix milliseconds, or 0, and includes the fields
// that have expired, so that the caller can bound its work. It merges the field rows with the expiry rows, which are in
// the same order.
func (h *Hash) EachIncludingExpired(last []byte, fn func(field, value []byte, ms int64) bool) {
	h.eachIncludingExpiredFrom(h.boundAfterMember(last), fn)
}

// eachIncludingExpiredFrom is like EachIncludingExpired, but starts at the row name from.
func (h *Hash) eachIncludingExpiredFrom(from []byte, fn func(field, value []byte, ms int64) bool) {
	if h.largePacked {
		h.eachIndexedRow(from, func(name, value []byte) bool { return fn(h.memberFromRowName(name), value, 0) })
		return
	}
	next, stop := iter.Pull2(h.Tx.SubRows(h.DB, h.key, h.row.Version, store.SubTime,
		store.Bounds{From: append([]byte{store.TimeOf}, from...), To: []byte{store.TimeAt}}))
	defer stop()
	of, at, more := next()
	for name, value := range h.memberRows(from) {
		for more && bytes.Compare(of[1:], name) < 0 {
			of, at, more = next()
		}
		var ms int64
		if more && bytes.Equal(of[1:], name) {
			ms = h.readExpiry(at)
		}
		if !fn(h.memberFromRowName(name), value, ms) {
			return
		}
	}
}

// NextFieldExpiry returns the next future expiry of a field of the hash at key, in Unix milliseconds, or 0 if there is none.
func (s Space) NextFieldExpiry(key []byte) int64 {
	row, ok := s.Tx.Get(s.DB, key)
	if !ok || row.NextMS == 0 || row.NextMS > s.Tx.Now() {
		return row.NextMS
	}
	if !row.Spread {
		h := Hash{collection: collection{Space: s, key: key, row: row, packed: row.Data}}
		h.openWithExpiries()
		next, _, err := packedTimes(h.packed)
		check(err)
		return next
	}
	for name := range s.Tx.SubRows(s.DB, key, row.Version, store.SubTime, store.Bounds{From: appendTimeAt(nil, s.Tx.Now()+1)}) {
		return int64(binary.BigEndian.Uint64(name[1:]))
	}
	return 0
}

// CountFields returns the number of fields in a hash's key row, including expired ones.
func CountFields(r store.Row) int {
	if r.Spread {
		return int(r.Count)
	}
	return countPacked(r.Data)
}

// DropFields stops after it has collected dropFields fields or dropBytes bytes, to keep its transaction small.
const (
	dropFields = 1024
	dropBytes  = 1 << 20
)

// DropFields removes expired fields from the hash at key, up to a limit per transaction. It reports whether it removed
// all of them.
func DropFields(tx *store.Tx, db store.DB, key []byte) bool {
	h, err := Space{Tx: tx, DB: db, Buf: new(Buffers)}.Hash(key)
	if err != nil || !h.hasExpired {
		h.changed = err == nil && h.timed // A single-row hash already lost its expired fields when it was opened.
		h.Save()
		return true
	}
	var names [][]byte
	held, all, next := tx.Size(), true, tx.Now()+1
	for name := range h.expiryIndexRows(store.Bounds{To: h.unexpiredBound()}) {
		if all = len(names) == 0 || len(names) < dropFields && held < dropBytes; !all {
			next = h.readExpiry(name[1:])
			break
		}
		names = append(names, bytes.Clone(name))
		held += len(name)
	}
	for _, name := range names {
		ms, field := h.decodeExpiryIndexName(name)
		h.deleteFieldRow(field, ms)
	}
	h.row.NextMS, h.expiriesChanged = next, all // If expired fields remain, next is the earliest of them.
	h.Save()
	return all
}
