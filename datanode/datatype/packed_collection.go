package datatype

import (
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// A small collection is "packed": all its elements are encoded in the key's row.
//
//	count, 2 bytes little endian | element, count times
//	set element: uvarint len(member) | member
//	hash element: uvarint len(field) | field | uvarint len(value) | value
//	hash element, if any field expires: uvarint expiry | hash element
//	list element: uvarint len(element) | element
//	zset element: 8 bytes of score (appendScore) | uvarint len(member) | member, in the order of (score, member)
//
// Nothing follows the last element. The data type is stored in the row's header, so a new encoding needs a new type
// tag. Lengths are minimal uvarints, so the same elements in the same order always have the same encoding.
const (
	packedHeader   = 2
	packedCountMax = 1<<16 - 1
)

// Limits are the sizes up to which a collection or a string is stored in a single row. Larger values are spread over
// many rows.
type Limits struct {
	Hash, List, Set, ZSet Limit
	String                StringLimit // If it is zero, DefaultLimits.String applies.
	// WholeFactor says how many times its Limit's size a collection may have while it is only written as a whole (packed_whole.go).
	// With 0, the Limit always applies.
	WholeFactor int
}

// StringLimit decides when a string is split into pieces.
type StringLimit struct {
	Bytes int   // A longer string is split when it is modified in place.
	Whole int   // A longer string is split when it is written as a whole.
	Piece uint8 // A piece has 1<<Piece bytes.
}

const defaultString, defaultPiece = 16 << 10, 12

// Limit bounds the collections of one type that are stored in a single row.
type Limit struct {
	Members int // the largest number of fields or members, at most 65535
	Bytes   int // the largest packed form, in bytes
}

// LimitsOf returns limits that are the same for all types.
func LimitsOf(members, bytes int) Limits {
	l := Limit{members, bytes}
	return Limits{Hash: l, List: l, Set: l, ZSet: l, String: StringLimit{bytes, 4 * bytes, 4}}
}

// DefaultLimits are used unless a node is configured otherwise. With them, a HyperLogLog fits in one row, and SETBIT on
// a large bitmap writes only 4 KiB.
var DefaultLimits = func() Limits {
	l := LimitsOf(128, 2<<10)
	l.String = StringLimit{defaultString, 1 << 20, defaultPiece}
	l.WholeFactor = defaultWholeFactor
	return l
}()

func (l *Limits) stringLimit() StringLimit {
	if l == nil || l.String == (StringLimit{}) {
		return DefaultLimits.String
	}
	return l.String
}

func (l *Limits) forType(t store.Type) Limit {
	switch {
	case l == nil:
	case t == store.TypeHash:
		return l.Hash
	case t == store.TypeList:
		return l.List
	case t.Layout() == keytype.Members:
		return l.Set
	case t == store.TypeZSet:
		return l.ZSet
	}
	return Limit{} // Other types never fit in a single row.
}

func packedCount(p []byte) (int, error) {
	if len(p) < packedHeader {
		return 0, errCorrupt
	}
	return int(binary.LittleEndian.Uint16(p)), nil
}

// countPacked is packedCount for data that is validated elsewhere.
func countPacked(p []byte) int {
	n, _ := packedCount(p)
	return n
}

func setPackedCount(p []byte, count int) { binary.LittleEndian.PutUint16(p, uint16(count)) }

// readChunk reads a length and that many bytes at offset at, and returns the offset behind them.
func readChunk(p []byte, at int) (chunk []byte, next int, err error) {
	if at < len(p) && p[at] < 0x80 { // one byte of length: nearly always
		next = at + 1 + int(p[at])
		if next > len(p) {
			return nil, 0, errCorrupt
		}
		return p[at+1 : next : next], next, nil
	}
	n, width := binary.Uvarint(p[min(at, len(p)):])
	if width <= 0 || width > 1 && p[at+width-1] == 0 || n > uint64(len(p)-at-width) {
		return nil, 0, errCorrupt
	}
	at += width
	next = at + int(n)
	return p[at:next:next], next, nil
}

func appendChunk(dst, chunk []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(chunk)))
	return append(dst, chunk...)
}

