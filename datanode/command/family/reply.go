package family

import (
	"bytes"
	"iter"
	"math"
	"slices"
	"strconv"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/tidwall/redcon"
)

// Reply is a connection's output buffer, with methods that encode replies in the session's RESP version. Once its limit
// is exceeded, it drops further writes and Overflowed returns true. The connection is then closed.
type Reply struct {
	buf     []byte
	proto   int // The RESP version, 2 or 3.
	limit   int // Maximum size in bytes, or 0 for no limit.
	room    int // Size in bytes up to which the buffer may fill without calling grow.
	grow    func() bool
	over    bool
	memory  budget.Meter // Charges the buffer to the account given to ChargeTo, if any.
	refused error        // The memory budget's error, if it caused the overflow.
	large   bool         // The last replies sent exceeded half of replyRoom.

	announced int // Bytes that RequestMemory is currently asking for.

	failed bool // errors has a count that isn't zero.
	fresh  bool // An error was written since the last call of TakeErrorFlag.
	errors *[ErrorCodesMax]uint32

	refusal Error // See TakeRefusal.
}

// headerBytesMax is an upper bound for the RESP framing around one value, in bytes.
const headerBytesMax = 32

const (
	// replyRoom is the number of bytes that a Reply may hold without asking for memory.
	replyRoom = 64 << 10
	// replyLarge is the size above which a buffer grows by a quarter instead of doubling. Otherwise a reply that needs
	// just over half of the available memory would be refused.
	replyLarge = 16 << 20
	// replyPooled is the size of the pooled buffers for medium-sized replies.
	replyPooled = 4 * replyRoom
)

// replies pools the buffers that are too large for an idle connection to retain. Growing such a buffer from scratch for
// each reply would cost more than filling it.
var replies = sync.Pool{New: func() any { return new([replyPooled]byte) }}

// NewReply returns a RESP2 Reply that holds at most limit bytes. A limit of 0 means no limit.
func NewReply(limit int) *Reply { return &Reply{proto: 2, limit: limit, room: firstRoom(limit)} }

// NewEmpty returns an empty Reply with the same protocol and limit.
func (r *Reply) NewEmpty() *Reply {
	const typicalBytes = 256 // Growing to this size would take six allocations.
	return &Reply{buf: make([]byte, 0, typicalBytes), proto: r.proto, limit: r.limit, room: firstRoom(r.limit)}
}

func firstRoom(limit int) int {
	if limit > 0 {
		return min(limit, replyRoom)
	}
	return replyRoom
}

// SetLimit changes the limit that NewReply has set. The buffered bytes must be within it.
func (r *Reply) SetLimit(limit int) {
	r.limit = limit
	if r.room <= replyRoom {
		r.room = firstRoom(limit)
	} else if limit > 0 {
		r.room = min(r.room, limit)
	}
}

// OnGrow registers ask, which is called before the buffer grows substantially. During the call, BufferBytes returns the new
// size. If ask returns false, the Reply overflows.
func (r *Reply) OnGrow(ask func() bool) { r.grow = ask }

// RequestMemory asks the function registered with OnGrow whether the Reply's owner may allocate n more bytes, and returns
// its answer. BufferBytes includes these bytes during the call.
func (r *Reply) RequestMemory(n int) bool {
	r.announced = n
	ok := r.grow == nil || r.grow()
	r.announced = 0
	return ok
}

// ChargeTo makes the Reply charge its buffer to the memory account a before it grows. Use it for a Reply that doesn't
// belong to a connection, such as a script's. If the account has no room, the Reply overflows, and Err returns the
// reason. Reset or the next ChargeTo releases the charge. Call ChargeTo(nil) when the Reply is no longer needed.
func (r *Reply) ChargeTo(a *budget.Account) { r.memory.Reset(a) }

// Err returns the *budget.Error that made the Reply overflow, or nil.
func (r *Reply) Err() error { return r.refused }

