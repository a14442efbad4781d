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

// openTimed finishes opening a hash that has expiring fields.
func (h *Hash) openTimed() {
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
			h.Tx.FieldsEnded(h.expired)
			h.Tell(EventFieldsExpired, h.key)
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

// Time returns a field's expiry in Unix milliseconds, or 0 if it has none, and whether the field exists.
func (h *Hash) Time(field []byte) (ms int64, ok bool) {
	if h.row.Spread {
		if _, ok = h.memberSize(field); !ok || !h.timed {
			return 0, ok
		}
		if ms = h.time(field); ms != 0 && ms <= h.Tx.Now() {
			return 0, false
		}
		return ms, true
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
	old, ok := h.Time(field)
	switch {
	case !ok:
		return NoField
	case !when.holds(at, old):
		return TimeKept
	case at <= h.Tx.Now():
		h.Delete(field)
		h.Tx.FieldsEnded(1)
		return FieldGone
	}
	h.setTime(field, at)
	return TimeSet
}

// PersistField removes a field's expiry.
func (h *Hash) PersistField(field []byte) { h.setTime(field, 0) }

// setTime sets the expiry of an existing field. 0 removes it.
func (h *Hash) setTime(field []byte, ms int64) {
	if !h.row.Spread {
		h.setPackedTime(field, ms)
		return
	}
	if old := h.time(field); old != 0 {
		h.cutTime(field, old)
	}
	if ms != 0 {
		h.addTime(field, ms)
	}
}

func (h *Hash) setPackedTime(field []byte, ms int64) {
	if !h.timed {
		if ms == 0 {
			return
		}
		p, err := repack(h.packed, false, true, 0)
		check(err)
		h.edited(p)
		h.timed, h.editable = true, true
	}
	w := walkPairs(h.packed, true)
	if w.find(field) {
		h.edit()
		h.edited(w.setTime(h.packed, ms))
		h.spreadLarge()
	}
	check(w.err)
}

// timeOf returns the name of the row that maps a field to its expiry.
func (h *Hash) timeOf(field []byte) []byte {
	h.Buf.time = append(append(h.Buf.time[:0], store.TimeOf), h.rowName(field)...)
	return h.Buf.time
}

// timeAt returns the name of a field's row in the index by expiry.
func (h *Hash) timeAt(ms int64, field []byte) []byte {
	h.Buf.time = append(appendTimeAt(h.Buf.time[:0], ms), h.rowName(field)...)
	return h.Buf.time
}

// appendTimeAt appends the prefix of the index rows for one expiry.
func appendTimeAt(b []byte, ms int64) []byte {
	return binary.BigEndian.AppendUint64(append(b, store.TimeAt), uint64(ms))
}

// fieldAt decodes the key suffix of a row in the hash's expiry index: one tag byte, the expiry time, and the field.
func (h *Hash) fieldAt(name []byte) (ms int64, field []byte) {
	return h.readTime(name[1:]), h.member(name[1+timeBytes:])
}

const timeBytes = 8 // of a time in a row

// time reads a field's expiry from its expiry row, or returns 0 if the field has none.
func (h *Hash) time(field []byte) int64 {
	if h.row.Timed == 0 {
		return 0
	}
	v, ok := h.getSub(store.SubTime, h.timeOf(field))
	if !ok {
		return 0
	}
	return h.readTime(v)
}

func (h *Hash) readTime(v []byte) int64 {
	if len(v) < timeBytes {
		check(errCorrupt)
	}
	return int64(binary.BigEndian.Uint64(v))
}

// addTime writes a field's two expiry rows: the lookup by field, and the index by time. The field must not have an
// expiry yet.
func (h *Hash) addTime(field []byte, ms int64) {
	var v [timeBytes]byte
	binary.BigEndian.PutUint64(v[:], uint64(ms))
	h.putSub(store.SubTime, h.timeOf(field), v[:], 0)
	h.putSub(store.SubTime, h.timeAt(ms, field), nil, 0)
	h.row.Timed++
	h.row.NextMS = min(cmp.Or(h.row.NextMS, ms), ms)
	h.timed, h.expiriesChanged, h.changed = true, true, true
}

func (h *Hash) cutTime(field []byte, ms int64) {
	name := h.timeOf(field)
	h.deleteSub(store.SubTime, name, uint64(len(name)+timeBytes))
	name = h.timeAt(ms, field)
	h.deleteSub(store.SubTime, name, uint64(len(name)))
	h.row.Timed--
	h.expiriesChanged = true
	if ms <= h.Tx.Now() {
		h.expired++
	}
}

// isExpired reports whether a field has expired. The hash must have one row per field.
func (h *Hash) isExpired(field []byte) bool {
	ms := h.time(field)
	return ms != 0 && ms <= h.Tx.Now()
}

// expiryBound returns the earliest expiry in the hash's expiry index, or the latest if last is set. The index must not
// be empty.
func (h *Hash) expiryBound(last bool) int64 {
	for name := range h.fieldsAt(store.Bounds{Reverse: last}) {
		return h.readTime(name[1:])
	}
	check(errCorrupt)
	return 0
}

// fieldsAt yields the rows of the hash's expiry index, in time order. It seeks to the earliest expiry, NextMS.
func (h *Hash) fieldsAt(b store.Bounds) iter.Seq2[[]byte, []byte] {
	b.From = appendTimeAt(nil, h.row.NextMS)
	return h.Tx.Subs(h.DB, h.key, h.row.Version, store.SubTime, b)
}

// times returns an index that counts the expiring fields before a given time without scanning them all.
func (h *Hash) times() *store.Ranks {
	return h.Tx.Ranks(h.DB, h.key, h.row.Version, store.SubTime, appendTimeAt(nil, h.row.NextMS), int64(h.row.Timed))
}

// afterNow returns the lower bound of the unexpired fields in the expiry index.
func (h *Hash) afterNow() []byte {
	return appendTimeAt(nil, h.Tx.Now()+1)
}

// EachTimed is like Each, and also passes each field's expiry in Unix milliseconds, or 0.
func (h *Hash) EachTimed(fn func(field, value []byte, ms int64) bool) {
	if h.row.Spread {
		h.eachTimed(nil, fn)
		return
	}
	w := walkPairs(h.packed, h.timed)
	for w.next() {
		if !fn(w.field, w.data, w.ms) {
			return
		}
	}
	check(w.err)
}

// eachTimed calls fn for the unexpired fields after last, with their expiries.
func (h *Hash) eachTimed(last []byte, fn func(field, value []byte, ms int64) bool) {
	h.EachStored(last, func(field, value []byte, ms int64) bool {
		return ms != 0 && ms <= h.Tx.Now() || fn(field, value, ms)
	})
}

// EachStored is like EachBehind, but also passes each field's expiry in Unix milliseconds, or 0, and includes the fields
// that have expired, so that the caller can bound its work. It merges the field rows with the expiry rows, which are in
// the same order.
func (h *Hash) EachStored(last []byte, fn func(field, value []byte, ms int64) bool) {
	h.eachStoredFrom(h.rowsAfter(last), fn)
}

// eachStoredFrom is like EachStored, but starts at the row name from.
func (h *Hash) eachStoredFrom(from []byte, fn func(field, value []byte, ms int64) bool) {
	next, stop := iter.Pull2(h.Tx.Subs(h.DB, h.key, h.row.Version, store.SubTime,
		store.Bounds{From: append([]byte{store.TimeOf}, from...), To: []byte{store.TimeAt}}))
	defer stop()
	of, at, more := next()
	for name, value := range h.members(from) {
		for more && bytes.Compare(of[1:], name) < 0 {
			of, at, more = next()
		}
		var ms int64
		if more && bytes.Equal(of[1:], name) {
			ms = h.readTime(at)
		}
		if !fn(h.member(name), value, ms) {
			return
		}
	}
}

// NextField returns the next future expiry of a field of the hash at key, in Unix milliseconds, or 0 if there is none.
func (s Space) NextField(key []byte) int64 {
	row, ok := s.Tx.Get(s.DB, key)
	if !ok || row.NextMS == 0 || row.NextMS > s.Tx.Now() {
		return row.NextMS
	}
	if !row.Spread {
		h := Hash{collection: collection{Space: s, key: key, row: row, packed: row.Data}}
		h.openTimed()
		next, _, err := packedTimes(h.packed)
		check(err)
		return next
	}
	for name := range s.Tx.Subs(s.DB, key, row.Version, store.SubTime, store.Bounds{From: appendTimeAt(nil, s.Tx.Now()+1)}) {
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
	for name := range h.fieldsAt(store.Bounds{To: h.afterNow()}) {
		if all = len(names) == 0 || len(names) < dropFields && held < dropBytes; !all {
			next = h.readTime(name[1:])
			break
		}
		names = append(names, bytes.Clone(name))
		held += len(name)
	}
	for _, name := range names {
		ms, field := h.fieldAt(name)
		h.cut(field, ms)
	}
	h.row.NextMS, h.expiriesChanged = next, all // If expired fields remain, next is the earliest of them.
	h.Save()
	return all
}
