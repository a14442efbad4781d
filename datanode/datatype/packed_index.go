package datatype

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"slices"
	"sort"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// packedIndex finds the elements of a large packed collection without a walk. It is never stored on disk. The row cache holds it
// for a value that is read often, and a command builds its own if it needs one.
//
// It consists of three arrays of 16-bit numbers, of which a list has only the first:
//
//	the offset of each element
//	the same offsets, in the order that the members' rows would have
//	for each bucket and for the end, a position in the second array
//
// A member's bucket is given by the highest bits of its hash code.
type packedIndex struct {
	numbers []byte // Nil if there is no index.
	count   int
}

func (x packedIndex) number(i int) int { return int(binary.LittleEndian.Uint16(x.numbers[2*i:])) }

func (x packedIndex) setNumber(i, n int) { binary.LittleEndian.PutUint16(x.numbers[2*i:], uint16(n)) }

// offset returns where the element at a position starts.
func (x packedIndex) offset(position int) int { return x.number(position) }

// position is the inverse of offset.
func (x packedIndex) position(offset int) int {
	return sort.Search(x.count, func(i int) bool { return x.offset(i) >= offset })
}

// offsetInRowOrder is like offset for the second array.
func (x packedIndex) offsetInRowOrder(i int) int { return x.number(x.count + i) }

// bucketBits gives a bucket at most one member on average.
func (x packedIndex) bucketBits() int { return bits.Len(uint(x.count)) }

func (x packedIndex) bucketOf(code uint32) int { return int(uint64(code) >> (32 - x.bucketBits())) }

// bucket returns the part of the second array that has all members with a hash code.
func (x packedIndex) bucket(code uint32) (from, to int) {
	i := 2*x.count + x.bucketOf(code)
	return x.number(i), x.number(i + 1)
}

// loadCachedIndex takes the index of a large packed value from the row cache, and supplies it if the cache asks for it.
func (c *collection) loadCachedIndex() {
	numbers, wanted := store.PackedIndex(c.Tx, c.DB, c.key)
	c.index = packedIndex{numbers, countPacked(c.packed)}
	if wanted {
		c.requireIndex()
		store.CachePackedIndex(c.Tx, c.DB, c.key, c.index.numbers)
	}
}

func (c *collection) hasIndex() bool { return c.index.numbers != nil }

// requireIndex builds the index of a large packed value unless it has one. That validates the value.
func (c *collection) requireIndex() {
	if c.hasIndex() {
		return
	}
	x := packedIndex{count: countPacked(c.packed)}
	size := x.count
	if c.row.Type != store.TypeList {
		size += x.count + 1<<x.bucketBits() + 1
	}
	store.WorkBudget(c.Tx).Spend(time.Duration(x.count) * work.CachedRow)
	c.Tx.ChargeWorking(2 * size)
	x.numbers = make([]byte, 2*size)

	codes := c.Buf.codes[:0]
	at := packedHeader
	for i := range x.count {
		member, _, end := readElement(c.packed, c.row.Type, at)
		x.setNumber(i, at)
		if c.row.Type != store.TypeList {
			codes = append(codes, uint64(hashCode(member))<<32|uint64(at))
		}
		at = end
	}
	if at != len(c.packed) {
		check(errCorrupt)
	}
	c.Buf.codes = codes
	if c.row.Type != store.TypeList {
		c.orderByRowName(x)
	}
	c.index = x
}

// orderByRowName fills in the last two arrays of x. Each element of Buf.codes has a member's hash code in its upper half, and
// the member's offset in the lower.
func (c *collection) orderByRowName(x packedIndex) {
	c.Buf.codes = slices.Grow(c.Buf.codes, x.count)
	unsorted := c.Buf.codes
	sorted := unsorted[x.count : 2*x.count]

	// This is a counting sort. A bucket's number is first its size, then its end, and finally its start.
	first, buckets := 2*x.count, 1<<x.bucketBits()
	for _, code := range unsorted {
		i := first + x.bucketOf(uint32(code>>32))
		x.setNumber(i, x.number(i)+1)
	}
	for i := first + 1; i <= first+buckets; i++ {
		x.setNumber(i, x.number(i)+x.number(i-1))
	}
	for _, code := range unsorted {
		i := first + x.bucketOf(uint32(code>>32))
		place := x.number(i) - 1
		x.setNumber(i, place)
		sorted[place] = code
	}
	for i := first; i < first+buckets; i++ {
		if bucket := sorted[x.number(i):x.number(i+1)]; len(bucket) > 1 {
			slices.Sort(bucket)
		}
	}

	for from := 0; from < len(sorted); {
		to := from + 1
		for to < len(sorted) && sorted[to]>>32 == sorted[from]>>32 {
			to++
		}
		if to > from+1 {
			slices.SortFunc(sorted[from:to], func(a, b uint64) int { return bytes.Compare(c.memberAt(int(uint32(a))), c.memberAt(int(uint32(b)))) })
		}
		from = to
	}
	for i, code := range sorted {
		x.setNumber(x.count+i, int(uint32(code)))
	}
}

