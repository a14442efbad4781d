package datatype

import (
	"strconv"

	"github.com/atolldb/atoll/datanode/store"
)

// Hash is a hash that one command has opened. Read and modify it, and then call Save. Every method treats an expired
// field as absent, even while the field is still stored.
type Hash struct {
	collection
	// timed is set if any field may have an expiry.
	timed           bool
	hasExpired      bool // Some rows may belong to expired fields.
	expiriesChanged bool // Expiry rows were added or removed.
	expired         int  // The number of expired fields that Save will remove.
}

// Hash opens the hash at key, an empty one when nothing is there.
func (s Space) Hash(key []byte) (h Hash, err error) {
	err = h.open(&s, key, store.TypeHash)
	if h.row.NextMS != 0 {
		h.openWithExpiries()
	}
	return h, err
}

// Len is the number of fields.
func (h *Hash) Len() int64 {
	n := h.collection.Len()
	if h.hasExpired {
		n -= h.expiryRanks().CountBelow(h.unexpiredBound())
	}
	return n
}

// Empty reports whether an unmodified hash has no fields. It needn't count expired fields, because the key doesn't
// exist once all have expired.
func (h *Hash) Empty() bool { return h.collection.Len() == 0 }

// Get returns a field's value, valid until the hash is changed.
func (h *Hash) Get(field []byte) ([]byte, bool) {
	if h.row.Spread {
		value, ok := h.getSubRow(store.SubMember, h.rowName(field))
		if ok && h.hasExpired && h.isExpired(field) {
			return nil, false
		}
		return value, ok
	}
	if h.prepareLookup() {
		return h.findInTable(field)
	}
	w := walkPairs(h.packed, h.timed)
	if w.find(field) {
		return w.data, true
	}
	check(w.err)
	return nil, false
}

// prepareLookup is like collection.prepareLookup. The tables can't read expiries.
func (h *Hash) prepareLookup() bool { return !h.timed && h.collection.prepareLookup() }

// Set sets a field's value, clears its expiry, and reports whether the field is new.
func (h *Hash) Set(field, value []byte) bool {
	if !h.timed {
		return h.put(field, value)
	}
	_, there := h.FieldExpiry(field)
	h.setExpiry(field, 0)
	h.put(field, value)
	return !there
}

// SetKeepTTL is Set that leaves the field's expiry as it is.
func (h *Hash) SetKeepTTL(field, value []byte) {
	_, there := h.FieldExpiry(field)
	h.setKeepTTLIfLive(there, field, value)
}

// put is like Set, but keeps the field's expiry.
func (h *Hash) put(field, value []byte) (created bool) {
	if h.row.Spread {
		return h.setFieldRow(field, value)
	}
	h.beginEdit()
	h.countEdit(1, len(field)+len(value))
	if h.prepareLookup() {
		created = h.putInDraft(field, value)
	} else {
		p, isNew, err := putPair(h.packed, h.timed, field, value)
		check(err)
		h.endEdit(p)
		created = isNew
	}
	h.convertIfLarge()
	return created
}

// addNew adds a field that isn't there, without an expiry.
func (h *Hash) addNew(field, value []byte) {
	if !h.timed {
		h.makeRoomFor(field, value)
	}
	switch {
	case h.row.Spread:
		h.row.Count++
		h.changed = true
		h.putSubRow(store.SubMember, h.rowName(field), value, 0)
	case h.timed:
		h.put(field, value)
	default:
		h.addPacked(field, value)
	}
}

func (h *Hash) setFieldRow(field, value []byte) bool {
	name := h.rowName(field)
	size, ok := h.subRowSize(name)
	if !ok {
		h.row.Count++
		h.changed = true
	}
	h.putSubRow(store.SubMember, name, value, size)
	return !ok
}

// convertIfLarge converts a hash from a single row to one row per field, if it has outgrown the limits for a single row.
func (h *Hash) convertIfLarge() {
	switch {
	case !h.timed:
		h.spreadIfTooLarge()
	case !h.fitsOneRow(countPacked(h.packed), len(h.packed)):
		h.convertToRows()
	}
}

