package rdb

import (
	"encoding/binary"
	"math"
	"strconv"
)

// Decoder parses the encoding of RDB values. Reader uses it on a file to find where a value ends, and package datatype
// uses it on a DUMP payload in memory. It allocates nothing.
//
// The first error is kept in Err, and every later read returns zero values. A Decoder for a payload can be copied, and
// the copy continues from the same position.
type Decoder struct {
	Rest []byte // The unread part of a payload in memory.
	Err  error

	malformed error   // The error for a malformed payload.
	file      *Reader // Supplies the bytes instead of Rest, if set.
}

// NewDecoder returns a decoder of b that reports malformed input with the given error.
func NewDecoder(b []byte, malformed error) Decoder { return Decoder{Rest: b, malformed: malformed} }

// Fail stops the decoder because the input is malformed.
func (d *Decoder) Fail() { d.Stop(d.malformed) }

// Stop stops the decoder with err, unless it already has an error.
func (d *Decoder) Stop(err error) {
	if d.Rest = nil; d.Err == nil {
		d.Err = err
	}
}

// failf is like Fail, but adds a message when decoding a file. For a payload in memory, the message is dropped.
func (d *Decoder) failf(format string, args ...any) {
	if d.file != nil {
		d.file.fail(format, args...)
	}
	d.Fail()
}

// Take returns the next n bytes. When decoding a file, they are only valid until the next read.
func (d *Decoder) Take(n uint64) []byte {
	switch {
	case d.file != nil:
		return d.file.take(n)
	case n > uint64(len(d.Rest)):
		d.Fail()
		return nil
	}
	b := d.Rest[:n:n]
	d.Rest = d.Rest[n:]
	return b
}

// Uint reads a little-endian number of n bytes.
func (d *Decoder) Uint(n int) (v uint64) {
	for i, b := range d.Take(uint64(n)) {
		v |= uint64(b) << (8 * i)
	}
	return v
}

// Int reads a signed little-endian number of n bytes.
func (d *Decoder) Int(n int) int64 {
	shift := 64 - 8*n
	return int64(d.Uint(n)<<shift) >> shift
}

// BigEndian reads a big-endian number of n bytes.
func (d *Decoder) BigEndian(n int) (v uint64) {
	for _, b := range d.Take(uint64(n)) {
		v = v<<8 | uint64(b)
	}
	return v
}

// lengthOrEncoding reads a length, or the number of a special string encoding.
func (d *Decoder) lengthOrEncoding() (n uint64, encoding bool) {
	switch first := d.Uint(1); {
	case first < 0x40:
		return first, false
	case first < 0x80:
		return first&0x3f<<8 | d.Uint(1), false
	case first == 0x80:
		return d.BigEndian(4), false
	case first == 0x81:
		return d.BigEndian(8), false
	case first >= 0xc0:
		return first & 0x3f, true
	default:
		d.failf("a length has the invalid first byte 0x%x", first)
		return 0, false
	}
}

// Length reads a number in RDB's variable-length encoding.
func (d *Decoder) Length() uint64 {
	n, encoding := d.lengthOrEncoding()
	if encoding {
		d.failf("found a string where a number was expected")
		return 0
	}
	return n
}

// lenientLength is like Length, but tolerates a special string encoding marker in a DUMP payload. If the marker's
// number is at most limit, that number is returned as the length.
func (d *Decoder) lenientLength(limit uint64) uint64 {
	n, encoding := d.lengthOrEncoding()
	if encoding && (d.file != nil || n > limit) {
		d.failf("found a string where a number was expected")
		return 0
	}
	return n
}

// AppendLength appends a number in RDB's variable-length encoding.
func AppendLength(dst []byte, n uint64) []byte {
	switch {
	case n < 1<<6:
		return append(dst, byte(n))
	case n < 1<<14:
		return append(dst, 0x40|byte(n>>8), byte(n))
	case n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(dst, 0x80), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, 0x81), n)
}

// readCount reads the number of items that follow. It fails if a payload has fewer bytes left than that.
func (d *Decoder) readCount() uint64 {
	n := d.Length()
	if d.file == nil && n > uint64(len(d.Rest)) {
		d.Fail()
		return 0
	}
	return n
}

// forEachItem reads a count, and calls item that many times or until the decoder stops.
func (d *Decoder) forEachItem(item func()) {
	for n := d.readCount(); n > 0 && d.Err == nil; n-- {
		item()
	}
}

// Encoding is the way a string is stored.
type Encoding uint8

// The encodings of strings.
const (
	Raw     Encoding = iota
	Integer          // 1, 2 or 4 bytes that stand for a decimal number.
	LZF
)

