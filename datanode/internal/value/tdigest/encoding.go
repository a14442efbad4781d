package tdigest

import (
	"encoding/binary"
	"math"
)

// An encoded header has the fields of Header in their order, the first three with 4 bytes and the others with 8. An
// encoded centroid has 8 bytes for its mean, and a varint for its weight. All are little-endian.
const (
	HeaderBytes      = 3*4 + 5*8
	CentroidBytesMin = 8 + 1
	CentroidBytesMax = 8 + 9
)

// Append appends the encoded header to dst.
func (h *Header) Append(dst []byte) []byte {
	for _, n := range [...]int{h.Compression, h.Merged, h.Unmerged} {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(n))
	}
	for _, n := range [...]uint64{uint64(h.MergedWeight), uint64(h.UnmergedWeight), uint64(h.Compressions), math.Float64bits(h.Min), math.Float64bits(h.Max)} {
		dst = binary.LittleEndian.AppendUint64(dst, n)
	}
	return dst
}

// Append appends the encoded centroid to dst.
func (c Centroid) Append(dst []byte) []byte {
	return binary.AppendUvarint(binary.LittleEndian.AppendUint64(dst, math.Float64bits(c.Mean)), uint64(c.Weight))
}

// DecodeHeader decodes the start of b, and reports whether it is a valid header.
func DecodeHeader(b []byte) (h Header, ok bool) {
	if len(b) < HeaderBytes {
		return h, false
	}
	u32, u64 := binary.LittleEndian.Uint32, binary.LittleEndian.Uint64
	h = Header{
		Compression: int(u32(b)), Merged: int(u32(b[4:])), Unmerged: int(u32(b[8:])),
		MergedWeight: int64(u64(b[12:])), UnmergedWeight: int64(u64(b[20:])), Compressions: int64(u64(b[28:])),
		Min: math.Float64frombits(u64(b[36:])), Max: math.Float64frombits(u64(b[44:])),
	}
	return h, h.valid()
}

func (h *Header) valid() bool {
	return h.Compression >= 1 && h.Compression <= CompressionMax && h.Len() <= h.Capacity() &&
		min(h.MergedWeight, h.UnmergedWeight, h.Observations()) >= 0 && isFinite(h.Min) && isFinite(h.Max)
}

// Decode decodes the centroids that belong to a valid header, and reports whether the digest is valid.
func Decode(h Header, b []byte) (*Digest, bool) {
	d := &Digest{h, make([]Centroid, 0, h.Len())}
	for len(b) >= CentroidBytesMin {
		weight, n := binary.Uvarint(b[8:])
		if n <= 0 {
			break
		}
		d.Centroids, b = append(d.Centroids, Centroid{math.Float64frombits(binary.LittleEndian.Uint64(b)), int64(weight)}), b[8+n:]
	}
	return d, len(b) == 0 && d.Valid()
}

// Valid reports whether the header is within its bounds and agrees with the centroids, of which the merged ones must be sorted.
func (d *Digest) Valid() bool {
	left := d.Observations()
	for i, c := range d.Centroids {
		unsorted := i > 0 && i < d.Merged && c.Mean < d.Centroids[i-1].Mean
		if unsorted || !(c.Mean >= d.Min && c.Mean <= d.Max) || c.Weight < 1 || c.Weight > left {
			return false
		}
		left -= c.Weight
	}
	return d.valid() && left == 0 && len(d.Centroids) == d.Len()
}
