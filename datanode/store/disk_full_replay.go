package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
)

// diskFullAttempts are how many hand-overs in a row may find no room while the log is replayed, each some 50 ms after the other.
const diskFullAttempts = 100

// replayCanceler ends the replay of the log where the disk has no room for its tables: a hand-over tries on for ever, and the replay waits for it.
type replayCanceler struct {
	mu     sync.Mutex
	cancel context.CancelCauseFunc // nil: no replay is under way
	full   int                     // tries that found no room
}

func (r *replayCanceler) begin() (ctx context.Context, done func()) {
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

// noteError is told why a hand-over or a compaction has failed.
func (r *replayCanceler) noteError(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cancel == nil || !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return
	}
	if r.full++; r.full == diskFullAttempts {
		r.cancel(fmt.Errorf("%w: the store can't be opened before there is room for what its log holds: %w", ErrDiskFull, err))
	}
}

// trimLogBeforeReplay drops what the log holds for replicas that are away, where the disk is short of room: the replay may need that. The rows have
// those entries durably.
func (s *Store) trimLogBeforeReplay() error {
	u, err := s.opts.FS.GetDiskUsage(s.opts.Dir)
	if err != nil || s.lsm.offline || s.log == nil || u.AvailBytes >= lowSpaceFactor*s.opts.ReserveBytes {
		return nil
	}
	s.log.SetFree(u.AvailBytes, true)
	if s.recordManifestSync() != nil { // without room for the note, a break of the MANIFEST would need them
		return nil
	}
	return s.log.Retire(s.flusher.position.Load().Index)
}