// memberAt returns the member, field or list element that starts at an offset of the packed value.
func (c *collection) memberAt(offset int) []byte {
	member, _, _ := readElement(c.packed, c.row.Type, offset)
	return member
}

// crowdedBucket is a number of members that a bucket has only if a client has chosen them for their hash codes.
const crowdedBucket = 32

// findIndexed returns the offset of a member's element, and the value that its row would have.
func (c *collection) findIndexed(member []byte) (offset int, value []byte, found bool) {
	from, to := c.index.bucket(hashCode(member))
	if to-from > crowdedBucket {
		store.WorkBudget(c.Tx).Spend(time.Duration(to-from) * work.CachedRow)
	}
	for i := from; i < to; i++ {
		offset = c.index.offsetInRowOrder(i)
		if name, value, _ := readElement(c.packed, c.row.Type, offset); string(name) == string(member) {
			return offset, value, true
		}
	}
	return 0, nil, false
}

// eachInRowOrder calls fn for the members of a large packed value in the order that their rows would have, until fn returns false.
func (c *collection) eachInRowOrder(fn func(member, value []byte) bool) {
	c.requireIndex()
	for i := range c.index.count {
		member, value, _ := readElement(c.packed, c.row.Type, c.index.offsetInRowOrder(i))
		if !fn(member, value) {
			return
		}
	}
}

// eachIndexedRow yields the members of a large packed value as the rows that they would be, starting at the row name from. from is
// nil or begins with a hash code.
func (c *collection) eachIndexedRow(from []byte, yield func(name, value []byte) bool) {
	c.requireIndex()
	name := make([]byte, 0, 64)
	rowAt := func(i int) (value []byte) {
		member, value, _ := readElement(c.packed, c.row.Type, c.index.offsetInRowOrder(i))
		name = appendRowName(name[:0], member)
		return value
	}
	start := 0
	if from != nil {
		first, end := c.index.bucket(binary.BigEndian.Uint32(from))
		start = first + sort.Search(end-first, func(i int) bool {
			rowAt(first + i)
			return bytes.Compare(name, from) >= 0
		})
	}
	budget := store.WorkBudget(c.Tx)
	for i := start; i < c.index.count; i++ {
		budget.Spend(work.CachedRow)
		value := rowAt(i)
		if !yield(name, value) {
			return
		}
	}
}

// offsetOf returns where the element at a position of a large packed value starts. The position must exist.
func (c *collection) offsetOf(position int) int {
	if c.prepareLookup() {
		return c.index.offset(position)
	}
	at := packedHeader
	for range position {
		_, _, at = readElement(c.packed, c.row.Type, at)
	}
	return at
}

const (
	// walksMax is the number of lookups by walking that take about as long as building an index or a draft.
	walksMax = 16
	// tableMembersMin is the number of members below which a walk is no slower than a lookup in a table.
	tableMembersMin = 32
)

// prepareLookup counts a lookup of a member in a packed value, and builds a table once that pays. If hasTable is true, the caller
// must use findInTable instead of walking.
func (c *collection) prepareLookup() (hasTable bool) {
	if c.drafting || c.hasIndex() {
		return true
	}
	c.walks++
	return c.walks > walksMax && c.tryBuildTable()
}

func (c *collection) tryBuildTable() bool {
	switch {
	case c.largePacked:
		c.requireIndex()
	case c.editable && countPacked(c.packed) >= tableMembersMin:
		c.beginDraft()
	default:
		return false
	}
	return true
}

// findInTable returns the value that a member's row would have.
func (c *collection) findInTable(member []byte) (value []byte, found bool) {
	if c.drafting {
		return c.findInDraft(member)
	}
	_, value, found = c.findIndexed(member)
	return value, found
}