// readElement decodes the element at an offset of a packed list, set, sorted set, or hash without expiries. value is what the
// member's row would hold. end is the offset of the next element.
func readElement(p []byte, t store.Type, at int) (member, value []byte, end int) {
	if t == store.TypeZSet {
		if len(p)-at < scoreSize {
			check(errCorrupt)
		}
		value = p[at : at+scoreSize : at+scoreSize]
		at += scoreSize
	}
	member, end, err := readChunk(p, at)
	if t == store.TypeHash && err == nil {
		value, end, err = readChunk(p, end)
	}
	check(err)
	return member, value, end
}

// appendElement is the inverse of readElement.
func appendElement(dst []byte, t store.Type, member, value []byte) []byte {
	switch t {
	case store.TypeZSet:
		return appendChunk(append(dst, value...), member)
	case store.TypeHash:
		return appendChunk(appendChunk(dst, member), value)
	}
	return appendChunk(dst, member)
}

func chunkSize(n int) int { return uvarintSize(uint64(n)) + n }

func uvarintSize(u uint64) int {
	size := 1
	for ; u >= 0x80; u >>= 7 {
		size++
	}
	return size
}

// splice resizes the range p[from:to] to room bytes, and returns the resulting slice. The caller fills in the range.
func splice(p []byte, from, to, room int) []byte {
	switch grow := room - (to - from); {
	case grow > 0:
		old := len(p)
		p = slices.Grow(p, grow)[:old+grow]
		copy(p[to+grow:], p[to:old])
	case grow < 0:
		copy(p[to+grow:], p[to:])
		p = p[:len(p)+grow]
	}
	return p
}

// items walks a packed list or set from front to back without allocating.
type items struct {
	p        []byte
	at, left int
	start    int // offset of the current element
	data     []byte
	err      error
}

func walkItems(p []byte) items {
	n, err := packedCount(p)
	return items{p: p, at: packedHeader, left: n, err: err}
}

// next advances to the next element and reports whether there is one. After it returns false, w.err is set if the data
// is corrupt.
func (w *items) next() bool {
	if w.err != nil {
		return false
	}
	if w.left == 0 {
		if w.at != len(w.p) {
			w.err = errCorrupt
		}
		return false
	}
	w.start = w.at
	if w.data, w.at, w.err = readChunk(w.p, w.at); w.err != nil {
		return false
	}
	w.left--
	return true
}

// pairs walks a packed hash from front to back without allocating.
type pairs struct {
	p           []byte
	at, left    int
	field, data []byte
	start       int   // offset of the current element
	timed       bool  // each element has an expiry
	ms          int64 // The current field's expiry, or 0.
	err         error
}

func walkPairs(p []byte, timed bool) pairs {
	n, err := packedCount(p)
	return pairs{p: p, at: packedHeader, left: n, timed: timed, err: err}
}

// next advances to the next field and reports whether there is one. After it returns false, w.err is set if the data is
// corrupt.
func (w *pairs) next() bool {
	if w.err != nil {
		return false
	}
	if w.left == 0 {
		if w.at != len(w.p) {
			w.err = errCorrupt
		}
		return false
	}
	w.start = w.at
	if w.timed {
		if w.ms, w.at, w.err = readTime(w.p, w.at); w.err != nil {
			return false
		}
	}
	if w.field, w.at, w.err = readChunk(w.p, w.at); w.err != nil {
		return false
	}
	if w.data, w.at, w.err = readChunk(w.p, w.at); w.err != nil {
		return false
	}
	w.left--
	return true
}

// find advances to field, and reports whether it is there.
func (w *pairs) find(field []byte) bool {
	for w.skipOthers(field); w.next(); w.skipOthers(field) {
		if string(w.field) == string(field) {
			return true
		}
	}
	return false
}

