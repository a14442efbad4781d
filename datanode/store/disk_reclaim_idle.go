package store

import (
	"context"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	// A store is idle if it has applied at most idleEntriesPerSecond for idleTime, and hasn't filled a write buffer.
	idleTime, idleEntriesPerSecond = 10 * time.Second, 100
	// An idle store compacts a keyspace that has shrunk by 1/shrunkShare of its size, and by 1/lowSpaceShare of a write buffer.
	shrunkShare = 10
	// After a compaction, the store pauses for idlePauseFactor times its duration. That bounds the cost of small keyspaces,
	// whose sstables mostly hold the rows of their neighbours.
	idlePauseFactor = 10
)

// idleReclaimLoop frees the space of deletions that are too small for reclaimLoop. A busy store leaves them to the compactions
// that its writes cause. Only a keyspace's net loss counts, so steady expiry or retention causes no work.
func (s *Store) idleReclaimLoop(ctx context.Context) {
	var shrunk keyspaceSelection
	for ctx.Err() == nil {
		since, index, buffer := time.Now(), s.applied.Load().Index, s.buffers.load()[0].number
		idle := func() bool {
			return float64(s.applied.Load().Index-index) <= idleEntriesPerSecond*time.Since(since).Seconds() &&
				ctx.Err() == nil && !s.disk.low.Load() && s.FirstCorruption() == nil
		}
		retry.Sleep(ctx, idleTime)
		if idle() && s.buffers.load()[0].number == buffer {
			began := time.Now()
			for _, ks := range shrunk.update(&s.namespaces, (*keyspace).hasShrunk) {
				s.backOffReclaim(ctx, s.compactWhileIdle(ctx, ks, idle))
				if !idle() || time.Since(began) >= idleTime {
					break
				}
			}
			retry.Sleep(ctx, idlePauseFactor*time.Since(began))
		}
	}
}

// hasShrunk reports whether the keyspace has lost enough for compactWhileIdle.
func (ks *keyspace) hasShrunk() bool {
	peak, least := ks.peakBytes.Load(), uint64(ks.ns.store.opts.WriteBufferBytes/lowSpaceShare)
	return peak >= uint64(ks.bytes.Load())+max(least, peak/shrunkShare)
}

// compactWhileIdle compacts a keyspace if it has shrunk enough. It stops when writes return, and the next attempt does the rest.
func (s *Store) compactWhileIdle(ctx context.Context, ks *keyspace, idle func() bool) error {
	left, least := uint64(ks.bytes.Load()), uint64(s.opts.WriteBufferBytes/lowSpaceShare)
	if !ks.hasShrunk() || ks.garbage.Load() > 0 || ks.dropped.Load() || !idle() {
		return nil
	}
	from, end := ks.prefix, prefixEnd(ks.prefix)
	size, err := s.db.EstimateDiskUsage(from, end)
	if err != nil || size < least { // For example, a queue has filled and drained within one write buffer.
		ks.peakBytes.Store(left)
		return err
	}
	// A single sstable would begin with the system rows, and its compaction would rewrite all tenants in between.
	s.flusher.splitSmall.Store(true)
	err = s.flushAll(ctx)
	s.flusher.splitSmall.Store(false)
	if err != nil {
		return err
	}
	if err := s.compactRange(ctx, span{from, end}, idle); err != nil || !idle() {
		return err
	}
	ks.peakBytes.Store(left)
	return nil
}
