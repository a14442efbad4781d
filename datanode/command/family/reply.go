package family

import (
	"bytes"
	"iter"
	"math"
	"strconv"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/tidwall/redcon"
)

// Reply writes RESP into a connection's output buffer, in the session's protocol. Past its limit it
// drops what is written and says so with Overflowed; the connection then ends.
type Reply struct {
	buf     []byte
	proto   int // 2 or 3
	limit   int // bytes; 0 is none
	room    int // bytes that need no asking
	grow    func() bool
	over    bool
	memory  budget.Meter // of the buffer, if ChargeTo has given it an account
	refused error        // why the budget had no room
	large   bool         // the last reply nearly filled what there is room for

	announced int // bytes; see Announce

	failed bool // errors holds something
	fresh  bool // an error was written that no command was asked about by erred
	errors *[ErrorCodes]uint32
}

// headerBytesMax is more than RESP writes around a value, in bytes.
const headerBytesMax = 32

const (
	// replyRoom is what a Reply may hold before it asks, in bytes.
	replyRoom = 64 << 10
	// replyLarge is from where on it asks for a quarter more instead of twice as much: else a reply of little more
	// than half of what there is room for would be refused.
	replyLarge = 16 << 20
	// replyPooled is the size of the buffers that all replies share which are large, but not very.
	replyPooled = 4 * replyRoom
)

// replies has buffers for replies that an idle connection wouldn't keep. To make them anew each time, step by step, costs more than
// to fill them.
var replies = sync.Pool{New: func() any { return new([replyPooled]byte) }}

// NewReply returns a Reply in RESP2 that keeps at most limit bytes (0: any number).
func NewReply(limit int) *Reply { return &Reply{proto: 2, limit: limit, room: firstRoom(limit)} }

// Like returns an empty Reply in the same protocol, which keeps as much.
func (r *Reply) Like() *Reply {
	return &Reply{proto: r.proto, limit: r.limit, room: firstRoom(r.limit)}
}

func firstRoom(limit int) int {
	if limit > 0 {
		return min(limit, replyRoom)
	}
	return replyRoom
}

// OnGrow has ask called whenever the Reply is to hold much more than before, which Held then tells; if it
// answers false, the Reply has overflowed.
func (r *Reply) OnGrow(ask func() bool) { r.grow = ask }

// Announce asks the function of OnGrow for n bytes that the Reply's owner is about to allocate, and returns its answer. Held includes them meanwhile.
func (r *Reply) Announce(n int) bool {
	r.announced = n
	ok := r.grow == nil || r.grow()
	r.announced = 0
	return ok
}

// ChargeTo has the Reply charge its buffer to a before it grows, for a reply that is in no connection's buffers. If a has no room, the Reply
// overflows, and Err returns the reason. Reset releases the charge, and so does the next ChargeTo: call it with nil when the Reply is done.
func (r *Reply) ChargeTo(a *budget.Account) { r.memory.Reset(a) }

// Err returns the *budget.Error for which the Reply has overflowed, or nil.
func (r *Reply) Err() error { return r.refused }

// Held returns the size of the buffer, in bytes.
func (r *Reply) Held() int {
	if r.room > replyRoom {
		return r.room + r.announced
	}
	return cap(r.buf) + r.announced
}

// Proto returns the protocol's version, 2 or 3.
func (r *Reply) Proto() int { return r.proto }

// SetProto changes the protocol for what is written from now on.
func (r *Reply) SetProto(v int) { r.proto = v }

// Bytes returns what is buffered; valid until the next write.
func (r *Reply) Bytes() []byte { return r.buf }

// Len returns the number of buffered bytes.
func (r *Reply) Len() int { return len(r.buf) }

// Overflowed reports whether something was dropped at the limit since the last Reset.
func (r *Reply) Overflowed() bool { return r.over }

// Large reports whether the last replies that were sent took tens of kilobytes or more.
func (r *Reply) Large() bool { return r.large }