func (h *Hash) convertToRows() {
	h.startMultiRow()
	w := walkPairs(h.packed, h.timed)
	for w.next() {
		h.putSubRow(store.SubMember, h.rowName(w.field), w.data, 0)
		h.row.Count++
		if w.ms != 0 {
			h.addExpiryRows(w.field, w.ms)
		}
	}
	check(w.err)
}

// Delete removes a field and reports whether it was there.
func (h *Hash) Delete(field []byte) bool {
	if h.row.Spread {
		return h.deleteFieldRow(field, h.storedExpiry(field))
	}
	value, ok := h.Get(field)
	if !ok {
		return false
	}
	h.beginEdit()
	h.countEdit(1, len(field)+len(value))
	if h.drafting {
		h.removeFromDraft(field)
		return true
	}
	p, _, err := cutPair(h.packed, h.timed, field)
	check(err)
	h.endEdit(p)
	return true
}

// deleteFieldRow is Delete for a hash with one row per field. ms is the field's expiry, or 0.
func (h *Hash) deleteFieldRow(field []byte, ms int64) bool {
	if ms != 0 {
		h.deleteExpiryRows(field, ms)
	}
	size, ok := h.memberSize(field)
	if ok {
		h.row.Count--
		h.deleteSubRow(store.SubMember, h.rowName(field), size)
	}
	return ok && (!h.hasExpired || ms == 0 || ms > h.Tx.Now())
}

// Increment adds delta to the integer in a field. A missing field counts as 0. The field keeps its expiry.
func (h *Hash) Increment(field []byte, delta int64) (int64, error) {
	value, ok := h.Get(field)
	sum, err := add(value, ok, delta)
	if err != nil {
		return 0, err
	}
	var text [20]byte
	h.setKeepTTLIfLive(ok, field, strconv.AppendInt(text[:0], sum, 10))
	return sum, nil
}

// IncrementFloat adds increment to the number in a field, and returns the sum as text, valid until the next change. The
// field keeps its expiry.
func (h *Hash) IncrementFloat(field, increment []byte) ([]byte, error) {
	value, ok := h.Get(field)
	if ok && value == nil {
		value = []byte{}
	}
	sum, err := FloatSum(h.Buf.name[:0], value, increment)
	if err != nil {
		return nil, err
	}
	h.Buf.name = sum
	h.setKeepTTLIfLive(ok, field, sum)
	return sum, nil
}

// setKeepTTLIfLive sets a field's value. If there is set, the field is live and keeps its expiry. Otherwise any stale expiry is
// cleared.
func (h *Hash) setKeepTTLIfLive(there bool, field, value []byte) {
	if there {
		h.put(field, value)
	} else {
		h.Set(field, value)
	}
}

// Each calls fn for every field until fn returns false. A small hash is visited in insertion order. A large one is
// ordered by the hash codes of the field names, also while it is packed, so that HKEYS and HVALS agree. The slices are
// only valid during the call, and fn must not modify the hash.
func (h *Hash) Each(fn func(field, value []byte) bool) {
	if h.row.Spread {
		h.EachAfter(nil, fn)
		return
	}
	if h.largePacked {
		h.eachInRowOrder(fn)
		return
	}
	h.finishDraft()
	w := walkPairs(h.packed, h.timed)
	for w.next() {
		if !fn(w.field, w.data) {
			return
		}
	}
	check(w.err)
}

// EachAfter is like Each, but starts after the field last, which needn't exist any more. A nil last means all
// fields. IsLarge must be true.
func (h *Hash) EachAfter(last []byte, fn func(field, value []byte) bool) {
	if h.hasExpired {
		h.eachWithExpiryAfter(last, func(field, value []byte, _ int64) bool { return fn(field, value) })
		return
	}
	for name, value := range h.memberRows(h.boundAfterMember(last)) {
		if !fn(h.memberFromRowName(name), value) {
			return
		}
	}
}
