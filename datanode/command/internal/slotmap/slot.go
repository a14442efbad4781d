package slotmap

import "bytes"

// SlotCount is the number of hash slots of a Redis Cluster.
const SlotCount = 16384

// KeySlot returns a key's hash slot as the Redis Cluster specification defines it: the CRC-16/XMODEM of the key, or of
// its hash tag, which is the text between the first { and the next } unless that is empty.
func KeySlot(key []byte) int {
	if open := bytes.IndexByte(key, '{'); open >= 0 {
		if n := bytes.IndexByte(key[open+1:], '}'); n > 0 {
			key = key[open+1 : open+1+n]
		}
	}
	var crc uint16
	for _, b := range key { // One byte of the division by x^16 + x^12 + x^5 + 1, without a table.
		x := crc>>8 ^ uint16(b)
		x ^= x >> 4
		crc = crc<<8 ^ x<<12 ^ x<<5 ^ x
	}
	return int(crc % SlotCount)
}
