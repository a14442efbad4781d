package datatype

import (
	"strconv"

	"github.com/atolldb/atoll/datanode/store"
)

// Hash is one hash during a command: open, read and change, Save. Fields that have run out (hashtime.go) aren't there for
// any method, also while their rows are.
type Hash struct {
	collection
	// timed says that fields may run out: the packed form has times, or there are rows of them.
	timed bool
	over  bool // some rows may be of fields that have run out
	moved bool // rows of times have changed
	ended int  // fields that had run out, and go when this is saved
}

// Hash opens the hash at key, an empty one when nothing is there.
func (s Space) Hash(key []byte) (h Hash, err error) {
	err = h.open(&s, key, store.TypeHash)
	if h.row.NextMS != 0 {
		h.openTimed()
	}
	return h, err
}

// Len is the number of fields.
func (h *Hash) Len() int64 {
	n := h.collection.Len()
	if h.over {
		n -= h.times().Below(h.afterNow())
	}
	return n
}

// Empty reports whether a hash that is as it was opened has no fields. It counts none: the key isn't there once all have run out.
func (h *Hash) Empty() bool { return h.collection.Len() == 0 }

// Get returns a field's value, good until the hash is changed.
func (h *Hash) Get(field []byte) ([]byte, bool) {
	if h.row.Spread {
		value, ok := h.getSub(store.SubMember, h.rowName(field))
		if ok && h.over && h.isOver(field) {
			return nil, false
		}
		return value, ok
	}
	w := walkPairs(h.packed, h.timed)
	for w.next() {
		if string(w.field) == string(field) {
			return w.data, true
		}
	}
	h.check(w.err)
	return nil, false
}

// Set gives a field a value, with which it doesn't run out, and reports whether the field is new.
func (h *Hash) Set(field, value []byte) bool {
	if !h.timed {
		return h.put(field, value)
	}
	_, there := h.Time(field)
	h.setTime(field, 0)
	h.put(field, value)
	return !there
}

// SetKeepTTL is Set that leaves the field's expiry as it is.
func (h *Hash) SetKeepTTL(field, value []byte) {
	_, there := h.Time(field)
	h.replace(there, field, value)
}

// put is Set of a field that keeps its time.
func (h *Hash) put(field, value []byte) bool {
	if h.row.Spread {
		return h.setSub(field, value)
	}
	h.edit()
	p, created, err := putPair(h.packed, h.timed, field, value)
	h.check(err)
	h.edited(p)
	h.spreadLarge()
	return created
}

func (h *Hash) setSub(field, value []byte) bool {
	name := h.rowName(field)
	size, ok := h.sizeSub(name)
	if !ok {
		h.row.Count++
		h.changed = true
	}
	h.putSub(store.SubMember, name, value, size)
	return !ok
}

// spreadLarge moves the packed fields to rows of their own if they have become too many or too long.
func (h *Hash) spreadLarge() {
	if n, _ := packedCount(h.packed); h.fits(n, len(h.packed)) {
		return
	}
	h.startSpread()
	w := walkPairs(h.packed, h.timed)
	for w.next() {
		h.putSub(store.SubMember, h.rowName(w.field), w.data, 0)
		h.row.Count++
		if w.ms != 0 {
			h.addTime(w.field, w.ms)
		}
	}
	h.check(w.err)
}

// Delete removes a field and reports whether it was there.
func (h *Hash) Delete(field []byte) bool {
	if h.row.Spread {
		return h.cut(field, h.time(field))
	}
	if _, ok := h.Get(field); !ok {
		return false
	}
	h.edit()
	p, _, err := cutPair(h.packed, h.timed, field)
	h.check(err)
	h.edited(p)
	return true
}

// cut is Delete in a spread hash, of a field that runs out at a time; 0: never.
func (h *Hash) cut(field []byte, ms int64) bool {
	if ms != 0 {
		h.cutTime(field, ms)
	}
	size, ok := h.memberSize(field)
	if ok {
		h.row.Count--
		h.deleteSub(store.SubMember, h.rowName(field), size)
	}
	return ok && (!h.over || ms == 0 || ms > h.Tx.Now())
}

// Increment adds delta to the integer in a field, 0 when it isn't there. The field keeps its time.
func (h *Hash) Increment(field []byte, delta int64) (int64, error) {
	value, ok := h.Get(field)
	sum, err := add(value, ok, delta)
	if err != nil {
		return 0, err
	}
	var text [20]byte
	h.replace(ok, field, strconv.AppendInt(text[:0], sum, 10))
	return sum, nil
}

// IncrementFloat adds increment to the number in a field and returns the text of the sum, good until the
// next change. The field keeps its time.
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
	h.replace(ok, field, sum)
	return sum, nil
}

// replace is put of a field that is there, else Set.
func (h *Hash) replace(there bool, field, value []byte) {
	if there {
		h.put(field, value)
	} else {
		h.Set(field, value)
	}
}

// Each calls fn for every field until it returns false: packed ones in the order they were made, spread ones
// in that of their places. The slices are good for one call; fn must not change the hash.
func (h *Hash) Each(fn func(field, value []byte) bool) {
	if h.row.Spread {
		h.EachBehind(nil, fn)
		return
	}
	w := walkPairs(h.packed, h.timed)
	for w.next() {
		if !fn(w.field, w.data) {
			return
		}
	}
	h.check(w.err)
}

// EachBehind is Each of a spread hash for the fields that follow one, also if that has gone; nil: for all.
func (h *Hash) EachBehind(last []byte, fn func(field, value []byte) bool) {
	if h.over {
		h.eachTimed(last, func(field, value []byte, _ int64) bool { return fn(field, value) })
		return
	}
	for name, value := range h.members(h.behind(last)) {
		if !fn(h.member(name), value) {
			return
		}
	}
}