// Reset empties the buffer, and lets go of one that is larger than keep bytes, which it reports.
func (r *Reply) Reset(keep int) (letGo bool) {
	r.over, r.refused, r.room = false, nil, firstRoom(r.limit)
	r.memory.Reset(r.memory.Account())
	if len(r.buf) > 0 {
		r.large = len(r.buf) > replyRoom/2
	}
	if cap(r.buf) > keep {
		r.replace(nil)
		return true
	}
	r.buf = r.buf[:0]
	return false
}

// replace takes another buffer.
func (r *Reply) replace(b []byte) {
	if cap(r.buf) == replyPooled {
		replies.Put((*[replyPooled]byte)(r.buf[:replyPooled]))
	}
	r.buf = b
}

// Skip drops the first n bytes, which were sent. What follows stays where it is: it may be large.
func (r *Reply) Skip(n int) {
	if n < len(r.buf) {
		r.buf = r.buf[n:]
		return
	}
	r.buf, r.large = r.buf[:0], n > replyRoom/2
}

// Rewind drops what was written from at on, which includes everything that has overflowed.
func (r *Reply) Rewind(at int) {
	r.Truncate(at)
	r.over, r.refused = false, nil
}

// EndWith replaces what was written from at on, of which some was dropped, by an error, for which there is always room.
func (r *Reply) EndWith(at int, text string) {
	r.Rewind(at)
	r.note(text)
	r.buf = redcon.AppendError(r.buf, text)
}

// Take gives the buffer to the caller.
func (r *Reply) Take() []byte {
	b := r.buf
	r.buf, r.large = nil, len(b) > replyRoom/2
	return b
}

// Truncate drops everything after the first n bytes.
func (r *Reply) Truncate(n int) {
	if n < len(r.buf) {
		r.buf = r.buf[:n]
	}
}

// fits reports whether n more payload bytes stay within the limit.
func (r *Reply) fits(n int) bool {
	if !r.over && len(r.buf)+n <= r.room {
		return true
	}
	return r.extend(n)
}

// Reserve makes room for n more bytes that are being collected elsewhere, and reports whether there is any.
func (r *Reply) Reserve(n int) bool { return r.fits(n) }

// extend makes room for n more payload bytes.
func (r *Reply) extend(n int) bool {
	need := len(r.buf) + n
	if r.over || (r.limit > 0 && need > r.limit) {
		r.over = true
		return false
	}
	before := r.room
	if need <= replyPooled-headerBytesMax {
		r.room = replyPooled - headerBytesMax
	} else if r.room < replyLarge-replyPooled {
		r.room = max(2*r.room, need)
	} else {
		r.room = max(r.room+r.room/4, need)
	}
	if r.limit > 0 {
		r.room = min(r.room, r.limit)
	}
	if r.refused = r.memory.Reach(r.room); r.refused != nil {
		r.over, r.room = true, before
		return false
	}
	if !r.Announce(0) {
		r.over = true
		return false
	}
	var larger []byte
	if r.room == replyPooled-headerBytesMax {
		larger = replies.Get().(*[replyPooled]byte)[:]
	} else {
		larger = make([]byte, r.room+headerBytesMax) // append would take more than was asked for
	}
	r.replace(appendPieces(larger[:0], r.buf))
	return true
}

// bulkOverhead is the least that RESP writes around a bulk string, in bytes.
const bulkOverhead = len("$0\r\n\r\n")

// fitsBulks reports whether n more bulk strings, if only empty ones, stay within the limit.
func (r *Reply) fitsBulks(n int64) bool {
	if r.limit > 0 && n > int64(r.limit/bulkOverhead) {
		r.over = true
	}
	return !r.over
}

// OK writes +OK.
func (r *Reply) OK() { r.Simple("OK") }

// Simple writes a simple string; line breaks in it become spaces.
func (r *Reply) Simple(s string) {
	if r.fits(len(s)) {
		r.buf = redcon.AppendString(r.buf, s)
	}
}

// Error writes an error; text starts with its code. Line breaks in it become spaces.
func (r *Reply) Error(text string) {
	if r.fits(len(text)) {
		r.note(text)
		r.buf = redcon.AppendError(r.buf, text)
	}
}

