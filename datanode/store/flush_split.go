package store

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// tableBytes end a table of a write buffer.
	tableBytes = 32 << 20
	// A buffer that has less than this share of its size is one table.
	singleTableShare = 16
	// A collection gets tables of its own if it has this share of a write buffer's samples, and at least as many of them.
	ownTableShare = 8
	// splitsMax bounds the cuts of one buffer, since each table is fsynced while writers may be waiting.
	splitsMax = 16
	// Below level 0, smallTables may have less than smallTableBytes, and a quarter of all tables besides.
	smallTables, smallTableBytes = 64, 1 << 20
)

// tableSplitter says where the tables of a write buffer end. That decides what compactions have to rewrite:
//
//   - Pebble puts a table into the lowest level above all rows that it overlaps. So rows that continue a list or a stream go to the bottom at once, and are never
//     compacted, provided that their table holds nothing else. Tables end around a collection that has much of the buffer, and behind the node's own rows, which
//     every buffer changes.
//   - A compaction rewrites all that lies between a table's first and last row in the level below. So a table ends where the next row is behind a whole table
//     of that level, which holds the rows of an idle tenant, say.
//
// What lies between two cuts may be a few rows, and Pebble never merges tables at the bottom that nothing overlaps. So a store that has many small tables gets no
// cuts but those by size. The zero value makes none at all.
type tableSplitter struct {
	keys          [][]byte // at which another table begins, ascending
	baseLevelKeys [][]byte // the first key of each table in the level that level 0 is compacted into
	splits        int
	targetBytes   uint64 // of a table; 0: no bound
}

// newTableSplitter returns the cuts of a buffer with these samples of its keys, over these tables.
func newTableSplitter(samples [][]byte, levels [][]pebble.SSTableInfo) tableSplitter {
	c := tableSplitter{targetBytes: tableBytes}
	all, small := 0, 0
	for _, level := range levels[1:] {
		first := all == 0
		for i := range level {
			if all++; level[i].Size < smallTableBytes {
				small++
			}
			if first {
				c.baseLevelKeys = append(c.baseLevelKeys, level[i].Smallest.UserKey)
			}
		}
	}
	if small > smallTables+all/4 {
		return tableSplitter{targetBytes: tableBytes}
	}
	c.keys = [][]byte{namespacePrefix(1)}
	least := max(ownTableShare, len(samples)/ownTableShare)
	for len(samples) > 0 {
		prefix, n := samples[0][:splitKey(samples[0])], 1
		for n < len(samples) && bytes.Equal(samples[n][:splitKey(samples[n])], prefix) {
			n++
		}
		if n >= least {
			c.keys = append(c.keys, prefix, prefixEnd(prefix))
		}
		samples = samples[n:]
	}
	return c
}

// splitBefore reports whether a table ends between the key of the last call and this one, which is not below it.
func (c *tableSplitter) splitBefore(key []byte) bool {
	keys, below := dropUpTo(&c.keys, key), dropUpTo(&c.baseLevelKeys, key)
	if keys == 0 && below < 2 || c.splits == splitsMax {
		return false
	}
	c.splits++
	return true
}

// dropUpTo drops the keys up to one from the front of a list, and returns how many these were.
func dropUpTo(keys *[][]byte, key []byte) (n int) {
	for n < len(*keys) && bytes.Compare((*keys)[n], key) <= 0 {
		n++
	}
	*keys = (*keys)[n:]
	return n
}
