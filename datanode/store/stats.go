package store

import (
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Stats holds a store's metrics at one point in time.
type Stats struct {
	*pebble.Metrics
	Total            Counters
	AsideBytes       int64  // Bytes of data that FLUSHDB has removed, but that are kept for a grace period.
	RowHits          uint64 // Reads that the row cache answered.
	RowMisses        uint64
	RowBytes         int64  // Memory of the row cache's slots and values.
	DiskReads        uint64 // Reads of blocks that waited for the disk, except those of compactions and long scans.
	WriteBuffers     int    // Number of write buffers, including those that are being flushed.
	WriteBufferBytes int
	PacedTime        time.Duration // The total time for which writers were delayed because the disk was behind.
	DiskFull         bool
	Damaged          bool
	Lost             bool

	// The total times for which the stages that are serial for all tenants were busy. None includes waits for another of these
	// stages, for compactions or for replicas.
	CommitTime time.Duration // The commit leader. It doesn't wait for fsyncs.
	ApplyTime  time.Duration // A replica's applier, without its waits for readers.
	FlushTime  time.Duration // Flushes, including their waits for the disk.
}

// ReadStats returns the store's current Stats, or false if the store is closed. It blocks no transaction.
func (s *Store) ReadStats() (r Stats, ok bool) {
	if !s.life.tryHoldOpen() {
		return r, false
	}
	defer s.life.users.Done()
	size := s.namespaces.totalSize()
	r = Stats{Metrics: s.db.Metrics(), Total: size.Counters, AsideBytes: size.detachedBytes, DiskFull: s.DiskFull(), Damaged: s.FirstCorruption() != nil, Lost: s.CheckFilesPresent() != nil}
	for _, l := range s.buffers.load() {
		r.WriteBuffers++
		r.WriteBufferBytes += l.Size()
	}
	r.PacedTime = time.Duration(s.pace.waited.Load())
	r.CommitTime = s.committer.clock.total()
	r.ApplyTime = s.replica.clock.total()
	r.FlushTime = s.flusher.clock.total()
	r.DiskReads = s.reads.files.DiskWaits()
	r.RowHits, r.RowMisses, r.RowBytes = s.rowCache.Stats()
	return r, true
}
