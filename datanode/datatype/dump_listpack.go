package datatype

import (
	"encoding/binary"
	"strconv"

	"github.com/atolldb/atoll/datanode/rdb"
)

// packedUnknown is stored as the entry count of a listpack or ziplist whose real count doesn't fit in two bytes.
const packedUnknown = 1<<16 - 1

// openListpack starts reading a listpack, the packed format of Redis 7: total size (4), number of entries (2), entries,
// 0xff. An entry is an encoding byte, the rest of its length, the text or integer, and a back length by which it can be
// read backwards.
func (p *packedReader) openListpack() {
	p.checkSize()
	p.left = p.r.Uint(2)
	p.counted, p.end = p.left != packedUnknown, 0xff
	p.next = p.nextListpackEntry
}

func (p *packedReader) nextListpackEntry(buf *[]byte) []byte {
	p.countEntry()
	all := p.r.Rest
	var text []byte
	switch kind := p.r.Uint(1); {
	case kind < 0x80:
		*buf = strconv.AppendUint((*buf)[:0], kind, 10)
		text = *buf
	case kind < 0xc0:
		text = p.r.Take(kind & 0x3f)
	case kind < 0xe0:
		v := int64((kind&0x1f<<8|p.r.Uint(1))<<51) >> 51
		*buf = strconv.AppendInt((*buf)[:0], v, 10)
		text = *buf
	case kind < 0xf0:
		text = p.r.Take(kind&0xf<<8 | p.r.Uint(1))
	case kind == 0xf0:
		text = p.r.Take(p.r.Uint(4))
	case kind <= 0xf4:
		text = p.readInt(buf, [...]int{2, 3, 4, 8}[kind-0xf1])
	default:
		p.r.Fail()
	}
	if size := len(all) - len(p.r.Rest); p.r.Err == nil {
		var back [5]byte
		if want := appendBack(back[:0], size); string(p.r.Take(uint64(len(want)))) != string(want) {
			p.r.Fail()
		}
	}
	return text
}

// nextIntEntry reads a listpack entry that must be an integer.
func (p *packedReader) nextIntEntry() int64 {
	n, ok := ParseInt(p.nextListpackEntry(&p.first))
	if !ok {
		p.r.Fail()
	}
	return n
}

// appendBack appends the back length of a listpack entry: seven bits per byte, most significant first, with the high
// bit set in all bytes but the first.
func appendBack(dst []byte, size int) []byte {
	n := 1
	for s := size >> 7; s > 0; s >>= 7 {
		n++
	}
	for i := n - 1; i >= 0; i-- {
		b := byte(size>>(7*i)) & 0x7f
		if i < n-1 {
			b |= 0x80
		}
		dst = append(dst, b)
	}
	return dst
}

// appendPart appends a listpack entry, in an integer encoding if the text is an integer.
func appendPart(dst, text []byte) []byte {
	start := len(dst)
	if v, ok := ParseInt(text); ok {
		dst = appendPartInt(dst, v)
	} else {
		switch n := len(text); {
		case n < 1<<6:
			dst = append(dst, 0x80|byte(n))
		case n < 1<<12:
			dst = append(dst, 0xe0|byte(n>>8), byte(n))
		default:
			dst = append(dst, 0xf0, byte(n), byte(n>>8), byte(n>>16), byte(n>>24))
		}
		dst = append(dst, text...)
	}
	return appendBack(dst, len(dst)-start)
}

func appendPartInt(dst []byte, v int64) []byte {
	bytes := 0
	switch {
	case v >= 0 && v < 1<<7:
		return append(dst, byte(v))
	case v >= -1<<12 && v < 1<<12:
		return append(dst, 0xc0|byte(v>>8)&0x1f, byte(v))
	case v >= -1<<15 && v < 1<<15:
		dst, bytes = append(dst, 0xf1), 2
	case v >= -1<<23 && v < 1<<23:
		dst, bytes = append(dst, 0xf2), 3
	case v >= -1<<31 && v < 1<<31:
		dst, bytes = append(dst, 0xf3), 4
	default:
		dst, bytes = append(dst, 0xf4), 8
	}
	for i := range bytes {
		dst = append(dst, byte(v>>(8*i)))
	}
	return dst
}

// openZiplist starts reading a ziplist, the packed format before Redis 7: total size (4), offset of the last entry (4),
// number of entries (2), entries, 0xff. An entry is the size of the previous entry, an encoding byte, the rest of its
// length, and the text or integer.
func (p *packedReader) openZiplist() {
	p.checkSize()
	p.r.Take(4)
	p.left = p.r.Uint(2)
	p.counted, p.end = p.left != packedUnknown, 0xff
	p.next = p.nextZiplistEntry
}

