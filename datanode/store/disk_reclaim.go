package store

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

// reclaimQueue tracks the deleted rows that still take disk space. It also lists the deleted namespaces whose space has
// been freed.
//
// A keyspace's new writes cancel its own deletions in the count that triggers a flush. A tenant whose keys expire or are
// evicted as fast as it writes would otherwise make the store flush early all the time. Its deletions still count towards
// a compaction.
type reclaimQueue struct {
	bytes atomic.Int64 // Estimated size of the rows deleted, and not replaced, since the active write buffer was started.
	swept atomic.Bool  // That buffer has tombstones for the rows of a large value, whose size counted when its key was deleted.
	wake  signal

	emptied keyspaceSelection // Only compactEmptiedKeyspaces accesses it.

	mu     sync.Mutex
	ranges []*removal
	purged []uint64 // The result of ReclaimedNamespaces.
}

// removal is a key range that a log entry has deleted.
type removal struct {
	span
	index  uint64 // Index of the log entry.
	sized  bool   // The range's size on disk has been added to reclaimQueue.bytes.
	purged uint64 // If the range is a whole deleted namespace, the id of that namespace. Otherwise 0.
}

const (
	// rangesMax limits the length of reclaimQueue.ranges. If a range is dropped from the queue, Pebble still deletes
	// the sstables that it covers completely, but the sstables at its edges aren't compacted early.
	rangesMax = 1024
	// Deleted rows trigger a flush once their size reaches 1/flushShare of a write buffer, or 1/lowSpaceShare if disk
	// space is low. Pebble then rewrites a few times as many bytes as it frees.
	flushShare, lowSpaceShare = 8, 64
	// Rows deleted one by one or in small ranges trigger a compaction only once they take 1/garbageShare of Pebble's disk space.
	garbageShare = 8
)

// add queues a range whose deletion is being applied. If the queue is full, add drops the oldest range, but never the
// range of a deleted namespace.
func (d *reclaimQueue) add(r *removal) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.ranges) >= rangesMax && r.purged == 0 {
		if i := slices.IndexFunc(d.ranges, func(r *removal) bool { return r.purged == 0 }); i >= 0 {
			d.ranges = slices.Delete(d.ranges, i, i+1)
		}
	}
	d.ranges = append(d.ranges, r)
}

// isQueued reports whether the queue has a range that begins at the key from.
func (d *reclaimQueue) isQueued(from []byte) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(d.ranges, func(r *removal) bool { return bytes.Equal(r.from, from) })
}

// queueNamespaceReclaim queues the key range of a deleted namespace, so that its disk space is freed. It is called when the
// deletion is applied, and during Open for every namespace that was deleted earlier.
func (s *Store) queueNamespaceReclaim(id uint64) {
	prefix := namespacePrefix(id)
	s.removed.add(&removal{span: span{prefix, prefixEnd(prefix)}, purged: id})
	s.removed.wake.notify()
}

// reclaimLoop frees the disk space of deleted rows in the background. Correctness doesn't depend on its timing, because
// the deletions are already in the log and visible. It also compacts chains of overlapping L0 tables
// (pebble_l0_chain.go).
func (s *Store) reclaimLoop(ctx context.Context) {
	tick := time.NewTicker(spaceCheckTime)
	defer tick.Stop()
	var compacting atomic.Bool
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.removed.wake:
		case <-tick.C:
		}
		err := s.reclaimDeletedRanges(ctx)
		// The compaction of a large keyspace takes minutes, and must not keep this loop from flushing other tenants'
		// deletions. It starts after reclaimDeletedRanges, so that a flush that was due has happened.
		if err == nil && compacting.CompareAndSwap(false, true) {
			s.life.workers.Go(func() {
				defer compacting.Store(false)
				s.backOffReclaim(ctx, s.compactEmptiedKeyspaces(ctx))
			})
		}
		if err == nil {
			err = s.compactL0Chain(ctx)
		}
		s.backOffReclaim(ctx, err)
	}
}

// backOffReclaim logs err, if there is one, and waits before the next attempt.
func (s *Store) backOffReclaim(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		s.opts.Logger.Error("reclaim the space of deleted rows", "err", err, "retry_in", sweepRetryDelay)
		retry.Sleep(ctx, sweepRetryDelay)
	}
}

