package datatype

import (
	"encoding/binary"
	"math/bits"

	"github.com/atolldb/atoll/datanode/store"
)

// MaxBitOffset is the highest offset of a bit in a string.
const MaxBitOffset = MaxStringBytes*8 - 1

// Bit returns the bit at offset, where offset 0 is the most significant bit of the first byte. Bits past the end are 0.
func Bit(value []byte, offset int64) byte {
	at := offset >> 3
	if at >= int64(len(value)) {
		return 0
	}
	return value[at] >> (7 - offset&7) & 1
}

func putBit(value []byte, offset int64, bit byte) {
	shift := 7 - offset&7
	value[offset>>3] = value[offset>>3]&^(1<<shift) | bit<<shift
}

// SetBit sets a bit of the string at key and returns its old value. The string is zero-padded as needed, and keeps its
// expiry.
func (s Space) SetBit(key []byte, offset int64, bit byte) (old byte, err error) {
	at := offset >> 3
	row, _, err := s.StringRow(key)
	if err == nil {
		err = s.checkStringGrowth(&row, at+1)
	}
	if err != nil {
		return 0, err
	}
	stored, i := row.Data, at
	if row.Spread {
		stored, _ = s.Tx.GetPiece(s.DB, key, row.Version, s.pieceName(at>>row.Piece))
		i &= 1<<row.Piece - 1
	}
	var b [1]byte
	isStored := i < int64(len(stored))
	if isStored {
		b[0] = stored[i]
	}
	if old = Bit(b[:], offset&7); old == bit && at < StringLen(&row) {
		return bit, nil // nothing is written
	}
	putBit(b[:], offset&7, bit)
	if isStored && row.Spread { // The key row stays as it is.
		s.Tx.WritePiece(s.DB, key, &row, s.pieceName(at>>row.Piece), int(i), b[:])
	} else {
		s.overwriteStringRange(key, row, at, b[:])
	}
	s.Notify("setbit", key)
	return old, nil
}

// StringEdit is a part of a string that is being changed.
type StringEdit struct {
	Space
	key  []byte
	row  store.Row
	from int64
	Data []byte
}

// EditString returns a copy of n bytes of the string at key, starting at offset from. Bytes past the end are zero.
func (s Space) EditString(key []byte, from, n int64) (StringEdit, error) {
	row, _, err := s.StringRow(key)
	if err == nil {
		err = s.checkStringGrowth(&row, from+n)
	}
	if err != nil {
		return StringEdit{}, err
	}
	s.Tx.ChargeBuffer(int(n))
	b := s.Buf.part[:0]
	for part := range s.StringParts(key, &row, from, from+n) {
		b = append(b, part...)
	}
	b = append(b, make([]byte, int(n)-len(b))...)
	s.Buf.part = b
	return StringEdit{Space: s, key: key, row: row, from: from, Data: b}, nil
}

// Save writes the part back. The string keeps its expiry.
func (e *StringEdit) Save() { e.overwriteStringRange(e.key, e.row, e.from, e.Data) }

// GrowString zero-pads the string at key to length, and reports whether it was shorter.
func (s Space) GrowString(key []byte, length int64) (grown bool, err error) {
	row, _, err := s.StringRow(key)
	if err != nil || length <= StringLen(&row) {
		return false, err
	}
	if err := s.checkStringGrowth(&row, length); err != nil {
		return false, err
	}
	s.overwriteStringRange(key, row, length, nil)
	return true, nil
}

// CountBits counts the set bits of the string at key from bit start to bit end, inclusive. Both offsets must be within
// the string. row is the key's row, which the caller has read.
func (s Space) CountBits(key []byte, row *store.Row, start, end int64) (n int64) {
	at := start >> 3 * 8 // the first bit of the part
	for part := range s.StringParts(key, row, start>>3, end>>3+1) {
		n += countBits(part, max(start-at, 0), min(end-at, int64(len(part))*8-1))
		at += int64(len(part)) * 8
	}
	return n
}

func countBits(value []byte, start, end int64) int64 {
	n := int64(0)
	for ; start <= end && start&7 != 0; start++ {
		n += int64(Bit(value, start))
	}
	for ; end >= start && end&7 != 7; end-- {
		n += int64(Bit(value, end))
	}
	if start > end {
		return n
	}
	b := value[start>>3 : end>>3+1]
	for ; len(b) >= 64; b = b[64:] { // One word at a time, the loop would cost more than the counting.
		n += int64(countWord(b[0:]) + countWord(b[8:]) + countWord(b[16:]) + countWord(b[24:]))
		n += int64(countWord(b[32:]) + countWord(b[40:]) + countWord(b[48:]) + countWord(b[56:]))
	}
	for ; len(b) >= 8; b = b[8:] {
		n += int64(countWord(b))
	}
	for _, v := range b {
		n += int64(bits.OnesCount8(v))
	}
	return n
}

