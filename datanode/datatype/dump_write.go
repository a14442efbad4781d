package datatype

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	dumpNodeBytes   = 8 << 10 // of a list's node
	dumpCompressMin = 20
)

// Dump appends the DUMP payload of the value at key, and reports whether the key exists. It calls more with the current
// length as it goes, and stops early if more returns false.
func (s Space) Dump(dst, key []byte, more func(n int) bool) ([]byte, bool) {
	row, ok := s.Row(key)
	if !ok {
		return dst, false
	}
	s.Looks = nil
	start := len(dst)
	w := &dumpWriter{b: dst, more: more}
	operationsOf(row.Type).dump(w, s, key)
	return appendFooter(w.b, start), true
}

// dumpWriter writes one value.
type dumpWriter struct {
	b    []byte
	pack []byte // The listpack or the string being built.
	n    int    // Its number of entries.
	more func(n int) bool

	parts   bool // Set if more drains b, as EncodeRDBValue's callback does.
	scratch []byte
}

// appendDumpString appends an RDB string. It uses an integer encoding for integers of up to 32 bits, and LZF if that is
// shorter, with scratch as the compression buffer.
func appendDumpString(dst, text []byte, scratch *[]byte) []byte {
	if v, ok := ParseInt(text); ok && len(text) <= 11 {
		switch {
		case v >= -1<<7 && v < 1<<7:
			return append(dst, 0xc0, byte(v))
		case v >= -1<<15 && v < 1<<15:
			return append(dst, 0xc1, byte(v), byte(v>>8))
		case v >= -1<<31 && v < 1<<31:
			return append(dst, 0xc2, byte(v), byte(v>>8), byte(v>>16), byte(v>>24))
		}
	}
	if len(text) > dumpCompressMin {
		packed, ok := rdb.AppendLZF((*scratch)[:0], text, len(text)-4)
		if *scratch = packed; ok {
			dst = rdb.AppendLength(append(dst, 0xc3), uint64(len(packed)))
			dst = rdb.AppendLength(dst, uint64(len(text)))
			return append(dst, packed...)
		}
	}
	return append(rdb.AppendLength(dst, uint64(len(text))), text...)
}

func (w *dumpWriter) writeString(b []byte) bool {
	w.b = appendDumpString(w.b, b, &w.scratch)
	return w.more(len(w.b))
}

// writeLongString writes an RDB string of size bytes from its parts, and reports whether to continue. A string of fileWhole bytes
// or more is written part by part, without compression, so that it needn't be in memory at once.
func (w *dumpWriter) writeLongString(tx *store.Tx, size int64, parts iter.Seq[[]byte]) bool {
	if size < fileWhole {
		tx.ChargeBuffer(int(size))
		w.pack = w.pack[:0]
		for part := range parts {
			w.pack = append(w.pack, part...)
		}
		return w.writeString(w.pack)
	}
	w.b = rdb.AppendLength(w.b, uint64(size))
	for part := range parts {
		if w.b = append(w.b, part...); !w.more(len(w.b)) {
			return false
		}
	}
	return true
}

// addListpackString adds a string to the listpack being built.
func (w *dumpWriter) addListpackString(text []byte) {
	w.startListpackEntry()
	w.pack = appendPart(w.pack, text)
}

func (w *dumpWriter) startListpackEntry() {
	if w.n == 0 {
		w.pack = append(w.pack[:0], 0, 0, 0, 0, 0, 0)
	}
	w.n++
}

// writeListpack finishes the current listpack, writes it as an RDB string, and reports whether to continue.
func (w *dumpWriter) writeListpack() bool {
	w.pack = append(w.pack, 0xff)
	binary.LittleEndian.PutUint32(w.pack, uint32(len(w.pack)))
	binary.LittleEndian.PutUint16(w.pack[4:], uint16(min(w.n, packedUnknown)))
	w.n = 0
	return w.writeString(w.pack)
}

func (w *dumpWriter) writeStringValue(s Space, key []byte) {
	value, _, _ := s.String(key)
	s.Tx.ChargeBuffer(len(value))
	w.b = appendDumpString(append(w.b, rdb.TypeString), value, &w.scratch)
}

func (w *dumpWriter) writeHash(s Space, key []byte) {
	h, _ := s.Hash(key)
	if h.timed {
		w.writeHashWithExpiries(&h)
		return
	}
	if h.fitsListpack() {
		w.b = append(w.b, rdb.TypeHashListpack)
		h.Each(func(field, value []byte) bool {
			w.addListpackString(field)
			w.addListpackString(value)
			return true
		})
		w.writeListpack()
		return
	}
	w.b = rdb.AppendLength(append(w.b, rdb.TypeHash), uint64(h.Len()))
	h.Each(func(field, value []byte) bool { return w.writeString(field) && w.writeString(value) })
}

