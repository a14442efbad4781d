package store

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store/internal/disk/diskread"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/cockroachdb/pebble/v2"
)

// tuneEvery is the interval at which the read mode and the use of filters are adapted to the size of the data.
const tuneEvery = 5 * time.Second

// slowReadTime is the duration above which a read is assumed to have gone to the disk, if any read has meanwhile. Reads
// of cached blocks are faster.
const slowReadTime = 50 * time.Microsecond

// pebbleReads is the state of the point reads that go to Pebble.
type pebbleReads struct {
	files     *diskread.Reader
	pool      loaderPool
	preloaded preloadedRows
	bottom    bottomFilters
	mapped    mappedReads
}

// readStart is the state at the beginning of a read of Pebble.
type readStart struct {
	time  time.Time
	waits uint64 // Number of file reads that had waited for the disk.
}

func (r *pebbleReads) startTiming() readStart { return readStart{time.Now(), r.files.DiskWaits()} }

// waitedForDiskSince reports whether a read of Pebble that has just ended has probably waited for the disk. It can err
// both ways: all namespaces share the count of waits, and a read that joins another's read of the same block adds none.
func (r *pebbleReads) waitedForDiskSince(began readStart) bool {
	return r.files.DiskWaits() != began.waits && time.Since(began.time) > slowReadTime
}

// pointReader reads single rows from Pebble. Once it has an iterator, it doesn't see later flushes.
type pointReader struct {
	iter    iterator
	counted uint64 // The part of fileBytes(iter) that was reported.
	bound   []byte // The buffer for the upper bound of a seek, which later transactions reuse.
	large   bool   // The last row that iter found took much of a block.
}

// read is like readPebble. several means that more reads are likely to follow, which then share one iterator.
func (r *pointReader) read(ns *Namespace, key []byte, several bool, f func(value []byte)) {
	s := ns.store
	if r.iter == nil {
		if !several {
			ns.reportDiskUse(s.readPebble(key, f), 0)
			return
		}
		r.iter = s.newPointIterator()
		r.counted = 0
	}
	var upper []byte
	if isSubRow(key) || r.large {
		// Without a bound, the seek of a missing member would step over all tombstones up to the collection's next live row.
		// A new bound also keeps Pebble from trying the next four rows before it seeks, which reads a block for each large row.
		upper = append(append(r.bound[:0], key...), 0)
		if cap(upper) <= preloadKeyMax {
			r.bound = upper
		}
	}
	r.iter.SetBounds(nil, upper)
	s.seekRow(r.iter, key, func(value []byte) {
		r.large = len(value) >= blockBytes/4
		f(value)
	})
	ns.reportFileBytes(r.iter, &r.counted)
}

// fileBytes returns the size of the blocks that an iterator has read from sstables, because the block cache lacked them.
func fileBytes(it iterator) uint64 {
	stats := it.Stats().InternalStats
	return stats.BlockBytes - stats.BlockBytesInCache
}

// reportFileBytes reports what an iterator has read beyond the bytes in counted, and updates counted. n is nil in the
// store's own scans, which count for no namespace.
func (n *Namespace) reportFileBytes(it iterator, counted *uint64) {
	if n == nil {
		return
	}
	all := fileBytes(it)
	n.reportDiskUse(all-*counted, 0)
	*counted = all
}

func (n *Namespace) reportDiskUse(read, logged uint64) {
	if used := n.store.opts.DiskUsed; used != nil && read+logged > 0 {
		used(n.id, read, logged)
	}
}

func (r *pointReader) close() {
	if r.iter != nil {
		_ = r.iter.Close() // Any error was already reported by seekRow.
		r.iter = nil
	}
}