// skipOthers passes the following elements that certainly aren't field, several times as fast as next. It leaves expiries, lengths of
// more than one byte and corrupt data to next.
func (w *pairs) skipOthers(field []byte) {
	if w.timed || len(field) == 0 {
		return
	}
	p, at, left := w.p, w.at, w.left
	for ; left > 0 && at < len(p); left-- {
		fieldLen := int(p[at])
		valueAt := at + 1 + fieldLen
		if fieldLen >= 0x80 || valueAt >= len(p) || p[valueAt] >= 0x80 {
			break
		}
		if fieldLen == len(field) && p[valueAt-1] == field[fieldLen-1] && p[at+1] == field[0] {
			break
		}
		at = valueAt + 1 + int(p[valueAt])
	}
	w.at, w.left = at, left
}

// scores walks a packed sorted set from front to back without allocating.
type scores struct {
	p        []byte
	at, left int
	start    int // offset of the current element
	member   []byte
	score    float64
	err      error
}

func walkScores(p []byte) scores {
	n, err := packedCount(p)
	return scores{p: p, at: packedHeader, left: n, err: err}
}

func (w *scores) next() bool {
	if w.err != nil {
		return false
	}
	if w.left == 0 {
		if w.at != len(w.p) {
			w.err = errCorrupt
		}
		return false
	}
	w.start = w.at
	if len(w.p)-w.at < scoreSize {
		w.err = errCorrupt
		return false
	}
	if w.score, w.err = decodeScore(w.p[w.at : w.at+scoreSize]); w.err != nil {
		return false
	}
	if w.member, w.at, w.err = readChunk(w.p, w.at+scoreSize); w.err != nil {
		return false
	}
	w.left--
	return true
}

// putPair sets a field in p, the single-row encoding of a hash, and reports whether the field is new. It modifies p in
// place and may grow it. An existing field keeps its expiry.
func putPair(p []byte, timed bool, field, value []byte) (packed []byte, created bool, err error) {
	w := walkPairs(p, timed)
	if w.find(field) {
		return setItem(p, w.at-chunkSize(len(w.data)), w.at, value), false, nil
	}
	if w.err != nil {
		return p, false, w.err
	}
	n := countPacked(p)
	if n == packedCountMax {
		return p, false, errCorrupt // Limits keeps the count far below this.
	}
	if timed {
		p = append(p, 0)
	}
	p = appendChunk(appendChunk(p, field), value)
	setPackedCount(p, n+1)
	return p, true, nil
}

// cutPair removes a field from the packed hash in p.
func cutPair(p []byte, timed bool, field []byte) (packed []byte, removed bool, err error) {
	w := walkPairs(p, timed)
	if w.find(field) {
		return cutPacked(p, w.start, w.at, 1), true, nil
	}
	return p, false, w.err
}

// putScore inserts a member in score order into p, the single-row encoding of a sorted set. The member must not be in p
// yet.
func putScore(p, member []byte, score float64) ([]byte, error) {
	w := walkScores(p)
	at := packedHeader
	for w.next() {
		if w.score > score || w.score == score && string(w.member) > string(member) {
			break
		}
		at = w.at
	}
	if w.err != nil {
		return p, w.err
	}
	n := countPacked(p)
	if n == packedCountMax {
		return p, errCorrupt // Limits keeps the count far below this.
	}
	room := scoreSize + chunkSize(len(member))
	p = splice(p, at, at, room)
	appendChunk(appendScore(p[at:at:at+room], score), member)
	setPackedCount(p, n+1)
	return p, nil
}

// cutPacked removes count elements, which lie in p[from:to], from a packed collection.
func cutPacked(p []byte, from, to, count int) []byte {
	n := countPacked(p)
	p = splice(p, from, to, 0)
	setPackedCount(p, n-count)
	return p
}
