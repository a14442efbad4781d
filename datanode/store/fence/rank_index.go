// Package fence provides an index that finds the rank of a row in a sorted collection without scanning most of the
// rows.
package fence

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"
)

// Index divides a sorted collection into blocks, and counts the rows in each block. The boundary between two blocks is
// a fence: a row's name, or a prefix of one. An index starts as a single block, and callers add fences with Split as
// they scan rows. The counts stay correct only if RecordInsertOrDelete is called for every row that is inserted or deleted. An Index is
// safe for concurrent use.
type Index struct {
	mu     sync.Mutex
	groups []group // Sorted. Every group has at least one block.
	rows   int64
	bytes  int
	owed   atomic.Int64
}

// group is a sequence of adjacent blocks with their total row count. Thanks to this second level, computing a rank or
// splitting a block doesn't have to touch all blocks.
type group struct {
	rows   int64
	blocks []block
}

type block struct {
	from string // The lower bound of the block's row names. It is empty for the first block.
	rows int64
}

const (
	groupBlocks = 512
	blockRows   = 128     // The target size of a block. Scanning fewer rows costs less than starting the scan.
	blocksMax   = 1 << 16 // The target limit on the number of blocks. Larger collections get larger blocks.
	blockBytes  = 48      // The approximate memory of a block, without the bytes of its lower bound.
)

// New returns an index in which a single block holds all rows of a collection.
func New(rows int64) *Index {
	return &Index{groups: []group{{rows, []block{{"", rows}}}}, rows: rows, bytes: blockBytes}
}

// Clone returns an independent copy of the index.
func (x *Index) Clone() *Index {
	x.mu.Lock()
	defer x.mu.Unlock()
	c := &Index{groups: slices.Clone(x.groups), rows: x.rows, bytes: x.bytes}
	for i := range c.groups {
		c.groups[i].blocks = slices.Clone(c.groups[i].blocks)
	}
	return c
}

// RowCount returns the total number of rows.
func (x *Index) RowCount() int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.rows
}

// Bytes returns the approximate memory that the index takes.
func (x *Index) Bytes() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.bytes
}

// TargetBlockRows returns the target number of rows in a block.
func (x *Index) TargetBlockRows() int64 { return step(x.RowCount()) }

func step(rows int64) int64 { return max(blockRows, rows/blocksMax) }

// AddScanCost records that a scan has read the given number of rows without improving the index, because the rank at which the
// scan started was unknown. ResetScanCostIfSplitDue uses the total.
func (x *Index) AddScanCost(rows int64) { x.owed.Add(rows) }

// ResetScanCostIfSplitDue reports whether the scans that didn't improve the index (see AddScanCost) have together read as many rows as the
// collection has. If so, it resets that total. The caller should then scan from the start of a block, however distant,
// so that it can split the block. At this point such a scan at most doubles the total cost.
func (x *Index) ResetScanCostIfSplitDue() bool {
	owed := x.owed.Load()
	return owed >= x.RowCount() && x.owed.CompareAndSwap(owed, 0)
}

// Block describes one block of the index: the rows whose names are in [From, To).
type Block struct {
	From, To string
	Last     bool  // This is the last block, so it has no upper bound and To is empty.
	Below    int64 // The number of rows before From.
	Rows     int64
}

// Find returns the block that a name belongs to.
func (x *Index) Find(name []byte) Block {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.at(x.find(name))
}

// At returns the block that contains the row with the given zero-based rank. For a rank out of range, it returns the
// first or the last block.
func (x *Index) At(rank int64) Block {
	x.mu.Lock()
	defer x.mu.Unlock()
	g := 0
	for ; g < len(x.groups)-1 && rank >= x.groups[g].rows; g++ {
		rank -= x.groups[g].rows
	}
	i, blocks := 0, x.groups[g].blocks
	for ; i < len(blocks)-1 && rank >= blocks[i].rows; i++ {
		rank -= blocks[i].rows
	}
	return x.at(g, i)
}

func (x *Index) find(name []byte) (g, i int) {
	g = sort.Search(len(x.groups)-1, func(g int) bool { return x.groups[g+1].blocks[0].from > string(name) })
	blocks := x.groups[g].blocks
	return g, sort.Search(len(blocks)-1, func(i int) bool { return blocks[i+1].from > string(name) })
}

func (x *Index) at(g, i int) Block {
	blocks := x.groups[g].blocks
	b := Block{From: blocks[i].from, Rows: blocks[i].rows}
	for _, before := range x.groups[:g] {
		b.Below += before.rows
	}
	for _, before := range blocks[:i] {
		b.Below += before.rows
	}
	switch {
	case i+1 < len(blocks):
		b.To = blocks[i+1].from
	case g+1 < len(x.groups):
		b.To = x.groups[g+1].blocks[0].from
	default:
		b.Last = true
	}
	return b
}

// Split divides the block that contains name, so that a new block starts at name. below is the number of rows in the
// collection that sort before name. Split does nothing if either part would be too small.
func (x *Index) Split(name string, below int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	g, i := x.find([]byte(name))
	b := x.at(g, i)
	left := below - b.Below
	if min(left, b.Rows-left) < step(x.rows)/2 {
		return
	}
	at := &x.groups[g]
	at.blocks[i].rows = left
	at.blocks = slices.Insert(at.blocks, i+1, block{name, b.Rows - left})
	x.bytes += len(name) + blockBytes
	if n := len(at.blocks); n > groupBlocks {
		right := group{blocks: slices.Clone(at.blocks[n/2:])}
		for _, b := range right.blocks {
			right.rows += b.rows
		}
		at.blocks, at.rows = slices.Delete(at.blocks, n/2, n), at.rows-right.rows
		x.groups = slices.Insert(x.groups, g+1, right)
	}
}

// RecordInsertOrDelete records that the row with this name was inserted, if came is true, or deleted.
func (x *Index) RecordInsertOrDelete(name []byte, came bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	g, i := x.find(name)
	at := &x.groups[g]
	if came {
		at.blocks[i].rows++
		at.rows++
		x.rows++
		return
	}
	at.blocks[i].rows--
	at.rows--
	x.rows--
	x.merge(g, i)
	x.merge(g, i-1)
	if g > 0 && len(at.blocks) == 1 && at.blocks[0].rows == 0 {
		x.bytes -= len(at.blocks[0].from) + blockBytes
		x.groups = slices.Delete(x.groups, g, g+1)
	}
}

// merge joins block i of group g with the next block if they have few rows together.
func (x *Index) merge(g, i int) {
	at := &x.groups[g]
	if i < 0 || i+1 >= len(at.blocks) || at.blocks[i].rows+at.blocks[i+1].rows > step(x.rows)/2 {
		return
	}
	at.blocks[i].rows += at.blocks[i+1].rows
	x.bytes -= len(at.blocks[i+1].from) + blockBytes
	at.blocks = slices.Delete(at.blocks, i+1, i+2)
}