// writeHashWithExpiries writes a hash with expiring fields. Each expiry is stored as 1 plus its offset from the earliest one.
func (w *dumpWriter) writeHashWithExpiries(h *Hash) {
	first := max(h.row.NextMS, h.Tx.Now()+1)
	w.b = binary.LittleEndian.AppendUint64(append(w.b, rdb.TypeHashTTL), uint64(first))
	w.b = rdb.AppendLength(w.b, uint64(h.Len()))
	h.EachWithExpiry(func(field, value []byte, ms int64) bool {
		after := uint64(0)
		if ms != 0 {
			after = uint64(ms-first) + 1
		}
		w.b = rdb.AppendLength(w.b, after)
		return w.writeString(field) && w.writeString(value)
	})
}

func (w *dumpWriter) writeSet(s Space, key []byte) {
	set, _ := s.Set(key)
	width := 0
	if set.Len() <= intsetMax {
		width = intsetWidth(&set)
	}
	if width > 0 {
		w.b = appendDumpString(append(w.b, rdb.TypeSetIntset), intset(&set, width), &w.scratch)
		return
	}
	w.b = rdb.AppendLength(append(w.b, rdb.TypeSet), uint64(set.Len()))
	set.Each(w.writeString)
}

// writeList writes a list as a quicklist, with nodes of about 8 KiB.
func (w *dumpWriter) writeList(s Space, key []byte) {
	l, _ := s.List(key)
	w.b = append(w.b, rdb.TypeQuicklist2)
	w.writeNodes(func() uint32 { return w.writeListNodes(&l) })
}

func (w *dumpWriter) writeListNodes(l *List) (nodes uint32) {
	more := true
	flush := func() {
		if w.n > 0 {
			w.b = append(w.b, rdb.NodePacked)
			more = w.writeListpack()
			nodes++
		}
	}
	l.Each(0, l.Len(), false, func(_ int64, value []byte) bool {
		if w.n > 0 && len(w.pack)+len(value) > dumpNodeBytes {
			flush()
		}
		w.addListpackString(value)
		return more
	})
	flush()
	return nodes
}

func (w *dumpWriter) writeZSet(s Space, key []byte) {
	z, _ := s.ZSet(key)
	if z.fitsListpack() {
		w.b = append(w.b, rdb.TypeZSetListpack)
		z.Walk(z.FullSpan(), false, 0, -1, func(member []byte, score float64) bool {
			var text [32]byte
			w.addListpackString(member)
			w.addListpackString(appendScoreText(text[:0], score))
			return true
		})
		w.writeListpack()
		return
	}
	w.b = rdb.AppendLength(append(w.b, rdb.TypeZSet), uint64(z.Len()))
	// Highest score first, the order that Redis loads fastest.
	z.Walk(z.FullSpan(), true, 0, -1, func(member []byte, score float64) bool {
		more := w.writeString(member)
		w.b = binary.LittleEndian.AppendUint64(w.b, math.Float64bits(score))
		return more
	})
}

func appendScoreText(dst []byte, score float64) []byte {
	switch {
	case math.IsInf(score, 1):
		return append(dst, "inf"...)
	case math.IsInf(score, -1):
		return append(dst, "-inf"...)
	case score == math.Trunc(score) && math.Abs(score) < 1<<53:
		return strconv.AppendInt(dst, int64(score), 10)
	}
	return strconv.AppendFloat(dst, score, 'g', 17, 64)
}

// intsetWidth returns the bytes per member of an intset for s, or 0 if a member is not an integer.
func intsetWidth(s *Set) (width int) {
	width = 2
	s.Each(func(member []byte) bool {
		v, ok := ParseInt(member)
		switch {
		case !ok:
			width = 0
		case v != int64(int32(v)):
			width = 8
		case v != int64(int16(v)):
			width = max(width, 4)
		}
		return ok
	})
	return width
}

// intset encodes s as a Redis intset: the width (4 bytes), the count (4 bytes), and the integers in ascending order,
// all in little endian.
func intset(s *Set, width int) []byte {
	numbers := make([]int64, 0, s.Len())
	s.Each(func(member []byte) bool {
		v, _ := ParseInt(member)
		numbers = append(numbers, v)
		return true
	})
	slices.Sort(numbers)
	b := binary.LittleEndian.AppendUint32(nil, uint32(width))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(numbers)))
	for _, v := range numbers {
		for i := range width {
			b = append(b, byte(v>>(8*i)))
		}
	}
	return b
}
