// Package rdbstring decodes the string values of IMPORT LOAD.
package rdbstring

import (
	"encoding/binary"
	"strconv"

	"github.com/atolldb/atoll/datanode/rdb"
)

// textMax is the largest uncompressed size, in bytes, of a string that Decode decompresses.
const textMax = 1 << 20

// Decode decodes an RDB string, which is plain, an integer or LZF-compressed. It is a fast path: most values are
// strings, and decoding them here takes half the time of the general decoder. For any other encoding, and for damaged
// input, ok is false, and the caller falls back to package datatype.
func Decode(b []byte, buf *[]byte) (text []byte, ok bool) {
	if len(b) == 0 {
		return nil, false
	}
	const integer8, integer16, integer32, compressed = 0xc0, 0xc1, 0xc2, 0xc3
	n, rest, plain := decodeLength(b)
	switch {
	case plain:
		return rest, uint64(len(rest)) == n
	case b[0] == integer8 && len(b) == 2:
		*buf = strconv.AppendInt((*buf)[:0], int64(int8(b[1])), 10)
	case b[0] == integer16 && len(b) == 3:
		*buf = strconv.AppendInt((*buf)[:0], int64(int16(binary.LittleEndian.Uint16(b[1:]))), 10)
	case b[0] == integer32 && len(b) == 5:
		*buf = strconv.AppendInt((*buf)[:0], int64(int32(binary.LittleEndian.Uint32(b[1:]))), 10)
	case b[0] == compressed:
		packed, rest, ok := decodeLength(b[1:])
		if !ok {
			return nil, false
		}
		size, rest, ok := decodeLength(rest)
		if !ok || size > textMax || uint64(len(rest)) != packed || size > packed*rdb.LZFGrowth {
			return nil, false
		}
		*buf, ok = rdb.AppendUnLZF((*buf)[:0], rest, int(size))
		return *buf, ok
	default:
		return nil, false
	}
	return *buf, true
}

// decodeLength decodes an RDB length of up to 32 bits. ok is false if b starts with any other encoding.
func decodeLength(b []byte) (n uint64, rest []byte, ok bool) {
	switch {
	case len(b) > 0 && b[0] < 0x40:
		return uint64(b[0]), b[1:], true
	case len(b) > 1 && b[0] < 0x80:
		return uint64(b[0]&0x3f)<<8 | uint64(b[1]), b[2:], true
	case len(b) > 4 && b[0] == 0x80:
		return uint64(binary.BigEndian.Uint32(b[1:])), b[5:], true
	}
	return 0, nil, false
}
