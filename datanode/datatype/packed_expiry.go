package datatype

import "encoding/binary"

// In a hash that is stored in one row, a field's expiry is a minimal uvarint of Unix milliseconds, or 0 for none. If
// any field has an expiry, every field has this number.

func readTime(p []byte, at int) (ms int64, next int, err error) {
	v, width := binary.Uvarint(p[min(at, len(p)):])
	if width <= 0 || width > 1 && p[at+width-1] == 0 || int64(v) < 0 {
		return 0, 0, errCorrupt
	}
	return int64(v), at + width, nil
}

// setExpiry changes the expiry of the iterator's current element in p. It invalidates the iterator.
func (w *pairs) setExpiry(p []byte, ms int64) []byte {
	room := uvarintSize(uint64(ms))
	p = splice(p, w.start, w.start+uvarintSize(uint64(w.ms)), room)
	binary.PutUvarint(p[w.start:w.start+room], uint64(ms))
	return p
}

// repack copies a packed hash without the fields that have expired at now. from and to say whether the input and the
// output include expiries.
func repack(p []byte, from, to bool, now int64) ([]byte, error) {
	n := 0
	fresh := make([]byte, packedHeader, len(p)+len(p)/4)
	w := walkPairs(p, from)
	for w.next() {
		if w.ms != 0 && w.ms <= now {
			continue
		}
		if n++; to {
			fresh = binary.AppendUvarint(fresh, uint64(w.ms))
		}
		fresh = appendChunk(appendChunk(fresh, w.field), w.data)
	}
	setPackedCount(fresh, n)
	return fresh, w.err
}

// packedTimes returns the earliest expiry in a packed hash, and the latest one if all fields expire.
func packedTimes(p []byte) (next, last int64, err error) {
	w := walkPairs(p, true)
	all := true
	for w.next() {
		if w.ms == 0 {
			all = false
			continue
		}
		if last = max(last, w.ms); next == 0 || w.ms < next {
			next = w.ms
		}
	}
	if !all {
		last = 0
	}
	return next, last, w.err
}