// Int writes an integer.
func (r *Reply) Int(n int64) {
	if r.fits(0) {
		r.buf = redcon.AppendInt(r.buf, n)
	}
}

// Bulk writes a bulk string.
func (r *Reply) Bulk(b []byte) {
	if r.fits(len(b)) {
		r.buf = append(appendPieces(appendLength(r.buf, len(b)), b), '\r', '\n')
	}
}

// pieceMax is how much is copied at once, in bytes: while it copies, a goroutine can't be stopped, and the collector has everybody wait
// until all are.
const pieceMax = 256 << 10

// appendPieces is append for what may be large.
func appendPieces(dst, b []byte) []byte {
	for len(b) > pieceMax {
		dst, b = append(dst, b[:pieceMax]...), b[pieceMax:]
	}
	return append(dst, b...)
}

// appendLength appends the head of a bulk string. Most have fewer than a thousand bytes, and in a long reply strconv would take a
// seventh of the time.
func appendLength(dst []byte, n int) []byte {
	digit := func(n int) byte { return '0' + byte(n%10) }
	switch {
	case n < 10:
		return append(dst, '$', digit(n), '\r', '\n')
	case n < 100:
		return append(dst, '$', digit(n/10), digit(n), '\r', '\n')
	case n < 1000:
		return append(dst, '$', digit(n/100), digit(n/10), digit(n), '\r', '\n')
	}
	return append(strconv.AppendInt(append(dst, '$'), int64(n), 10), '\r', '\n')
}

// BulkOf writes a bulk string of n bytes, which come in parts.
func (r *Reply) BulkOf(n int64, parts iter.Seq[[]byte]) {
	if !r.fits(int(n)) {
		return
	}
	r.buf = appendLength(r.buf, int(n))
	for part := range parts {
		r.buf = append(r.buf, part...)
	}
	r.buf = append(r.buf, '\r', '\n')
}

// BulkString writes a bulk string.
func (r *Reply) BulkString(s string) {
	if r.fits(len(s)) {
		r.buf = redcon.AppendBulkString(r.buf, s)
	}
}

// BulkInt writes an integer as a bulk string.
func (r *Reply) BulkInt(n int64) {
	var b [20]byte
	r.Bulk(strconv.AppendInt(b[:0], n, 10))
}

// Null writes the absent value: $-1 in RESP2, _ in RESP3.
func (r *Reply) Null() {
	if !r.fits(0) {
		return
	}
	if r.proto >= 3 {
		r.buf = append(r.buf, '_', '\r', '\n')
		return
	}
	r.buf = redcon.AppendNull(r.buf)
}

// NullArray writes the absent array: *-1 in RESP2, _ in RESP3.
func (r *Reply) NullArray() {
	if r.proto >= 3 {
		r.Null()
		return
	}
	if r.fits(0) {
		r.buf = append(r.buf, '*', '-', '1', '\r', '\n')
	}
}

// Array starts an array of n elements.
func (r *Reply) Array(n int) {
	if r.large && r.buf == nil && n > 2 && (r.limit == 0 || r.limit >= replyPooled) {
		r.extend(replyRoom + 1) // it will be as large as the one before
	}
	r.head('*', n)
}

// Map starts a map of n pairs: a flat array of 2n in RESP2.
func (r *Reply) Map(n int) {
	if r.proto >= 3 {
		r.head('%', n)
		return
	}
	r.head('*', 2*n)
}

// Set starts a set of n elements: an array in RESP2.
func (r *Reply) Set(n int) {
	if r.proto >= 3 {
		r.head('~', n)
		return
	}
	r.head('*', n)
}

// Push starts an out-of-band message of n elements: an array in RESP2.
func (r *Reply) Push(n int) {
	if r.proto >= 3 {
		r.head('>', n)
		return
	}
	r.head('*', n)
}

// head writes the header of an aggregate.
func (r *Reply) head(kind byte, n int) {
	if !r.fits(0) {
		return
	}
	r.buf = append(r.buf, kind)
	r.buf = strconv.AppendInt(r.buf, int64(n), 10)
	r.buf = append(r.buf, '\r', '\n')
}

