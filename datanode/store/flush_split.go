package store

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// tableBytes is the target size of a flushed sstable.
	tableBytes = 32 << 20
	// A write buffer that is less than 1/singleTableShare full is flushed as a single sstable.
	singleTableShare = 16
	// A collection gets its own sstables if it has at least 1/ownTableShare of the keys sampled from the write buffer,
	// and at least ownTableShare samples.
	ownTableShare = 8
	// splitsMax limits the splits in one flush, because each sstable needs an fsync while writers may be waiting.
	splitsMax = 16
	// Even with plenty of disk space, flushes aim at compactions of stepBuffers write buffers. Pebble can then take all sublevels of
	// a narrow range at once. With wide sstables it takes two or three, and rewrites the next level that much more often.
	stepBuffers = 2
	// If the levels below L0 have too many small sstables, a flush starts a new sstable only when the current sstable
	// is full. An sstable is small if it has less than smallTableBytes. The limit is smallTables plus a quarter of all
	// sstables in these levels.
	smallTables, smallTableBytes = 64, 1 << 20
)

// tableSplitter decides where a flush ends one sstable and begins the next. The split points determine how much
// compactions have to rewrite later:
//
//   - Pebble ingests an sstable into the lowest level that is above all data that it overlaps. Rows appended to a list
//     or a stream therefore go straight to the bottom level and are never compacted, provided that their sstable holds
//     nothing else. So the splitter splits around each collection that takes a large part of the buffer, and after the
//     system rows, which change in every flush.
//   - A compaction rewrites all sstables in the next level that lie between its input's first and last key. So the
//     splitter splits wherever the next row skips a whole sstable of that level, such as one that holds an idle
//     tenant's rows.
//
// A split may produce an sstable of only a few rows, and Pebble never merges bottom-level sstables that nothing
// overlaps. A store that already has many small sstables is therefore split only by size. The zero value never splits.
type tableSplitter struct {
	keys          [][]byte // Keys at which a new sstable begins, in ascending order.
	baseLevelKeys [][]byte // The first key of each sstable in the level that L0 is compacted into.
	splits        int
	targetBytes   uint64 // Target size of an sstable, or 0 for no limit.
}

// newTableSplitter returns the splitter for one flush. samples are sorted sample keys from the write buffer, and levels
// are Pebble's current sstables.
func newTableSplitter(samples [][]byte, levels [][]pebble.SSTableInfo) tableSplitter {
	c := tableSplitter{targetBytes: tableBytes}
	all, small := 0, 0
	for _, level := range levels[1:] {
		first := all == 0
		for i := range level {
			all++
			if level[i].Size < smallTableBytes {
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

// splitsByKey reports whether a new splitter may produce small sstables.
func (c *tableSplitter) splitsByKey() bool { return len(c.keys) > 0 }

// splitBefore reports whether a new sstable should begin at key. Successive calls must pass keys in ascending order.
func (c *tableSplitter) splitBefore(key []byte) bool {
	keys, below := dropUpTo(&c.keys, key), dropUpTo(&c.baseLevelKeys, key)
	if keys == 0 && below < 2 || c.splits == splitsMax {
		return false
	}
	c.splits++
	return true
}

// dropUpTo removes all keys less than or equal to key from the front of a sorted list, and returns their number.
func dropUpTo(keys *[][]byte, key []byte) (n int) {
	for n < len(*keys) && bytes.Compare((*keys)[n], key) <= 0 {
		n++
	}
	*keys = (*keys)[n:]
	return n
}
