package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
)

// fullTries are how many hand-overs in a row may find no room while the log is replayed, each some 50 ms after the other.
const fullTries = 100

// replayRoom ends the replay of the log where the disk has no room for its tables: a hand-over tries on for ever, and the replay waits for it.
type replayRoom struct {
	mu     sync.Mutex
	cancel context.CancelCauseFunc // nil: no replay is under way
	full   int                     // tries that found no room
}

func (r *replayRoom) begin() (ctx context.Context, done func()) {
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

// failed is told why a hand-over or a compaction has failed.
func (r *replayRoom) failed(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cancel == nil || !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return
	}
	if r.full++; r.full == fullTries {
		r.cancel(fmt.Errorf("%w: the store can't be opened before there is room for what its log holds: %w", ErrDiskFull, err))
	}
}

// makeRoom drops what the log holds for replicas that are away, where the disk is short of room: the replay may need that. The rows have
// those entries durably.
func (s *Store) makeRoom() error {
	u, err := s.opts.FS.GetDiskUsage(s.opts.Dir)
	if err != nil || s.offline || s.log == nil || u.AvailBytes >= scarceFactor*s.opts.ReserveBytes {
		return nil
	}
	s.log.SetFree(u.AvailBytes, true)
	if s.noteManifest() != nil { // without room for the note, a break of the MANIFEST would need them
		return nil
	}
	return s.log.Retire(s.position.Load().Index)
}
