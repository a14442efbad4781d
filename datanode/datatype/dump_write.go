package datatype

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/internal/value/lzf"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	dumpNodeBytes   = 8 << 10 // of a list's node
	dumpCompressMin = 20
	// dumpPartBytes is the approximate size of the parts in which a payload is collected. One buffer for all of it would be copied
	// each time that it grows. Such a copy can't be preempted, and the garbage collector stops all clients while it waits for that.
	dumpPartBytes = 256 << 10
	// dumpFirstBytesMax bounds the buffer that is allocated for a payload before its size is known.
	dumpFirstBytesMax = 32 << 10
	// dumpReportBytes is the growth of a payload after which its length is reported again.
	dumpReportBytes = 4 << 10
)

// Dump appends the DUMP payload of the value at key, and reports whether the key exists. It calls more with the current
// length as it goes, and stops early if more returns false.
func (s Space) Dump(dst, key []byte, more func(n int) bool) ([]byte, bool) {
	size, parts, ok := s.DumpInParts(key, func(n int) bool { return more(len(dst) + n) })
	dst = slices.Grow(dst, size)
	for _, part := range parts {
		dst = append(dst, part...)
	}
	return dst, ok
}

// DumpInParts is like Dump, but returns the payload's length and its parts.
func (s Space) DumpInParts(key []byte, more func(n int) bool) (size int, parts [][]byte, exists bool) {
	row, ok := s.Row(key)
	if !ok {
		return 0, nil, false
	}
	s.Looks = nil
	w := &dumpWriter{budget: store.WorkBudget(s.Tx)}
	w.b = make([]byte, 0, min(DiskBytes(nil, &row), dumpFirstBytesMax))
	reportAt := 0
	w.more = func(n int) bool {
		n += w.finishedBytes
		if n < reportAt {
			return true
		}
		if !more(n) {
			return false
		}
		reportAt = n + dumpReportBytes
		if len(w.b) >= dumpPartBytes {
			w.finishPart()
			w.b = make([]byte, 0, dumpPartBytes+dumpPartBytes/16)
		}
		return true
	}
	operationsOf(row.Type).dump(w, s, key)
	w.finishWithFooter()
	return w.finishedBytes, w.finished, true
}

// dumpWriter writes one value.
type dumpWriter struct {
	b    []byte
	pack []byte // The listpack or the string being built.
	n    int    // Its number of entries.
	// more gets the length of b, and reports whether to continue. It may replace b.
	more   func(n int) bool
	budget *work.Budget

	finished      [][]byte // The parts of a DUMP payload that precede b.
	finishedBytes int

	parts   bool // Set if more drains b, as EncodeRDBValue's callback does.
	scratch []byte
}

func (w *dumpWriter) finishPart() {
	w.finished = append(w.finished, w.b)
	w.finishedBytes += len(w.b)
	w.b = nil
}

// part returns the payload's part with the given number, which may be the unfinished one.
func (w *dumpWriter) part(number int) []byte {
	if number < len(w.finished) {
		return w.finished[number]
	}
	return w.b
}

// finishWithFooter ends a DUMP payload with its version and checksum.
func (w *dumpWriter) finishWithFooter() {
	version := uint16(rdb.Version)
	if w.part(0)[0] == rdb.TypeHashTTL {
		version = rdb.VersionTimed
	}
	w.b = binary.LittleEndian.AppendUint16(w.b, version)
	var sum uint64
	for number := range len(w.finished) + 1 {
		sum = checksum(w.budget, sum, w.part(number))
	}
	w.b = binary.LittleEndian.AppendUint64(w.b, sum)
	w.finishPart()
}

// writeString writes an RDB string, and reports whether to continue. It uses an integer encoding for integers of up to 32 bits,
// and LZF if that is shorter.
func (w *dumpWriter) writeString(text []byte) bool {
	if v, ok := ParseInt(text); ok && v == int64(int32(v)) {
		w.b = appendDumpInteger(w.b, v)
		return w.more(len(w.b))
	}
	if len(text) > dumpCompressMin {
		if len(text) > max(cap(w.scratch), dumpPartBytes) {
			w.scratch = make([]byte, 0, len(text))
		}
		packed, ok := lzf.AppendCompressed(w.budget, w.scratch[:0], text, len(text)-4)
		w.scratch = packed
		if ok {
			w.b = rdb.AppendLength(append(w.b, 0xc3), uint64(len(packed)))
			w.b = rdb.AppendLength(w.b, uint64(len(text)))
			return w.writeBytes(packed)
		}
	}
	w.b = rdb.AppendLength(w.b, uint64(len(text)))
	return w.writeBytes(text)
}

// appendDumpInteger appends an integer of up to 32 bits as an RDB string.
func appendDumpInteger(dst []byte, v int64) []byte {
	switch v {
	case int64(int8(v)):
		return append(dst, 0xc0, byte(v))
	case int64(int16(v)):
		return append(dst, 0xc1, byte(v), byte(v>>8))
	}
	return append(dst, 0xc2, byte(v), byte(v>>8), byte(v>>16), byte(v>>24))
}

// writeBytes writes b in short steps, and reports whether to continue.
func (w *dumpWriter) writeBytes(b []byte) bool {
	const stepBytes = 2 * dumpReportBytes
	for ; len(b) > stepBytes; b = b[stepBytes:] {
		w.budget.Spend(work.Copy(stepBytes))
		w.b = append(w.b, b[:stepBytes]...)
		if !w.more(len(w.b)) {
			return false
		}
	}
	w.b = append(w.b, b...)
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
		if !w.writeBytes(part) {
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
	w.b = append(w.b, rdb.TypeString)
	w.writeString(value)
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
		w.b = append(w.b, rdb.TypeSetIntset)
		w.writeString(intset(&set, width))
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
