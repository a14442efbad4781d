package scan

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/importer"
)

// Kvrocks' GET and DUMP refuse a bitmap above max-bitmap-to-string-mb (16 by default), and STRLEN and GETRANGE refuse all bitmaps. Such a bitmap is read
// in chunks: BITCOUNT tells which chunks have bits, and BITFIELD_RO reads those. BITPOS would be quicker, but a range that ends beyond the stored part
// of a segment fails an assertion in the server.
const (
	bitmapChunk  = 8 << 10 // bytes
	bitmapChunks = 256     // counted in one round trip
	bitmapMax    = 512 << 20
)

// mirrored is the type name in the import's report for a bitmap from a Kvrocks server whose clients use BITFIELD.
// Kvrocks' BITFIELD sees the bits of each byte in the reverse order of GET and GETBIT, whereas Atoll, like Redis, uses
// one order for all commands. The import preserves what GET and GETBIT return. Every bitmap is reported, because there
// is no way to tell which command wrote it.
const mirrored = "bitmap whose bytes BITFIELD sees mirrored"

// errUnreadable means that the source has no command that can read a value.
var errUnreadable = errors.New("the source has no command that reads the value")

func bitmapTooLarge(err error) bool {
	return err != nil && strings.Contains(err.Error(), "max-bitmap-to-string-mb")
}

// readLargeBitmap reads a bitmap in chunks. If the bitmap changes meanwhile, the result may mix old and new bytes, but the
// key is then read again like any changed key.
func (r *Reader) readLargeBitmap(ctx context.Context, key string) ([]byte, error) {
	left, err := r.bitCount(ctx, key, 0)
	if err != nil {
		return nil, err
	}
	if left == 0 { // the length can only be measured from a set bit
		return nil, errUnreadable
	}
	var b []byte
	for start := 0; left > 0 && start < bitmapMax; start += bitmapChunk * bitmapChunks {
		commands, counts := make([][]string, bitmapChunks), make([]int64, bitmapChunks)
		for i := range commands {
			commands[i] = []string{"BITCOUNT", key, strconv.Itoa(start + i*bitmapChunk), strconv.Itoa(start + (i+1)*bitmapChunk - 1)}
		}
		if err := Pipeline(ctx, r.Conn, commands, func(i int, v any) error { counts[i], _ = v.(int64); return nil }); err != nil {
			return nil, err
		}
		for i, n := range counts {
			if n == 0 {
				continue
			}
			left -= n
			if b, err = r.appendChunk(ctx, grow(b, start+i*bitmapChunk), key); err != nil {
				return nil, err
			}
		}
	}
	if err := r.fixBitOrder(ctx, key, b); err != nil {
		return nil, err
	}
	b = bytes.TrimRight(b, "\x00")
	if left > 0 || len(b) == 0 {
		return nil, errChanged
	}
	zeros, err := r.countTrailingZeroBytes(ctx, key)
	return grow(b, len(b)+zeros), err
}

// fixBitOrder corrects the bit order of the bytes that BITFIELD_RO returned. Kvrocks stores the bits of each byte
// reversed, and BITFIELD, unlike GET and GETBIT, doesn't undo that. A future version may fix this, so fixBitOrder uses
// GETBIT to test one bit that differs between the two orders.
func (r *Reader) fixBitOrder(ctx context.Context, key string, b []byte) error {
	for at := 0; at < len(b); at += 8 {
		word := binary.BigEndian.Uint64(b[at:])
		i := bits.LeadingZeros64(word ^ bits.ReverseBytes64(bits.Reverse64(word)))
		if i == 64 {
			continue
		}
		v, err := r.call(ctx, "GETBIT", key, strconv.FormatInt(8*int64(at)+int64(i), 10))
		if err != nil || v == int64(word>>(63-i)&1) {
			return err
		}
		for k := range b {
			b[k] = bits.Reverse8(b[k])
		}
		break
	}
	return nil
}

func grow(b []byte, size int) []byte { return append(b, make([]byte, size-len(b))...) }

// bitCount counts the set bits from the byte offset start to the end. A negative start counts from the end.
func (r *Reader) bitCount(ctx context.Context, key string, start int) (int64, error) {
	v, err := r.call(ctx, "BITCOUNT", key, strconv.Itoa(start), "-1")
	n, ok := v.(int64)
	if err == nil && !ok {
		err = unexpected(v)
	}
	return n, err
}

// appendChunk reads the chunk that begins where b ends. It avoids i64, for which Kvrocks answers -1 whenever the sign bit is set.
func (r *Reader) appendChunk(ctx context.Context, b []byte, key string) ([]byte, error) {
	words := []string{"BITFIELD_RO", key}
	for at := len(b); at < len(b)+bitmapChunk; at += 4 {
		words = append(words, "GET", "u32", strconv.FormatInt(8*int64(at), 10))
	}
	v, err := r.call(ctx, words...)
	if importer.UnknownCommand(err) { // Kvrocks before 2.8 lacks BITFIELD_RO.
		return nil, errUnreadable
	}
	if err != nil {
		return nil, err
	}
	list, _ := v.([]any)
	if len(list) != bitmapChunk/4 {
		return nil, unexpected(v)
	}
	b = slices.Grow(b, bitmapChunk)
	for _, one := range list {
		n, ok := one.(int64)
		if !ok {
			return nil, unexpected(one)
		}
		b = binary.BigEndian.AppendUint32(b, uint32(n))
	}
	return b, nil
}

// countTrailingZeroBytes finds by bisection how many bytes follow the last set bit.
func (r *Reader) countTrailingZeroBytes(ctx context.Context, key string) (int, error) {
	empty, filled := 0, 0 // The longest tail known to be all zeros, and the shortest known to have a set bit (0 if none yet).
	for filled != empty+1 {
		tail := 2*empty + 1
		if filled > 0 {
			tail = (empty + filled) / 2
		}
		n, err := r.bitCount(ctx, key, -tail)
		switch {
		case err != nil:
			return 0, err
		case n > 0:
			filled = tail
		case tail > bitmapMax:
			return 0, errChanged
		default:
			empty = tail
		}
	}
	return empty, nil
}
