package datatype

import (
	"encoding/binary"
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// One command may look at bloomProbesMax bits, and at bloomProbesPerItem more for each item. A bit counts once more for
// every bloomProbeBytes of its piece, which is large if the key is long.
const bloomProbesMax, bloomProbesPerItem, bloomProbeBytes = 1 << 24, 64, 512

// bloomProbeCost is the estimated cost of looking at a bit whose row is already loaded.
const bloomProbeCost = 10 * time.Nanosecond

// bitRange locates a sub-filter in the byte array. start and size are in bits.
type bitRange struct {
	start, size uint64
	hashes      uint64
}

// bit returns the position that hash function i selects for an item.
func (r *bitRange) bit(h bloomHash, i uint64) uint64 { return r.start + (h.first+i*h.step)%r.size }

// bitRangeOf returns the bits that sub-filter i uses. end is the position at which its array ends.
func (b *Bloom) bitRangeOf(i int, end uint64) bitRange {
	f := b.header.subFilterRecord(i)
	size := 8 * binary.LittleEndian.Uint64(f[:])
	r := bitRange{end - size, size, uint64(binary.LittleEndian.Uint32(f[subAtHashes:]))}
	if f[subAtLog2] != 0 {
		r.size = 1 << f[subAtLog2]
	}
	if size > end || r.size == 0 || r.size > size || r.hashes == 0 || r.hashes > BloomHashesMax {
		check(errCorrupt)
	}
	return r
}

// chargeBitProbes counts n bits that the command looks at, and panics with a store.Refusal if they are too many.
func (b *Bloom) chargeBitProbes(n uint64) {
	store.WorkBudget(b.Tx).Spend(time.Duration(n) * bloomProbeCost)
	if b.probes -= int64(n) * (1 + 1<<b.row.Piece/bloomProbeBytes); b.probes < 0 {
		panic(store.Refusal{Err: ErrBloomWork})
	}
}

func (b *Bloom) testBit(bit uint64) bool {
	if b.row.Spread {
		return b.Tx.TestBit(b.DB, b.key, &b.row, bit)
	}
	return b.inline[bit/8]>>(bit%8)&1 != 0
}

func (b *Bloom) setBit(bit uint64) {
	if b.row.Spread {
		b.Tx.SetBit(b.DB, b.key, &b.row, bit)
	} else {
		b.inline[bit/8] |= 1 << (bit % 8)
	}
}

// Has reports whether the item may have been added.
func (b *Bloom) Has(item []byte) bool { return b.has(hashItem(b.header.Options(), item)) }

// has starts with the newest sub-filter, which holds the most items, and leaves each at the first bit that is zero.
func (b *Bloom) has(h bloomHash) bool {
	b.probes += bloomProbesPerItem
	end := 8 * uint64(b.BitArrayBytes())
	for i := b.header.FilterCount() - 1; i >= 0; i-- {
		r, ones := b.bitRangeOf(i, end), uint64(0)
		for ones < r.hashes && b.testBit(r.bit(h, ones)) {
			ones++
		}
		if b.chargeBitProbes(ones + 1); ones == r.hashes {
			return true
		}
		end = r.start
	}
	return false
}

// Add adds an item, and reports whether Has was false for it. If the newest sub-filter is full, Add first appends
// another. The errors are a BloomError and ErrTooLongHere, and leave the filter unchanged.
func (b *Bloom) Add(item []byte) (bool, error) {
	h := hashItem(b.header.Options(), item)
	if b.has(h) {
		return false, nil
	}
	if err := b.scaleIfFull(); err != nil {
		return false, err
	}
	b.beginEdit()
	b.header.incrementItemCount()
	r := b.bitRangeOf(b.header.FilterCount()-1, 8*uint64(b.BitArrayBytes()))
	b.chargeBitProbes(r.hashes)
	for i := range r.hashes {
		b.setBit(r.bit(h, i))
	}
	return true, nil
}

func (b *Bloom) scaleIfFull() error {
	last := b.header.Filter(b.header.FilterCount() - 1)
	if last.Items < last.Capacity {
		return nil
	}
	next, err := b.header.nextFilter(last, b.header.FilterCount(), b.BitArrayBytes())
	if err != nil {
		return err
	}
	if err := b.checkStringGrowth(&store.Row{}, b.BitArrayBytes()+int64(next.Bytes)); err != nil {
		return err
	}
	b.beginEdit()
	b.resize(b.header.AppendFilter(next))
	return nil
}
