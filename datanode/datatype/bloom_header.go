package datatype

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/atolldb/atoll/datanode/store"
)

// The limits of a Bloom filter. An add or a check looks at no more than BloomFiltersMax × BloomHashesMax bits.
const (
	BloomBytesMax   = MaxStringBytes // The bit arrays of all sub-filters together.
	BloomFiltersMax = 512
	BloomHashesMax  = 1024 // For each sub-filter. That allows error rates down to 1e-308.
	// bloomCountMax bounds the capacity and the items of a loaded sub-filter, so that their sums can't overflow.
	bloomCountMax = 1 << 48
)

// BloomError is a reason why a Bloom filter can't be created, loaded or changed. Its text is meant for clients.
type BloomError string

func (e BloomError) Error() string { return string(e) }

// The first five errors have Redis' texts. The others name a limit of Atoll.
const (
	ErrBloomData   = BloomError("received bad data")
	ErrBloomOffset = BloomError("invalid offset - no link found")
	ErrBloomChunk  = BloomError("invalid chunk - Too big for current filter")
	ErrBloomFull   = BloomError("non scaling filter is full")
	ErrBloomScale  = BloomError("problem inserting into filter")

	ErrBloomBytes   = BloomError("the Bloom filter would be too large: its limit is 536870912 bytes")
	ErrBloomFilters = BloomError("the Bloom filter would have too many sub-filters: the limit is 512; use a larger capacity or expansion")
	ErrBloomHashes  = BloomError("the Bloom filter would need too many hash functions: the limit is 1024; use a higher error rate")
	ErrBloomInBits  = BloomError("Bloom filters whose capacity is given in bits are not supported")
	ErrBloomWork    = BloomError("the command tests too many bits of a Bloom filter: the limit is 16777216, and 64 more for each item; nothing was written")
)

// BloomOptions are the flags of a Bloom filter, with the values that Redis stores.
type BloomOptions uint32

// Current versions of Redis create all filters with BloomExactSize and BloomHash64.
const (
	BloomExactSize  BloomOptions = 1 << iota // The size of a new sub-filter isn't rounded up to a power of two.
	bloomInBits                              // No command of Redis sets this flag.
	BloomHash64                              // Items are hashed to 64 bits instead of 32.
	BloomNonScaling                          // The filter never gets a second sub-filter.
)

// SubFilter describes one bit array of a Bloom filter.
type SubFilter struct {
	Bytes       uint64 // The size of the bit array.
	Items       uint64
	Capacity    uint64
	ErrorRate   float64
	BitsPerItem float64
	Hashes      uint32
	Log2Bits    uint8 // If it isn't 0, only the first 1<<Log2Bits bits are used.
}

// BloomHeader holds the parameters of a Bloom filter, encoded as the first chunk of BF.SCANDUMP is in Redis. Numbers
// are little-endian, and their sizes in bytes are in parentheses.
//
//	items (8) | number of sub-filters (4) | options (4) | expansion (4) | sub-filters, oldest first
//	sub-filter: bytes (8) | bits (8) | items (8) | error rate (8) | bits per item (8) | hashes (4) | capacity (8) | log2 bits (1)
//
// An untrusted header must pass Check before any other method is called.
type BloomHeader []byte

// Offsets in a BloomHeader, and in one of its sub-filters.
const (
	bloomAtFilters, bloomAtOptions, bloomAtExpansion, bloomHeaderSize = 8, 12, 16, 20

	subAtBits, subAtItems, subAtRate, subAtPerItem, subAtHashes, subAtCapacity, subAtLog2, subFilterSize = 8, 16, 24, 32, 40, 44, 52, 53
)

// NewBloomHeader returns a header without sub-filters. Add at least one with Append.
func NewBloomHeader(options BloomOptions, expansion uint32) BloomHeader {
	h := make(BloomHeader, bloomHeaderSize, bloomHeaderSize+subFilterSize)
	binary.LittleEndian.PutUint32(h[bloomAtOptions:], uint32(options))
	binary.LittleEndian.PutUint32(h[bloomAtExpansion:], expansion)
	return h
}

// AppendFilter adds a sub-filter, and returns the longer header as the built-in append does.
func (h BloomHeader) AppendFilter(f SubFilter) BloomHeader {
	le := binary.LittleEndian
	le.PutUint64(h, h.ItemCount()+f.Items)
	le.PutUint32(h[bloomAtFilters:], uint32(h.FilterCount()+1))
	for _, v := range [...]uint64{f.Bytes, 8 * f.Bytes, f.Items, math.Float64bits(f.ErrorRate), math.Float64bits(f.BitsPerItem)} {
		h = le.AppendUint64(h, v)
	}
	return append(le.AppendUint64(le.AppendUint32(h, f.Hashes), f.Capacity), f.Log2Bits)
}