// insertArray puts the header of an array of n elements before what was written from at on: for those whose number is
// known when they are written. It moves them.
func (r *Reply) insertArray(at, n int) { r.insert(at, '*', n) }

// insertMap is insertArray for a map of n pairs.
func (r *Reply) insertMap(at, n int) {
	if r.proto >= 3 {
		r.insert(at, '%', n)
		return
	}
	r.insert(at, '*', 2*n)
}

func (r *Reply) insert(at int, kind byte, n int) {
	end := len(r.buf)
	r.head(kind, n)
	r.PutBefore(at, end)
}

// PutBefore moves what was written from end on to before what was written from at on.
func (r *Reply) PutBefore(at, end int) {
	if r.over {
		return
	}
	var short [2 * headerBytesMax]byte // most of what is moved fits in
	moved := append(short[:0], r.buf[end:]...)
	copy(r.buf[at+len(moved):], r.buf[at:end])
	copy(r.buf[at:], moved)
}

// Double writes a number as Redis 7.0 does: 17 significant digits, a bulk string in RESP2.
func (r *Reply) Double(f float64) {
	var b [32]byte
	text := AppendDouble(b[:0], f)
	if r.proto < 3 {
		r.Bulk(text)
		return
	}
	if r.fits(len(text)) {
		r.buf = append(r.buf, ',')
		r.buf = append(r.buf, text...)
		r.buf = append(r.buf, '\r', '\n')
	}
}

// Decimal writes a number without an exponent, with up to 17 digits behind the point: a bulk string in RESP2.
func (r *Reply) Decimal(f float64) {
	var b [64]byte
	text := bytes.TrimSuffix(bytes.TrimRight(strconv.AppendFloat(b[:0], f, 'f', 17, 64), "0"), []byte("."))
	if string(text) == "-0" {
		text = text[1:]
	}
	if r.proto < 3 {
		r.Bulk(text)
		return
	}
	if r.fits(len(text)) {
		r.buf = append(r.buf, ',')
		r.buf = append(r.buf, text...)
		r.buf = append(r.buf, '\r', '\n')
	}
}

// AppendDouble appends f as C's %.17g prints it, with inf, -inf and nan.
func AppendDouble(dst []byte, f float64) []byte {
	switch {
	case math.IsInf(f, 1):
		return append(dst, "inf"...)
	case math.IsInf(f, -1):
		return append(dst, "-inf"...)
	case math.IsNaN(f):
		return append(dst, "nan"...)
	}
	return strconv.AppendFloat(dst, f, 'g', 17, 64)
}

// Bool writes a boolean: an integer in RESP2.
func (r *Reply) Bool(v bool) {
	n, c := int64(0), byte('f')
	if v {
		n, c = 1, 't'
	}
	if r.proto < 3 {
		r.Int(n)
		return
	}
	if r.fits(0) {
		r.buf = append(r.buf, '#', c, '\r', '\n')
	}
}

// Verbatim writes text with its format ("txt", "mkd"): a bulk string in RESP2.
func (r *Reply) Verbatim(format, text string) {
	if r.proto < 3 {
		r.BulkString(text)
		return
	}
	if !r.fits(len(text)) {
		return
	}
	r.head('=', len(text)+4)
	r.buf = append(r.buf, format...)
	r.buf = append(r.buf, ':')
	r.buf = append(r.buf, text...)
	r.buf = append(r.buf, '\r', '\n')
}

// BigNumber writes a decimal number of any size: a bulk string in RESP2.
func (r *Reply) BigNumber(digits string) {
	if r.proto < 3 {
		r.BulkString(digits)
		return
	}
	if r.fits(len(digits)) {
		r.buf = append(r.buf, '(')
		r.buf = append(r.buf, digits...)
		r.buf = append(r.buf, '\r', '\n')
	}
}

// Raw writes bytes that are RESP of the session's protocol already.
func (r *Reply) Raw(b []byte) {
	if r.fits(len(b)) {
		r.buf = append(r.buf, b...)
	}
}