// BufferBytes returns the size of the buffer, in bytes.
func (r *Reply) BufferBytes() int {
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

// RecentlyLarge reports whether the last replies that were sent took tens of kilobytes or more.
func (r *Reply) RecentlyLarge() bool { return r.large }

// Reset empties the buffer. If its capacity exceeds keep bytes, Reset frees it and returns true.
func (r *Reply) Reset(keep int) (letGo bool) {
	r.over, r.refused, r.room = false, nil, firstRoom(r.limit)
	r.memory.Reset(r.memory.Account())
	if len(r.buf) > 0 {
		r.large = len(r.buf) > replyRoom/2
	}
	if cap(r.buf) > keep {
		r.replaceBuffer(nil)
		return true
	}
	r.buf = r.buf[:0]
	return false
}

// replaceBuffer switches to the buffer b, and returns the old buffer to the pool if it has the pooled size.
func (r *Reply) replaceBuffer(b []byte) {
	if cap(r.buf) == replyPooled {
		replies.Put((*[replyPooled]byte)(r.buf[:replyPooled]))
	}
	r.buf = b
}

// DiscardSent drops the first n bytes, which have been sent. It doesn't move the rest, which may be large.
func (r *Reply) DiscardSent(n int) {
	if n < len(r.buf) {
		r.buf = r.buf[n:]
		return
	}
	r.buf, r.large = r.buf[:0], n > replyRoom/2
}

// Rewind drops everything from offset at on, and clears the overflow state.
func (r *Reply) Rewind(at int) {
	r.Truncate(at)
	r.over, r.refused = false, nil
}

// ReplaceTailWithError replaces everything from offset at on with an error reply, even if that exceeds the limit. It is used after
// an overflow.
func (r *Reply) ReplaceTailWithError(at int, text string) {
	r.Rewind(at)
	r.countError(text)
	r.buf = redcon.AppendError(r.buf, text)
}

// Take returns the buffer, which then belongs to the caller, and leaves the Reply empty.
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

// ensureRoom reports whether n more payload bytes stay within the limit.
func (r *Reply) ensureRoom(n int) bool {
	if !r.over && len(r.buf)+n <= r.room {
		return true
	}
	return r.extend(n)
}

// Reserve makes room for n more bytes that the caller is collecting elsewhere, and reports whether they fit.
func (r *Reply) Reserve(n int) bool { return r.ensureRoom(n) }

// Spare returns the n bytes behind the buffered ones, or nil if the Reply overflows. The caller may fill them, and then append them
// in order with Raw, which needs no more memory.
func (r *Reply) Spare(n int) []byte {
	if !r.ensureRoom(n) {
		return nil
	}
	r.buf = slices.Grow(r.buf, n)
	return r.buf[len(r.buf):][:n]
}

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
	if r.refused = r.memory.GrowTo(r.room); r.refused != nil {
		r.over, r.room = true, before
		return false
	}
	if !r.RequestMemory(0) {
		r.over = true
		return false
	}
	var larger []byte
	if r.room == replyPooled-headerBytesMax {
		larger = replies.Get().(*[replyPooled]byte)[:]
	} else {
		larger = make([]byte, r.room+headerBytesMax) // append would allocate more than was granted.
	}
	r.replaceBuffer(appendPieces(larger[:0], r.buf))
	return true
}

// bulkOverhead is the minimum RESP framing around a bulk string, in bytes.
const bulkOverhead = len("$0\r\n\r\n")

// checkRoomForBulks reports whether n bulk strings could fit within the limit if they were all empty. If not, the Reply
// overflows.
func (r *Reply) checkRoomForBulks(n int64) bool {
	if r.limit > 0 && n > int64(r.limit/bulkOverhead) {
		r.over = true
	}
	return !r.over
}

// checkLimit reports whether n more bytes are within the limit. If not, the Reply overflows. It allocates nothing.
func (r *Reply) checkLimit(n int) bool {
	if r.limit > 0 && len(r.buf)+n > r.limit {
		r.over = true
	}
	return !r.over
}

// OK writes +OK.
func (r *Reply) OK() { r.SimpleString("OK") }

// SimpleString writes a simple string; line breaks in it become spaces.
func (r *Reply) SimpleString(s string) {
	if r.ensureRoom(len(s)) {
		r.buf = redcon.AppendString(r.buf, s)
	}
}

// Error writes an error; text starts with its code. Line breaks in it become spaces.
func (r *Reply) Error(text string) {
	if r.ensureRoom(len(text)) {
		r.countError(text)
		r.buf = redcon.AppendError(r.buf, text)
	}
}

// Int writes an integer.
func (r *Reply) Int(n int64) {
	if r.ensureRoom(0) {
		r.buf = redcon.AppendInt(r.buf, n)
	}
}

// Bulk writes a bulk string.
func (r *Reply) Bulk(b []byte) {
	if r.ensureRoom(len(b)) {
		r.buf = append(appendPieces(appendLength(r.buf, len(b)), b), '\r', '\n')
	}
}

// appendLength appends the header of a bulk string. It formats lengths below 1,000 by hand, because strconv would take
// a seventh of the time of a long reply.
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

