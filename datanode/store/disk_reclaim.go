package store

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/retry"
)

// reclaimQueue is what was removed and takes space on the disk yet, and which namespaces are gone for good.
type reclaimQueue struct {
	bytes atomic.Int64 // of rows that the newest write buffer has removed, about
	wake  signal

	mu     sync.Mutex
	ranges []*removal
	purged []uint64 // flushed, sorted
}

// removal is a range of rows that an entry has removed.
type removal struct {
	span
	index  uint64 // of the entry
	sized  bool   // what the range takes was added to reclaimQueue.bytes
	purged uint64 // the namespace that it was all of, 0 if it wasn't
}

const (
	// rangesMax bounds the ranges that are remembered. Of one that is forgotten Pebble gives back all but the edges.
	rangesMax = 1024
	// Removed rows are worth a flush if they take as much as this part of a write buffer; the second is for a disk that will soon be full.
	// Pebble then rewrites a few times what it gives back.
	flushShare, scarceShare = 8, 64
	// garbageShare: removed rows are worth a compaction if they take as much as this part of all tables.
	garbageShare = 8
)

// add is told of a range when its removal is applied.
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

// queuePurge is called where a purge entry is applied, and at open for those of the past.
func (s *Store) queuePurge(id uint64) {
	prefix := namespacePrefix(id)
	s.removed.add(&removal{span: span{prefix, prefixEnd(prefix)}, purged: id})
	s.removed.wake.notify()
}

// reclaimLoop gives the space of removed rows back. They are hidden already, and a crash keeps that, so this may come late. It also has stairs
// compacted (pebble_l0_chain.go).
func (s *Store) reclaimLoop(ctx context.Context) {
	tick := time.NewTicker(spaceCheckTime)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.removed.wake:
		case <-tick.C:
		}
		err := s.reclaim(ctx)
		if err == nil {
			err = s.compactEmptied(ctx)
		}
		if err == nil {
			err = s.compactL0Chain(ctx)
		}
		if err != nil && ctx.Err() == nil {
			s.opts.Logger.Error("reclaim the space of removed rows", "err", err, "retry_in", sweepRetryDelay)
			retry.Sleep(ctx, sweepRetryDelay)
		}
	}
}

// reclaim tells Pebble what was removed, if that is worth a flush: else it would stay in a write buffer for as long as nobody
// writes much, and what it hides on the disk. Pebble then drops the sstables that a range covers as a whole, and compacts those with
// many removed rows. The edges of a range are compacted here, unless it takes so little that rewriting its neighbours would
// cost more. Pebble's Excise would be faster, but takes a failed read at the edge for the end of a table's rows, and drops the
// neighbours' rows there.
func (s *Store) reclaim(ctx context.Context) error {
	if s.Damaged() != nil { // the rows are hidden; their space isn't worth a risk
		return nil
	}
	s.removed.mu.Lock()
	ranges := slices.Clone(s.removed.ranges)
	s.removed.mu.Unlock()
	worth, err := s.worthFlush(ranges)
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
		if err := s.compactEdges(ctx, r); err != nil {
			return err
		}
	}
	s.removed.complete(ranges)
	return nil
}

// worthFlush says whether what was removed since the last flush takes much of the disk. A purge is worth one always: the cluster waits for it.
func (s *Store) worthFlush(ranges []*removal) (worth bool, err error) {
	for _, r := range ranges {
		if worth = worth || r.purged != 0; r.sized || r.purged != 0 {
			continue
		}
		size, err := s.estimateDiskUsage(r)
		if err != nil {
			return false, err
		}
		r.sized = true // only this goroutine uses it
		s.removed.bytes.Add(int64(size))
	}
	share := flushShare
	if s.disk.low.Load() {
		share = scarceShare
	}
	return worth || s.removed.bytes.Load() >= int64(s.opts.WriteBufferBytes/share), nil
}

// estimateDiskUsage returns what a removed range takes of the disk. It reads tables, and is called for up to rangesMax ranges in a row.
func (s *Store) estimateDiskUsage(r *removal) (uint64, error) {
	s.opts.Yield()
	size, err := s.db.EstimateDiskUsage(r.from, r.to)
	if err != nil {
		return 0, fmt.Errorf("estimate the space of removed rows: %w", err)
	}
	return size, nil
}

// compactEdges rewrites the sstables that have rows of a removed range beside others.
func (s *Store) compactEdges(ctx context.Context, r *removal) error {
	size, err := s.estimateDiskUsage(r)
	if err != nil || size < uint64(s.opts.WriteBufferBytes) {
		return err
	}
	if err := s.db.Compact(ctx, r.from, r.to, false); err != nil {
		return fmt.Errorf("compact removed rows: %w", err)
	}
	s.opts.Logger.Debug("gave back the space of removed rows", "bytes", size, "purged_namespace_id", r.purged)
	return nil
}

// compactEmptied rewrites keyspaces that have lost most of their rows one by one, as a cache does whose keys run out. Pebble compacts level 0 by the
// number of its tables alone, and a table that only removes rows would lie there until others come. What is rewritten is less
// than what is given back.
func (s *Store) compactEmptied(ctx context.Context) error {
	m := s.db.Metrics()
	least := int64(s.opts.WriteBufferBytes / flushShare)
	if garbage := m.Table.Garbage.PointDeletionsBytesEstimate; garbage < uint64(least) || garbage < m.DiskSpaceUsage()/garbageShare {
		return nil
	}
	var list []*keyspace
	s.namespaces.Range(func(_, n any) bool {
		for _, ks := range n.(*Namespace).keyspaces() {
			if left, gone := ks.bytes.Load(), ks.removed.Load(); gone >= max(least, left) && uint64(left) < s.disk.free.Load()/2 {
				list = append(list, ks)
			}
		}
		return ctx.Err() == nil
	})
	for _, ks := range list {
		ks.removed.Store(0)
		if err := s.db.Compact(ctx, ks.prefix, prefixEnd(ks.prefix), false); err != nil {
			return fmt.Errorf("compact a keyspace: %w", err)
		}
		s.opts.Logger.Debug("gave back the space of removed rows", "namespace_id", ks.ns.id, "keyspace", ks.number)
	}
	return nil
}

// complete is told of ranges whose space is free.
func (d *reclaimQueue) complete(ranges []*removal) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ranges = slices.DeleteFunc(d.ranges, func(r *removal) bool { return slices.Contains(ranges, r) })
	for _, r := range ranges {
		if r.purged != 0 {
			d.purged = append(d.purged, r.purged)
		}
	}
	slices.Sort(d.purged)
	d.purged = slices.Compact(d.purged)
}
