package store

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
)

// spaceCheckTime is how often the free space and the log's segments are looked at.
const spaceCheckTime = time.Second

// logRetention is what retireLog remembers between two calls.
type logRetention struct {
	safeIndex   atomic.Uint64 // Entries up to here are flushed, and the MANIFEST's fsync is recorded.
	lastApplied uint64        // The applied index at the previous call, to detect an idle store.
}

// retireLoop lets go of log segments. It is apart from syncLoop, which must not wait while files are removed.
func (s *Store) retireLoop(ctx context.Context) {
	tick := time.NewTicker(spaceCheckTime)
	defer tick.Stop()
	failing := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		err := s.retireLog()
		if err != nil && ctx.Err() == nil && !failing {
			s.opts.Logger.Error("drop old log segments; trying on", "err", err)
		}
		failing = err != nil
	}
}

// retireLog drops old segments below the position that Pebble holds and the MANIFEST's note covers. It drops what it can before it
// writes that note, which may need the space on a full disk.
func (s *Store) retireLog() error {
	if s.log.Droppable(s.retention.safeIndex.Load()) {
		if err := s.log.Retire(s.retention.safeIndex.Load()); err != nil {
			return err
		}
	}
	last := s.applied.Load().Index
	if last == s.retention.lastApplied && s.log.Droppable(last) { // no write buffer fills by itself
		s.seal()
	}
	s.retention.lastApplied = last
	floor := s.flusher.position.Load().Index
	if !s.log.Droppable(floor) {
		return nil
	}
	if err := s.recordManifestSync(); err != nil {
		return err
	}
	s.retention.safeIndex.Store(floor)
	return s.log.Retire(floor)
}

// Flush makes everything that is applied durable in Pebble, so that the log isn't needed for it even if the MANIFEST
// breaks, and returns the index of the last entry of it.
func (s *Store) Flush(ctx context.Context) (uint64, error) {
	if err := s.flushAll(ctx); err != nil {
		return s.flusher.position.Load().Index, err
	}
	floor := s.flusher.position.Load().Index
	return floor, s.recordManifestSync()
}

// recordManifestSync makes sure that the MANIFEST's last fsync is noted, as what the log is retired for must be.
func (s *Store) recordManifestSync() error {
	err := s.lsm.manifest.CatchUp()
	if err != nil && !errors.Is(err, diskfile.ErrNoSync) {
		return s.fatal(err)
	}
	return err
}