func countWord(b []byte) int { return bits.OnesCount64(binary.LittleEndian.Uint64(b)) }

// FindBit returns the first offset from start to end, inclusive, that holds bit, or -1. start and end must be within
// the string at key. row is the key's row, which the caller has read.
func (s Space) FindBit(key []byte, row *store.Row, bit byte, start, end int64) int64 {
	at := start >> 3 * 8
	for part := range s.StringParts(key, row, start>>3, end>>3+1) {
		if i := findBit(part, bit, max(start-at, 0), min(end-at, int64(len(part))*8-1)); i >= 0 {
			return at + i
		}
		at += int64(len(part)) * 8
	}
	return -1
}

func findBit(value []byte, bit byte, start, end int64) int64 {
	skip := byte(0) // a byte without the bit
	if bit == 0 {
		skip = 0xff
	}
	skipWord := uint64(skip) * 0x0101010101010101
	for start <= end {
		if start&7 == 0 && end-start >= 63 && binary.LittleEndian.Uint64(value[start>>3:]) == skipWord {
			start += 64
			continue
		}
		if start&7 == 0 && end-start >= 7 && value[start>>3] == skip {
			start += 8
			continue
		}
		if Bit(value, start) == bit {
			return start
		}
		start++
	}
	return -1
}

// BitField is an integer field in a string, stored most significant bit first.
type BitField struct {
	Signed bool
	Width  int // bits: 1 to 64, or 63 unsigned
	Offset int64
}

// MinStringLen is the length of a string that ends with the field.
func (f BitField) MinStringLen() int64 { return (f.Offset+int64(f.Width)-1)>>3 + 1 }

// Get returns the field's value. Bits past the end of the string are 0. An unsigned field always fits an int64.
func (f BitField) Get(value []byte) int64 {
	var n uint64
	for i := range int64(f.Width) {
		n = n<<1 | uint64(Bit(value, f.Offset+i))
	}
	if f.Signed {
		shift := 64 - f.Width
		return int64(n<<shift) >> shift
	}
	return int64(n)
}

// Put stores the low bits of n in the field. The string must be long enough.
func (f BitField) Put(value []byte, n int64) {
	for i := range int64(f.Width) {
		putBit(value, f.Offset+i, byte(uint64(n)>>(int64(f.Width)-1-i)&1))
	}
}

// Overflow selects how a value that doesn't fit its field is handled.
type Overflow uint8

// The modes of BITFIELD's OVERFLOW option.
const (
	OverflowWrap Overflow = iota
	OverflowSaturate
	OverflowFail
)

// Add returns n+delta, wrapped or saturated to fit the field. ok is false on an overflow with OverflowFail. n itself
// may be out of range, as in BITFIELD SET. A negative n counts as too large for an unsigned field.
func (f BitField) Add(n, delta int64, how Overflow) (sum int64, ok bool) {
	low, high := int64(0), int64(uint64(1)<<(f.Width-1)-1)
	over, under := false, false
	if f.Signed {
		low = -high - 1
		// These subtractions may wrap around, as they do in Redis. As a result, the lowest int64 counts as an overflow,
		// not an underflow, of a field narrower than 64 bits.
		up, down := high-n, low-n
		over = n > high || delta > up && (f.Width < 64 || n >= 0 && delta > 0)
		under = !over && (n < low || delta < down && (f.Width < 64 || n < 0 && delta < 0))
	} else {
		high = int64(uint64(1)<<f.Width - 1)
		over = uint64(n) > uint64(high) || delta > 0 && delta > high-n
		under = !over && delta < 0 && delta < -n
	}
	sum = int64(uint64(n) + uint64(delta))
	switch {
	case !over && !under:
		return sum, true
	case how == OverflowFail:
		return 0, false
	case how == OverflowSaturate && over:
		return high, true
	case how == OverflowSaturate:
		return low, true
	}
	shift := 64 - f.Width
	if f.Signed {
		return sum << shift >> shift, true
	}
	return int64(uint64(sum) << shift >> shift), true
}