// ItemCount returns the number of items that were added to the filter.
func (h BloomHeader) ItemCount() uint64 { return binary.LittleEndian.Uint64(h) }

// FilterCount returns the number of sub-filters.
func (h BloomHeader) FilterCount() int { return (len(h) - bloomHeaderSize) / subFilterSize }

// Options returns the filter's flags.
func (h BloomHeader) Options() BloomOptions {
	return BloomOptions(binary.LittleEndian.Uint32(h[bloomAtOptions:]))
}

// Expansion returns the factor between the capacities of consecutive sub-filters.
func (h BloomHeader) Expansion() uint32 { return binary.LittleEndian.Uint32(h[bloomAtExpansion:]) }

// subFilterRecord returns the bytes of sub-filter i.
func (h BloomHeader) subFilterRecord(i int) *[subFilterSize]byte {
	return (*[subFilterSize]byte)(h[bloomHeaderSize+i*subFilterSize:])
}

// Filter returns sub-filter i. The oldest is 0.
func (h BloomHeader) Filter(i int) SubFilter {
	b, le := h.subFilterRecord(i), binary.LittleEndian
	return SubFilter{
		Bytes: le.Uint64(b[:]), Items: le.Uint64(b[subAtItems:]), Capacity: le.Uint64(b[subAtCapacity:]),
		ErrorRate: math.Float64frombits(le.Uint64(b[subAtRate:])), BitsPerItem: math.Float64frombits(le.Uint64(b[subAtPerItem:])),
		Hashes: le.Uint32(b[subAtHashes:]), Log2Bits: b[subAtLog2],
	}
}

// BitArrayBytes returns the size of all bit arrays.
func (h BloomHeader) BitArrayBytes() (n int64) {
	for i := range h.FilterCount() {
		n += int64(binary.LittleEndian.Uint64(h.subFilterRecord(i)[:]))
	}
	return n
}

// incrementItemCount counts one more item in the newest sub-filter.
func (h BloomHeader) incrementItemCount() {
	le, items := binary.LittleEndian, h.subFilterRecord(h.FilterCount() - 1)[subAtItems:]
	le.PutUint64(items, le.Uint64(items)+1)
	le.PutUint64(h, h.ItemCount()+1)
}

// Check returns a BloomError unless the header is well-formed and within the limits of a Bloom filter.
func (h BloomHeader) Check() error {
	n := h.FilterCount()
	switch {
	case n < 1 || len(h) != bloomHeaderSize+n*subFilterSize || binary.LittleEndian.Uint32(h[bloomAtFilters:]) != uint32(n),
		h.Options() >= BloomNonScaling<<1:
		return ErrBloomData
	case h.Options()&bloomInBits != 0:
		return ErrBloomInBits
	case n > BloomFiltersMax:
		return ErrBloomFilters
	}
	var items, size uint64
	for i := range n {
		f := h.Filter(i)
		total := binary.LittleEndian.Uint64(h.subFilterRecord(i)[subAtBits:])
		switch {
		case total != 8*f.Bytes || total>>f.Log2Bits == 0 || f.Items > bloomCountMax || f.Capacity > bloomCountMax,
			!(f.ErrorRate > 0 && f.ErrorRate < 1) || f.Hashes == 0 || float64(f.Hashes) != hashesFor(f.BitsPerItem):
			return ErrBloomData
		case f.Hashes > BloomHashesMax:
			return ErrBloomHashes
		case f.Bytes > BloomBytesMax-size:
			return ErrBloomBytes
		}
		items, size = items+f.Items, size+f.Bytes
	}
	if items != h.ItemCount() {
		return ErrBloomData
	}
	return nil
}

// checkBloom verifies the header in the key row of a Bloom filter, and the length of its bit arrays.
func checkBloom(row store.Row) error {
	h, length := splitBloomRow(&row)
	if err := h.Check(); err != nil {
		return fmt.Errorf("%w: a Bloom filter has an invalid header: %w", errCorrupt, err)
	}
	if h.BitArrayBytes() != length {
		return fmt.Errorf("%w: a Bloom filter has %d bytes, but its header says %d", errCorrupt, length, h.BitArrayBytes())
	}
	return nil
}

func bloomItems(row store.Row) int64 { return int64(BloomHeader(row.Data).ItemCount()) }

// splitBloomRow returns the header in the key row of a Bloom filter, and the length of its bit arrays. If the row is
// too short for the header, the header is empty.
func splitBloomRow(row *store.Row) (h BloomHeader, length int64) {
	if row.Spread {
		return row.Data, int64(row.Length)
	}
	if len(row.Data) < bloomHeaderSize {
		return nil, 0
	}
	size := bloomHeaderSize + subFilterSize*int64(binary.LittleEndian.Uint32(row.Data[bloomAtFilters:]))
	if size > int64(len(row.Data)) {
		return nil, 0
	}
	return row.Data[:size:size], int64(len(row.Data)) - size
}
