// Package hashslot computes the hash slots of Redis Cluster, and works with ranges of them.
package hashslot

import (
	"bytes"
	"fmt"
)

// Count is the number of hash slots of a Redis Cluster.
const Count = 16384

// Of returns a key's hash slot as the Redis Cluster specification defines it: the CRC-16/XMODEM of the key, or of
// its hash tag, which is the text between the first { and the next } unless that is empty.
func Of(key []byte) int { return OfTag(Tag(key)) }

// Tag returns the part of a key that decides its slot: its hash tag, or else the whole key.
func Tag(key []byte) []byte {
	if open := bytes.IndexByte(key, '{'); open >= 0 {
		if n := bytes.IndexByte(key[open+1:], '}'); n > 0 {
			return key[open+1 : open+1+n]
		}
	}
	return key
}

// OfTag returns the slot for a result of Tag.
func OfTag(tag []byte) int {
	var crc uint16
	for _, b := range tag { // One byte of the division by x^16 + x^12 + x^5 + 1, without a table.
		x := crc>>8 ^ uint16(b)
		x ^= x >> 4
		crc = crc<<8 ^ x<<12 ^ x<<5 ^ x
	}
	return int(crc % Count)
}

// Range is the slots from First to Last, inclusive.
type Range struct{ First, Last int }

// All returns the range of all slots.
func All() Range { return Range{0, Count - 1} }

// Len returns the number of slots in the range.
func (r Range) Len() int { return r.Last - r.First + 1 }

// Contains reports whether a slot is in the range.
func (r Range) Contains(slot int) bool { return r.First <= slot && slot <= r.Last }

// Overlaps reports whether two ranges have a slot in common.
func (r Range) Overlaps(other Range) bool { return r.First <= other.Last && other.First <= r.Last }

func (r Range) String() string { return fmt.Sprintf("%d-%d", r.First, r.Last) }

// Divide cuts the range into n consecutive ranges whose lengths differ by at most one. n must be between 1 and r.Len().
func (r Range) Divide(n int) []Range {
	parts := make([]Range, n)
	for i := range parts {
		parts[i] = Range{r.First + i*r.Len()/n, r.First + (i+1)*r.Len()/n - 1}
	}
	return parts
}

// Share returns the range's part of a limit that is divided evenly among all slots. The shares of ranges that cover all
// slots add up to the limit, except that no share of a limit is 0, which stands for no limit.
func (r Range) Share(limit uint64) uint64 {
	below := func(slot int) uint64 { return limit/Count*uint64(slot) + limit%Count*uint64(slot)/Count }
	return max(below(r.Last+1)-below(r.First), min(limit, 1))
}