func (p *packedReader) nextZiplistEntry(buf *[]byte) []byte {
	p.countEntry()
	all := p.r.Rest
	before := p.r.Uint(1)
	if before == 254 {
		before = p.r.Uint(4)
	}
	if before != p.before {
		p.r.Fail()
	}
	var text []byte
	switch kind := p.r.Uint(1); {
	case kind < 0x40:
		text = p.r.Take(kind)
	case kind < 0x80:
		text = p.r.Take(kind&0x3f<<8 | p.r.Uint(1))
	case kind == 0x80:
		text = p.r.Take(p.r.BigEndian(4))
	case kind == 0xc0:
		text = p.readInt(buf, 2)
	case kind == 0xd0:
		text = p.readInt(buf, 4)
	case kind == 0xe0:
		text = p.readInt(buf, 8)
	case kind == 0xf0:
		text = p.readInt(buf, 3)
	case kind == 0xfe:
		text = p.readInt(buf, 1)
	case kind >= 0xf1 && kind <= 0xfd:
		*buf = strconv.AppendUint((*buf)[:0], kind-0xf1, 10)
		text = *buf
	default:
		p.r.Fail()
	}
	p.before = uint64(len(all) - len(p.r.Rest))
	return text
}

// packedReader iterates over the entries of a listpack, ziplist, zipmap or intset.
type packedReader struct {
	r       rdb.Decoder
	next    func(buf *[]byte) []byte
	end     byte // The terminator after the last entry, or 0 if the format has none.
	counted bool // Whether left is the exact number of remaining entries.
	left    uint64
	width   int    // The size of an intset's integers.
	before  uint64 // The size of a ziplist's previous entry.
	// Buffers for the text of entries that are stored as integers.
	first, second, third []byte
}

// more reports whether there is another entry. At the end, it fails the decoder if there are trailing bytes.
func (p *packedReader) more() bool {
	switch {
	case p.r.Err != nil:
		return false
	case p.end == 0 && p.left > 0, len(p.r.Rest) > 1 && p.r.Rest[0] != p.end:
		return true
	case p.end == 0 && len(p.r.Rest) == 0, p.end != 0 && len(p.r.Rest) == 1 && p.r.Rest[0] == p.end && (!p.counted || p.left == 0):
		return false
	}
	p.r.Fail()
	return false
}

// countEntry decrements the number of remaining entries, if the header gave one. It fails the decoder if none remain.
func (p *packedReader) countEntry() {
	if p.counted {
		if p.left == 0 {
			p.r.Fail()
			return
		}
		p.left--
	}
}

func (p *packedReader) openIntset() {
	p.width = int(p.r.Uint(4))
	p.left, p.counted = p.r.Uint(4), true
	if p.width != 2 && p.width != 4 && p.width != 8 || p.left*uint64(p.width) != uint64(len(p.r.Rest)) {
		p.r.Fail()
	}
	p.next = func(buf *[]byte) []byte {
		p.countEntry()
		return p.readInt(buf, p.width)
	}
}

// readInt reads a signed little-endian integer of the given size, and returns it as decimal text.
func (p *packedReader) readInt(buf *[]byte, bytes int) []byte {
	*buf = strconv.AppendInt((*buf)[:0], p.r.Int(bytes), 10)
	return *buf
}

// openZipmap starts reading a zipmap, the packed hash format before Redis 2.6.
func (p *packedReader) openZipmap() {
	p.r.Take(1) // The number of fields, which may be unknown.
	p.end = 0xff
	size := func() uint64 {
		switch n := p.r.Uint(1); n {
		case 254:
			return p.r.Uint(4)
		case 255:
			p.r.Fail()
			return 0
		default:
			return n
		}
	}
	value := false
	p.next = func(*[]byte) []byte {
		n, free := size(), uint64(0)
		if value {
			free = p.r.Uint(1)
		}
		value = !value
		text := p.r.Take(n)
		p.r.Take(free)
		return text
	}
}

// checkSize verifies the total size at the start of a listpack or ziplist.
func (p *packedReader) checkSize() {
	if uint64(len(p.r.Rest)) < 4 || uint64(binary.LittleEndian.Uint32(p.r.Rest)) != uint64(len(p.r.Rest)) {
		p.r.Fail()
	}
	p.r.Take(4)
}