// readPebble reads one row from Pebble, and calls f with its value if it exists. It panics with a Damage if the read fails.
//
// It returns the bytes that it has read from sstables. Pebble's Get is cheaper than an iterator, but keeps no statistics. So a Get
// counts as one block, or as its value if that is larger, if a read of an sstable has begun and ended meanwhile. Another
// goroutine's read rarely fits into a Get that the block cache answers.
func (s *Store) readPebble(key []byte, f func(value []byte)) (read uint64) {
	if s.reads.bottom.areUseful() && !isSubRow(key) {
		it := s.newPointIterator()
		defer func() { _ = it.Close() }() // Any error was already reported by seekRow.
		s.seekRow(it, key, f)
		return fileBytes(it)
	}
	before := s.reads.files.Reads()
	value, closer, err := s.db.Get(key)
	if s.reads.files.CompletedSince(before) {
		read = uint64(max(blockBytes, len(value)))
	}
	s.reads.bottom.recordRead(key, err == nil)
	if errors.Is(err, pebble.ErrNotFound) {
		return read
	}
	if err != nil {
		panicOnReadError("get row", err)
	}
	defer func() { _ = closer.Close() }() // Deferred, because f may panic.
	f(value)
	return read
}

// newPointIterator returns an iterator for seekRow. It panics with a Damage if it fails.
func (s *Store) newPointIterator() iterator {
	it, err := s.db.NewIter(pebble.IterOptions{UseL6Filters: s.reads.bottom.areUseful()})
	if err != nil {
		panicOnReadError("open iterator", err)
	}
	return it
}

// seekRow is like readPebble, but uses an iterator, which is faster for several rows.
func (s *Store) seekRow(it iterator, key []byte, f func(value []byte)) {
	exists := it.SeekPrefixGE(key) && bytes.Equal(it.Key(), key)
	if err := it.Error(); err != nil {
		panicOnReadError("seek row", err)
	}
	s.reads.bottom.recordRead(key, exists)
	if !exists {
		return
	}
	value, err := it.ValueAndErr()
	if err != nil {
		panicOnReadError("read row", err)
	}
	f(value)
}

// bottomFilters decides whether point reads consult the Bloom filters of Pebble's bottom level.
//
// These filters save the read of a data block for a key that doesn't exist, as in every write of a new key. But they cover
// nearly all keys, and compete with the index blocks for the block cache. A filter that isn't cached costs far more than the
// block that it saves, so Pebble ignores them by default. The store uses them if the share of recent reads that found
// nothing is larger than the share of the block cache that the filters take.
type bottomFilters struct {
	// Both shares are fractions of shareScale.
	absentShare atomic.Int64 // A moving average over about absentWindow reads. Concurrent updates may be lost.
	cacheShare  atomic.Int64
}

const (
	shareScale   = 1 << 20
	absentWindow = 256
)

func (b *bottomFilters) areUseful() bool { return b.absentShare.Load() > b.cacheShare.Load() }

// recordRead counts a read. It ignores sub rows, because the filters only know their collection.
func (b *bottomFilters) recordRead(key []byte, exists bool) {
	if isSubRow(key) {
		return
	}
	share := b.absentShare.Load()
	share -= (share + absentWindow - 1) / absentWindow
	if !exists {
		share += shareScale / absentWindow
	}
	b.absentShare.Store(share)
}

// tuneReadMode adapts the read mode and the use of filters to the size of the data.
func (s *Store) tuneReadMode() {
	if limit := s.opts.DirectReadsAbove; limit > 0 {
		size := s.db.Metrics().Total().TablesSize
		s.reads.files.SetDirect(size > limit)
		s.reads.mapped.enabled.Store(size > limit && suitsBlockMap(size, s.opts.BlockCache.MaxSize()))
	}
	s.reads.mapped.refreshIfUsed()
	share := int64(shareScale) // Never use the bottom level's filters while the key filter does their job.
	if s.filter.current.Load() == nil {
		total := s.TotalCounters()
		filterBytes := (total.Keys + total.Expires) * int64(bloomPolicy) / 8 // A key that expires has a second row.
		share = int64(float64(filterBytes) / float64(s.opts.BlockCache.MaxSize()) * shareScale)
	}
	s.reads.bottom.cacheShare.Store(share)
}

func (s *Store) tuneReadsLoop(ctx context.Context) {
	for range retry.Ticks(ctx, tuneEvery) {
		s.tuneReadMode()
	}
}
