package store

import (
	"context"
	"fmt"
	"sync"

	"github.com/atolldb/atoll/datanode/diskfile"
)

// diskFullAttempts is the number of flush attempts that may fail on a full disk before the log replay gives up. The
// attempts are about 50 ms apart.
const diskFullAttempts = 100

// replayCanceler cancels the log replay in Open if the disk has no room for the sstables that the replay flushes.
// Without it Open would hang, because a flush retries forever and the replay waits for the flush.
type replayCanceler struct {
	// defersFlushes is set during a replay for whose flushes the disk may have no room. The replay then fills all write buffers
	// first. They held the same rows before the restart, so the store can open without writing an sstable.
	defersFlushes bool

	mu     sync.Mutex
	cancel context.CancelCauseFunc // Nil unless a replay is running.
	full   int                     // Number of attempts that failed because the disk was full.
}

func (r *replayCanceler) newReplayContext() (ctx context.Context, done func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ctx, r.cancel = context.WithCancelCause(context.Background())
	return ctx, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.cancel(nil)
		r.cancel = nil
	}
}

// cancelIfDiskStaysFull counts a failed flush or compaction if the cause is a full disk, and cancels the replay after
// diskFullAttempts such failures.
func (r *replayCanceler) cancelIfDiskStaysFull(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cancel == nil || !diskfile.IsNoSpace(err) {
		return
	}
	r.full++
	if r.full == diskFullAttempts {
		r.cancel(fmt.Errorf("%w: the store needs free space to replay its log: %w", ErrDiskFull, err))
	}
}

// trimLogBeforeReplay frees space for the replay if disk space is low. It deletes the log segments that are already
// flushed to Pebble and are only retained for disconnected replicas.
func (s *Store) trimLogBeforeReplay() error {
	u, err := diskfile.Usage(s.opts.FS, s.opts.Dir)
	if err != nil || s.lsm.offline || s.log == nil {
		return nil
	}
	// The replay's flushes size their sstables by these.
	s.disk.free.Store(u.AvailBytes)
	s.disk.reserveBytes.Store(s.opts.ReserveBytes)
	s.lsm.replay.defersFlushes = u.AvailBytes < uint64(WriteBuffers*s.opts.WriteBufferBytes)
	if u.AvailBytes >= lowSpaceFactor*s.opts.ReserveBytes {
		return nil
	}
	s.log.SetFreeBytes(u.AvailBytes, true)
	// Without a record of how far Pebble's MANIFEST is fsynced, keep the segments. Recovery would need them if the end
	// of the MANIFEST were lost.
	if s.recordManifestSync() != nil {
		return nil
	}
	return s.log.ApplyRetention(s.flusher.position.Load().Index)
}
