package store

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
)

// spaceCheckTime is the interval between checks for free disk space and for log segments that can be deleted.
const spaceCheckTime = time.Second

// logRetention is what applyLogRetention remembers between two calls.
type logRetention struct {
	wake        signal        // Disk space is low.
	safeIndex   atomic.Uint64 // Recovery no longer needs the entries up to this index.
	lastApplied uint64        // The applied index at the previous call, to detect an idle store.
}

// logRetentionLoop periodically deletes old log segments. It is separate from syncLoop, so that deleting files never delays
// an fsync.
func (s *Store) logRetentionLoop(ctx context.Context) {
	failing := false
	tick := time.NewTicker(spaceCheckTime)
	defer tick.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			err = s.applyLogRetention()
		case <-s.retention.wake:
			err = s.dropFlushedSegments()
		}
		if err != nil && ctx.Err() == nil && !failing {
			s.opts.Logger.Error("drop old log segments; retrying", "err", err)
		}
		failing = err != nil
	}
}

// applyLogRetention deletes the log segments that are past their retention and that recovery no longer needs. Recovery needs a
// segment until its entries are flushed to Pebble and the fsynced size of Pebble's MANIFEST is recorded. Recording that
// size may need disk space, so applyLogRetention first deletes the segments that an earlier call has found to be unneeded.
func (s *Store) applyLogRetention() error {
	if s.log.HasDroppableSegment(s.retention.safeIndex.Load()) {
		if err := s.log.ApplyRetention(s.retention.safeIndex.Load()); err != nil {
			return err
		}
	}
	last := s.applied.Load().Index
	// The store is idle, so its write buffer would never fill up. Queue the buffer for a flush now, so that the log
	// segments with its entries can be deleted.
	if last == s.retention.lastApplied && s.log.HasDroppableSegment(last) {
		s.sealWriteBuffer()
	}
	s.retention.lastApplied = last
	return s.dropFlushedSegments()
}

func (s *Store) dropFlushedSegments() error {
	floor := s.flusher.position.Load().Index
	if !s.log.HasDroppableSegment(floor) {
		return nil
	}
	if err := s.recordManifestSync(); err != nil {
		return err
	}
	s.retention.safeIndex.Store(floor)
	return s.log.ApplyRetention(floor)
}

// Flush writes all applied entries to Pebble, and records how far Pebble's MANIFEST is fsynced. After that, recovery no
// longer needs these entries from the log. Flush returns the index of the last flushed entry.
func (s *Store) Flush(ctx context.Context) (uint64, error) {
	if err := s.flushAll(ctx); err != nil {
		return s.flusher.position.Load().Index, err
	}
	floor := s.flusher.position.Load().Index
	return floor, s.recordManifestSync()
}

// recordManifestSync makes sure that the size of Pebble's MANIFEST at its last fsync is durably recorded. This must
// precede the deletion of log segments, so that a later truncation of the MANIFEST is detected as corruption instead of
// silently losing rows.
func (s *Store) recordManifestSync() error {
	err := s.lsm.manifest.RetryPendingWrite()
	if err != nil && !errors.Is(err, diskfile.ErrNoSync) {
		return s.fatal(err)
	}
	return err
}
