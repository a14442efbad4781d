package store

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store/internal/cache/blockmap"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// The block map may borrow 1/blockMapShare of the block cache.
	blockMapShare = 3
	// The block map is used while the size of the sstables is between these multiples of the block cache. Below, the block cache
	// would save many reads. Above, the map wouldn't fit, because it takes about 1/250 of that size.
	blockMapDataMin, blockMapDataMax = 8, 64
	// blockMapPause is the least time between two refreshes of the block map.
	blockMapPause = 20 * time.Millisecond
)

// mappedReads lets preloads bypass Pebble's iterators and its block cache (see package blockmap), in a store whose reads bypass
// the page cache. The version of the data is the number of flushes, as for preloaded rows.
type mappedReads struct {
	blocks   *blockmap.Map
	enabled  atomic.Bool // The size of the data suits the block map.
	used     atomic.Bool // A preload has asked the block map since the last check for idleness.
	outdated signal
}

func (r *mappedReads) init(s *Store) {
	r.outdated = newSignal()
	cacheBytes := int(s.opts.BlockCache.MaxSize())
	r.blocks = blockmap.New(blockmap.Options{
		Comparer:    comparer(),
		Open:        s.openTable,
		BytesMax:    cacheBytes / blockMapShare,
		Reserve:     s.opts.BlockCache.Reserve,
		CacheBlocks: cacheBytes / blockBytes,
		Outdated:    r.outdated.notify,
	})
}

// suitsBlockMap reports whether the block map pays for sstables and a block cache of the given sizes.
func suitsBlockMap(tableBytes, cacheBytes int64) bool {
	return tableBytes >= blockMapDataMin*cacheBytes && tableBytes <= blockMapDataMax*cacheBytes
}

// refreshIfUsed requests a refresh that no lookup would: a compaction may have replaced an sstable for which lookups decline.
func (r *mappedReads) refreshIfUsed() {
	if r.used.Load() {
		r.outdated.notify()
	}
}

// openTable opens one of Pebble's sstables for point reads.
func (s *Store) openTable(number uint64) (vfs.File, error) {
	fs := s.opts.FS
	file, err := fs.Open(fs.PathJoin(s.opts.Dir, pebbleDir, fmt.Sprintf("%06d.sst", number)), vfs.RandomReadsOption)
	if err != nil {
		return nil, err
	}
	return s.reads.files.Wrap(file), nil
}

// tableNumber returns the number in the name of an sstable.
func tableNumber(name string) (number uint64, ok bool) {
	digits, ok := strings.CutSuffix(name, ".sst")
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, ok && err == nil
}

// readMapped is like pointReader.read, for the data after the given number of flushes. If it returns false, the caller must ask Pebble.
func (n *Namespace) readMapped(key []byte, flushes uint64, f func(value []byte)) (answered bool) {
	reads := &n.store.reads
	if !reads.mapped.enabled.Load() || reads.bottom.areUseful() { // The block map lacks the bottom level's filters.
		return false
	}
	if !reads.mapped.used.Load() {
		reads.mapped.used.Store(true)
	}
	exists := false
	read, answered := reads.mapped.blocks.Get(flushes, key, func(value []byte) {
		exists = true
		f(value)
	})
	n.reportDiskUse(read, 0)
	if answered {
		reads.bottom.recordRead(key, exists)
	}
	return answered
}

// blockMapLoop refreshes the block map when a preload has found it outdated, and empties it when no preload uses it.
func (s *Store) blockMapLoop(ctx context.Context) {
	r := &s.reads.mapped
	defer r.blocks.Clear()
	idle := time.NewTicker(cacheIdleTime)
	defer idle.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-idle.C:
			if !r.used.Swap(false) {
				r.blocks.Clear()
			}
		case <-r.outdated:
			flushes := s.buffers.load().flushCount()        // Counted first, so that the sstables have at least these flushes.
			if levels, err := s.db.SSTables(); err == nil { // After an error, preloads ask Pebble, and request another refresh.
				r.blocks.Refresh(ctx, flushes, levels)
			}
			retry.Sleep(ctx, blockMapPause)
		}
	}
}
