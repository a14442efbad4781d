package datatype

import (
	"encoding/binary"
	"math"
)

// The sizes and bit positions of a Bloom filter are part of Redis' file format, so this file must compute exactly what
// Redis does. The explicit float64 conversions stop the compiler from emitting fused multiply-adds.

// Redis rounds ln(2) and its square to these digits.
const bloomLn2, bloomLn2Squared = 0.693147180559945, 0.480453013918201

func hashesFor(bitsPerItem float64) float64 { return math.Ceil(bloomLn2 * bitsPerItem) }

// BloomHeaderFor returns the header of a new filter for capacity items. errorRate must be above 0 and at most 0.5.
// The errors are ErrBloomBytes and ErrBloomHashes.
func BloomHeaderFor(errorRate float64, capacity uint64, expansion uint32, scaling bool) (BloomHeader, error) {
	options := BloomExactSize | BloomHash64
	if scaling {
		// Each further sub-filter halves the rate again, so that the rates add up to less than the requested one.
		errorRate /= 2
	} else {
		options |= BloomNonScaling
	}
	f, err := sizeSubFilter(options, errorRate, float64(capacity))
	if err != nil {
		return nil, err
	}
	return NewBloomHeader(options, expansion).AppendFilter(f), nil
}

// nextFilter returns the sub-filter that follows f, given the number and the size of the sub-filters up to f.
func (h BloomHeader) nextFilter(f SubFilter, filters int, size int64) (SubFilter, error) {
	switch {
	case h.Options()&BloomNonScaling != 0:
		return f, ErrBloomFull
	case f.Capacity == 0 || h.Expansion() == 0:
		return f, ErrBloomScale
	case filters >= BloomFiltersMax:
		return f, ErrBloomFilters
	}
	f, err := sizeSubFilter(h.Options(), f.ErrorRate/2, float64(f.Capacity)*float64(h.Expansion()))
	if err == nil && size+int64(f.Bytes) > BloomBytesMax {
		err = ErrBloomBytes
	}
	return f, err
}

// sizeSubFilter returns an empty sub-filter with at least the given capacity.
func sizeSubFilter(options BloomOptions, errorRate, capacity float64) (SubFilter, error) {
	if errorRate == 0 { // Halving has underflowed.
		return SubFilter{}, ErrBloomHashes
	}
	perItem := -preciseLog(errorRate) / bloomLn2Squared
	needed := float64(capacity * perItem)
	f := SubFilter{ErrorRate: errorRate, BitsPerItem: perItem, Hashes: uint32(hashesFor(perItem))}
	switch {
	case f.Hashes > BloomHashesMax:
		return f, ErrBloomHashes
	case needed > 8*BloomBytesMax:
		return f, ErrBloomBytes
	}
	f.Capacity = uint64(capacity)
	bits := max(uint64(needed), 1)
	if options&BloomExactSize == 0 {
		f.Log2Bits = uint8(math.Ilogb(needed) + 1)
		bits = 1 << f.Log2Bits
		f.Capacity += uint64(math.Trunc(float64(bits)-needed) / perItem)
	}
	f.Bytes = (bits + 63) / 64 * 8
	return f, nil
}

// preciseLog returns the natural logarithm of x, for 0 < x <= 0.5. Like the C library's, the result is nearly always the
// closest float64. math.Log often differs in the last bit, which would show in the header.
//
// With x = m·2^e and s = (m-1)/(m+1), the logarithm is e·ln(2) + 2s + 2s³/3 + 2s⁵/5 + ... The first two terms are
// computed together with their rounding errors.
func preciseLog(x float64) float64 {
	const ln2High = 0x1.62e42feep-1 // Short enough that its product with an exponent is exact.
	m, e := math.Frexp(x)
	if m < math.Sqrt2/2 {
		m, e = 2*m, e-1
	}
	sum := m + 1
	s := (m - 1) / sum
	sLow := (math.FMA(-s, sum, m-1) - float64(s*(m-(sum-1)))) / sum
	series := 0.0
	for n := 25.0; n > 1; n -= 2 {
		series = float64((series + 1/n) * s * s)
	}
	whole := float64(float64(e) * ln2High)
	high := whole + 2*s
	return high + (2*s - (high - whole) + float64(2*sLow*(1+float64(s*s))) + float64(2*s*series) + float64(float64(e)*(math.Ln2-ln2High)))
}

// bloomHash is the pair of hashes of an item. Hash function i of a sub-filter selects bit first + i×step, modulo the
// number of bits (Kirsch and Mitzenmacher, "Less Hashing, Same Performance").
type bloomHash struct{ first, step uint64 }

func hashItem(options BloomOptions, item []byte) bloomHash {
	if options&BloomHash64 != 0 {
		first := murmur64A(item, 0xc6a4a7935bd1e995)
		return bloomHash{first, murmur64A(item, first)}
	}
	first := murmur32(item, 0x9747b28c)
	return bloomHash{uint64(first), uint64(murmur32(item, first))}
}

// murmur32 is MurmurHash2 by Austin Appleby, on little-endian words.
func murmur32(b []byte, seed uint32) uint32 {
	const m = 0x5bd1e995
	h := seed ^ uint32(len(b))
	for ; len(b) >= 4; b = b[4:] {
		k := binary.LittleEndian.Uint32(b) * m
		h = h*m ^ (k^k>>24)*m
	}
	if len(b) > 0 {
		for i, c := range b {
			h ^= uint32(c) << (8 * i)
		}
		h *= m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}