// reclaimDeletedRanges frees the disk space of deleted ranges. If enough data was deleted, it flushes the write buffer first.
// Otherwise, on a store with few writes, the tombstones would stay in memory and the deleted rows on disk. After the
// flush, Pebble drops the sstables that a range covers completely, and compacts those with many deleted rows. It
// compacts the sstables at the edges of each range, unless the range is too small to justify rewriting its neighbours.
//
// Pebble's Excise would be faster, but it mistakes a failed read at the edge of the range for the end of the sstable,
// and then loses the neighbouring rows.
func (s *Store) reclaimDeletedRanges(ctx context.Context) error {
	if s.FirstCorruption() != nil { // Don't risk compacting a corrupt store just to free space.
		return nil
	}
	s.removed.mu.Lock()
	ranges := slices.Clone(s.removed.ranges)
	s.removed.mu.Unlock()
	worth, err := s.deletesJustifyFlush(ranges)
	if err != nil {
		return err
	}
	if worth {
		s.removed.bytes.Store(0)
		if err := s.flushAll(ctx); err != nil {
			return err
		}
	}
	known := s.flusher.position.Load().Index
	ranges = slices.DeleteFunc(ranges, func(r *removal) bool { return r.index > known })
	for _, r := range ranges {
		if err := s.compactDeletedRange(ctx, r); err != nil {
			return err
		}
	}
	// A small namespace is reported as purged without a flush, so its log entry must be durable.
	if slices.ContainsFunc(ranges, func(r *removal) bool { return r.purged != 0 }) {
		if err := s.log.Sync(); err != nil {
			return s.fatal(err)
		}
	}
	s.removed.complete(ranges)
	return nil
}

// deletesJustifyFlush reports whether the rows deleted since the last flush take enough disk space to justify a flush.
func (s *Store) deletesJustifyFlush(ranges []*removal) (worth bool, err error) {
	least := int64(s.opts.WriteBufferBytes / flushShare)
	if s.disk.low.Load() {
		least = int64(s.opts.WriteBufferBytes / lowSpaceShare)
	}
	for _, r := range ranges {
		if r.sized {
			continue
		}
		size, err := s.estimateDiskUsage(r)
		if err != nil {
			return false, err
		}
		r.sized = true // Only this goroutine uses the field, so it needs no lock.
		if s.removed.bytes.Add(int64(size)) >= least {
			worth = true
		}
	}
	if s.disk.full.Load() && s.removed.swept.Load() {
		return true, nil
	}
	return worth || s.removed.bytes.Load() >= least, nil
}

// estimateDiskUsage returns the approximate size of a deleted range on disk, in bytes. It yields first, because it
// reads sstables and may be called for rangesMax ranges in a row.
func (s *Store) estimateDiskUsage(r *removal) (uint64, error) {
	s.opts.Yield()
	size, err := s.db.EstimateDiskUsage(r.from, r.to)
	if err != nil {
		return 0, fmt.Errorf("estimate the space of removed rows: %w", err)
	}
	return size, nil
}

// compactDeletedRange compacts a deleted range, which rewrites the sstables that hold both deleted and live rows. It skips a
// range that takes less disk space than one write buffer.
func (s *Store) compactDeletedRange(ctx context.Context, r *removal) error {
	size, err := s.estimateDiskUsage(r)
	if err != nil || size < uint64(s.opts.WriteBufferBytes) {
		return err
	}
	if err := s.compactRange(ctx, r.span, always); err != nil {
		return fmt.Errorf("compact removed rows: %w", err)
	}
	s.opts.Logger.Debug("reclaimed the space of deleted rows", "bytes", size, "purged_namespace_id", r.purged)
	return nil
}

// compactEmptiedKeyspaces compacts the keyspaces in which most rows were deleted one by one or in small ranges, for example
// because the keys of a cache expired, or the retention of many time series was lowered.
// Pebble schedules L0 compactions only by the number of sstables, so an sstable of tombstones would stay
// in L0 until later writes overlap it, which they never do if keys increase over time. A keyspace qualifies once as
// many bytes were deleted as are left, so a full cache is compacted at most once per turnover.
func (s *Store) compactEmptiedKeyspaces(ctx context.Context) error {
	m := s.db.Metrics()
	least := int64(s.opts.WriteBufferBytes / flushShare)
	garbage := m.Table.Garbage.PointDeletionsBytesEstimate + m.Table.Garbage.RangeDeletionsBytesEstimate
	if garbage < uint64(least) || garbage < m.DiskSpaceUsage()/garbageShare {
		return nil
	}
	isEmptied := func(ks *keyspace) bool { return ks.removed.Load() >= max(least, ks.bytes.Load()) }
	for _, ks := range s.removed.emptied.update(&s.namespaces, isEmptied) {
		ks.removed.Store(0)
		if err := s.compactRange(ctx, span{ks.prefix, prefixEnd(ks.prefix)}, always); err != nil {
			return fmt.Errorf("compact a keyspace: %w", err)
		}
		s.opts.Logger.Debug("reclaimed the space of deleted rows", "namespace_id", ks.ns.id, "keyspace", ks.number)
	}
	return nil
}

// complete removes ranges from the queue that need no more work. For each range that is a whole
// namespace, it records that the namespace's deletion is complete.
func (d *reclaimQueue) complete(ranges []*removal) {
	d.mu.Lock()
	defer d.mu.Unlock()
	done := make(map[*removal]bool, len(ranges))
	for _, r := range ranges {
		done[r] = true
		if i, listed := slices.BinarySearch(d.purged, r.purged); r.purged != 0 && !listed {
			d.purged = slices.Insert(d.purged, i, r.purged)
		}
	}
	d.ranges = slices.DeleteFunc(d.ranges, func(r *removal) bool { return done[r] })
}