// BulkFromParts writes a bulk string of n bytes, which come in parts.
func (r *Reply) BulkFromParts(n int64, parts iter.Seq[[]byte]) {
	if !r.ensureRoom(int(n)) {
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
	if r.ensureRoom(len(s)) {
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
	if !r.ensureRoom(0) {
		return
	}
	if r.proto >= 3 {
		r.buf = append(r.buf, '_', '\r', '\n')
		return
	}
	r.buf = redcon.AppendNull(r.buf)
}

func (r *Reply) bulkOrNull(b []byte, ok bool) {
	if ok {
		r.Bulk(b)
	} else {
		r.Null()
	}
}

func (r *Reply) intOrNull(n int64, ok bool) {
	if ok {
		r.Int(n)
	} else {
		r.Null()
	}
}

// NullArray writes the absent array: *-1 in RESP2, _ in RESP3.
func (r *Reply) NullArray() {
	if r.proto >= 3 {
		r.Null()
		return
	}
	if r.ensureRoom(0) {
		r.buf = append(r.buf, '*', '-', '1', '\r', '\n')
	}
}

// Array starts an array of n elements.
func (r *Reply) Array(n int) {
	if r.large && r.buf == nil && n > 2 && (r.limit == 0 || r.limit >= replyPooled) {
		r.extend(replyRoom + 1) // The reply is likely to be as large as the last one.
	}
	r.writeHeader('*', n)
}

// Map starts a map of n pairs: a flat array of 2n in RESP2.
func (r *Reply) Map(n int) {
	if r.proto >= 3 {
		r.writeHeader('%', n)
		return
	}
	r.writeHeader('*', 2*n)
}

// Set starts a set of n elements: an array in RESP2.
func (r *Reply) Set(n int) {
	if r.proto >= 3 {
		r.writeHeader('~', n)
		return
	}
	r.writeHeader('*', n)
}

// Push starts an out-of-band message of n elements: an array in RESP2.
func (r *Reply) Push(n int) {
	if r.proto >= 3 {
		r.writeHeader('>', n)
		return
	}
	r.writeHeader('*', n)
}

// writeHeader writes the header of an aggregate.
func (r *Reply) writeHeader(kind byte, n int) {
	if !r.ensureRoom(0) {
		return
	}
	r.buf = append(r.buf, kind)
	r.buf = strconv.AppendInt(r.buf, int64(n), 10)
	r.buf = append(r.buf, '\r', '\n')
}

// insertArray inserts the header of an array of n elements at offset at, and moves the later bytes. It is for arrays
// whose length is known only after their elements are written.
func (r *Reply) insertArray(at, n int) { r.insertHeader(at, '*', n) }

// insertHeader is like insertArray for any kind of aggregate.
func (r *Reply) insertHeader(at int, kind byte, n int) {
	end := len(r.buf)
	r.writeHeader(kind, n)
	r.MoveTailBefore(at, end)
}

// MoveTailBefore reorders the buffer: it moves its tail, Bytes()[end:], in front of Bytes()[at:end].
func (r *Reply) MoveTailBefore(at, end int) {
	if r.over {
		return
	}
	var short [2 * headerBytesMax]byte // This usually avoids an allocation.
	moved := append(short[:0], r.buf[end:]...)
	copy(r.buf[at+len(moved):], r.buf[at:end])
	copy(r.buf[at:], moved)
}

// Double writes a number as Redis 7.0 does: 17 significant digits, a bulk string in RESP2.
func (r *Reply) Double(f float64) {
	var b [32]byte
	r.double(AppendDouble(b[:0], f))
}

// Decimal writes a number without an exponent and with up to 17 decimal places. In RESP2 it is a bulk string.
func (r *Reply) Decimal(f float64) {
	var b [64]byte
	text := bytes.TrimSuffix(bytes.TrimRight(strconv.AppendFloat(b[:0], f, 'f', 17, 64), "0"), []byte("."))
	if string(text) == "-0" {
		text = text[1:]
	}
	r.double(text)
}

func (r *Reply) double(text []byte) {
	if r.proto < 3 {
		r.Bulk(text)
		return
	}
	if r.ensureRoom(len(text)) {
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
	if r.ensureRoom(0) {
		r.buf = append(r.buf, '#', c, '\r', '\n')
	}
}

// Verbatim writes text with its format ("txt", "mkd"): a bulk string in RESP2.
func (r *Reply) Verbatim(format, text string) {
	if r.proto < 3 {
		r.BulkString(text)
		return
	}
	if !r.ensureRoom(len(text)) {
		return
	}
	r.writeHeader('=', len(text)+4)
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
	if r.ensureRoom(len(digits)) {
		r.buf = append(r.buf, '(')
		r.buf = append(r.buf, digits...)
		r.buf = append(r.buf, '\r', '\n')
	}
}

// Raw writes bytes that are already encoded in the session's RESP version.
func (r *Reply) Raw(b []byte) {
	if r.ensureRoom(len(b)) {
		r.buf = append(r.buf, b...)
	}
}