// EncodedString is a string as it is stored. Reading it doesn't decompress it, so the caller can account for the memory
// first.
type EncodedString struct {
	Encoding Encoding
	Data     []byte
	Size     uint64 // The announced size after decompression for LZF, and otherwise the size of Data.
}

// EncodedString reads a string.
func (d *Decoder) EncodedString() EncodedString {
	const lzf = 3
	switch n, encoding := d.lengthOrEncoding(); {
	case !encoding:
		return EncodedString{Raw, d.Take(n), n}
	case n < lzf:
		return EncodedString{Integer, d.Take(1 << n), 1 << n}
	case n == lzf:
		compressed, size := d.Length(), d.Length()
		return EncodedString{LZF, d.Take(compressed), size}
	default:
		d.failf("a string has the unknown encoding %d", n)
		return EncodedString{}
	}
}

func (d *Decoder) skipString() { d.EncodedString() }

// HasPlausibleSize reports whether Data could decompress to Size bytes, and Size is at most limit.
func (s EncodedString) HasPlausibleSize(limit int) bool {
	return s.Size <= uint64(limit) && s.Size <= uint64(len(s.Data))*LZFGrowth
}

// AppendTo appends the decoded string. It returns false if the compressed data is corrupt.
func (s EncodedString) AppendTo(dst []byte) ([]byte, bool) {
	switch s.Encoding {
	case Integer:
		d := Decoder{Rest: s.Data}
		return strconv.AppendInt(dst, d.Int(len(s.Data)), 10), true
	case LZF:
		return AppendUnLZF(dst, s.Data, int(s.Size))
	}
	return append(dst, s.Data...), true
}

// Element is a string value, an element of a collection, or a packed string that holds many elements.
type Element struct {
	Name      EncodedString
	Value     EncodedString // Of a hash field.
	Packed    bool          // Name holds elements in the layout's Packing.
	Score     float64
	ScoreText []byte // Replaces Score unless it is nil.
	TTL       uint64 // As stored. See TTLFormat.
	MinExpiry uint64 // The base of TTLBefore, in Unix milliseconds.
}

// The container types of a quicklist node.
const (
	NodePlain  = 1
	NodePacked = 2
)

// Elements reads a value of any type that has a Layout, except streams and hash templates. It calls visit, unless that
// is nil, for each element. An error from visit stops the decoder.
func (d *Decoder) Elements(t Type, visit func(Element) error) {
	l := t.Layout()
	e := Element{Packed: l.Packing != Unpacked, MinExpiry: 1} // Without a stored base, TTLBefore is an absolute time.
	if l.minExpiry {
		e.MinExpiry = d.Uint(8)
	}
	n := uint64(1)
	if t != TypeString && !e.Packed || t == TypeQuicklist || t == TypeQuicklist2 {
		n = d.readCount()
	}
	for ; n > 0 && d.Err == nil; n-- {
		if l.TTL == TTLBefore {
			e.TTL = d.lenientLength(0)
		}
		if t == TypeQuicklist2 {
			container := d.lenientLength(NodePacked)
			if e.Packed = container == NodePacked; !e.Packed && container != NodePlain && visit != nil {
				d.Fail()
			}
		}
		e.Name = d.EncodedString()
		switch {
		case l.DataType == Hash && !e.Packed:
			e.Value = d.EncodedString()
		case t == TypeZSet:
			e.Score = math.Float64frombits(d.Uint(8))
		case t == TypeZSetText:
			e.Score, e.ScoreText = d.readTextScore()
		}
		if l.TTL == TTLAfter {
			e.TTL = d.Uint(8)
		}
		if d.Err == nil && visit != nil {
			if err := visit(e); err != nil {
				d.Stop(err)
			}
		}
	}
}

func (d *Decoder) readTextScore() (special float64, text []byte) {
	switch n := d.Uint(1); n {
	case 253:
		return math.NaN(), nil
	case 254:
		return math.Inf(1), nil
	case 255:
		return math.Inf(-1), nil
	default:
		return 0, d.Take(n)
	}
}

// SkipKeyAttributes skips what Redis 8.6 and later may write before the type byte of a payload: the no-evict flag and
// the metadata of modules.
func (d *Decoder) SkipKeyAttributes() {
	for len(d.Rest) > 0 && (d.Rest[0] == opNoEvict || d.Rest[0] == opMetadata) {
		if d.Uint(1) == opMetadata {
			d.skipMetadata()
		}
	}
}

func (d *Decoder) skipMetadata() {
	d.forEachItem(func() {
		d.Take(4)
		d.skipModuleData()
	})
}
