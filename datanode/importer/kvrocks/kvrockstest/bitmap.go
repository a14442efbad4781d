package kvrockstest

import (
	"encoding/binary"
	"math/bits"
)

// bitmapTooLarge is the error of GET and DUMP for a bitmap above max-bitmap-to-string-mb.
const bitmapTooLarge = "ERR Operation aborted: The size of the bitmap string exceeds the configuration item max-bitmap-to-string-mb"

func (s *Server) isBitmapTooLarge(v *Value) bool {
	return v.kind == "bitmap" && int64(len(v.text)) > number(s.setting("max-bitmap-to-string-mb"))<<20
}

func setBit(c *client, v *Value, args []string) {
	at := number(args[2])
	b := make([]byte, max(len(v.text), int(at/8)+1))
	copy(b, v.text)
	mask := byte(0x80) >> (at % 8)
	c.integer(int64(bits.OnesCount8(b[at/8] & mask)))
	if b[at/8] &^= mask; args[3] == "1" {
		b[at/8] |= mask
	}
	v.text = string(b)
}

func getBit(c *client, v *Value, args []string) {
	at, bit := number(args[2]), byte(0)
	if at/8 < int64(len(v.text)) {
		bit = v.text[at/8] >> (7 - at%8) & 1
	}
	c.integer(int64(bit))
}

// bitCount is BITCOUNT key first last, in bytes.
func bitCount(c *client, v *Value, args []string) {
	size := int64(len(v.text))
	first, last := number(args[2]), number(args[3])
	if first < 0 {
		first = max(first+size, 0)
	}
	if last < 0 {
		last = max(last+size, 0)
	}
	n := 0
	for i := first; i <= min(last, size-1); i++ {
		n += bits.OnesCount8(v.text[i])
	}
	c.integer(int64(n))
}

// bitField implements BITFIELD_RO key with any number of "GET u32 offset" at byte-aligned offsets. As in Kvrocks, and
// unlike in Redis, the bits of each byte are reversed.
func bitField(c *client, v *Value, args []string) {
	c.array((len(args) - 2) / 3)
	for i := 4; i < len(args); i += 3 {
		var word [4]byte
		copy(word[:], v.text[min(int(number(args[i])/8), len(v.text)):])
		c.integer(int64(bits.Reverse32(binary.LittleEndian.Uint32(word[:]))))
	}
}
