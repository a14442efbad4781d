package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/retry"
)

const (
	// sealedMax write buffers may be on their way into Pebble; then writers wait.
	sealedMax = 1
	// diskFullRetryDelay is how long a full disk is given before another try.
	diskFullRetryDelay = 100 * time.Millisecond
)

// flusher is the state of flushing, which writes sealed write buffers to Pebble as sstables.
type flusher struct {
	wake signal        // A write buffer was sealed.
	done signal        // A write buffer was flushed.
	sem  chan struct{} // Held during a flush: see lock.

	position      atomic.Pointer[Applied]     // The last entry that was flushed.
	frozen        atomic.Pointer[FreezePoint] // If set, no newer entry is flushed.
	sealedIndex   uint64                      // The last entry that is sealed or flushed. Guarded by applyState.mu.
	tablesWritten int                         // Numbers the temporary sstables. Guarded by sem.
}

// seal begins a new write buffer, between two entries. The old one goes to Pebble behind.
func (s *Store) seal() {
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	s.sealLocked()
}

// sealLocked is seal for who applies entries.
func (s *Store) sealLocked() {
	l := s.buffers.load()
	st := s.applied.Load()
	if st.Index == s.flusher.sealedIndex {
		return
	}
	s.flusher.sealedIndex = st.Index
	l[0].position, l[0].at = s.applier.positionBatch(st), st
	s.removed.bytes.Store(0)
	next := append(writeBuffers{{Buffer: s.buffers.memory.New(l[0].Len())}}, l...)
	s.buffers.list.Store(&next)
	s.flusher.wake.notify()
}

// flushLoop gives sealed write buffers to Pebble.
func (s *Store) flushLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.flusher.wake:
		}
		if err := s.flushSealed(ctx); err != nil && ctx.Err() == nil && !s.health.failed.Load() {
			_ = s.fatal(err)
		}
	}
}

// flushSealed gives every sealed write buffer to Pebble, oldest first. What a caller that gives up has begun is done again.
func (s *Store) flushSealed(ctx context.Context) error {
	for {
		m, err := s.flushUntilFrozen(ctx)
		if m == nil || err != nil {
			return err
		}
		select {
		case <-m.released:
		case <-ctx.Done():
			return fmt.Errorf("hand rows over: %w", ctx.Err())
		}
	}
}

// flushUntilFrozen is flushSealed up to the moment that is held, which it returns if there is more.
func (s *Store) flushUntilFrozen(ctx context.Context) (*FreezePoint, error) {
	if err := s.flusher.lock(ctx); err != nil {
		return nil, fmt.Errorf("hand rows over: %w", err)
	}
	defer s.flusher.unlock()
	for {
		l := s.buffers.load()
		if len(l) == 1 {
			return nil, nil
		}
		// After the list: a moment that begins later has all that the list has sealed.
		if m := s.flusher.frozen.Load(); m != nil && l[len(l)-1].at.Index > m.At.Index {
			return m, nil
		}
		if err := s.flushBuffer(ctx, l[len(l)-1]); err != nil {
			return nil, fmt.Errorf("hand rows over: %w", err)
		}
		s.flusher.position.Store(l[len(l)-1].at)
		s.dropOldestBuffer()
	}
}

// dropOldestBuffer drops the oldest write buffer, which Pebble has.
func (s *Store) dropOldestBuffer() {
	s.applier.mu.Lock() // seal changes the list too
	l := s.buffers.load()
	s.buffers.list.Store(new(slices.Clone(l[:len(l)-1])))
	s.applier.mu.Unlock()
	l[len(l)-1].Release()
	s.flusher.done.notify()
}

// flushBuffer makes a buffer's rows and its position Pebble's, durably and in one step. Where the disk is full or fails, it tries on until the context ends.
func (s *Store) flushBuffer(ctx context.Context, l *writeBuffer) error {
	if err := s.recordFlushIndex(ctx, l.at.Index); err != nil {
		return err
	}
	if l.position != nil { // else an attempt before has added it
		if err := l.Add(l.position, 0); err != nil {
			return err
		}
		l.position = nil
	}
	for again := false; ; again = true {
		if err := s.awaitL0Room(ctx); err != nil {
			return err
		}
		err := s.ingest(ctx, l.Buffer, again)
		if err == nil || s.health.failed.Load() {
			return err
		}
		if ctx.Err() != nil { // that is why there is no other attempt, whatever this one has met
			return ctx.Err()
		}
		if s.backgroundError(err); !again { // the second attempt is of another kind
			continue
		}
		if err := s.lsm.fs.wait(ctx); err != nil {
			return err
		}
	}
}

// recordFlushIndex has the next process show what Pebble is about to get. On a disk that takes no note rows wait in memory.
func (s *Store) recordFlushIndex(ctx context.Context, index uint64) error {
	for {
		err := s.log.NoteShown(index)
		if !errors.Is(err, replog.ErrFull) {
			return err
		}
		if !retry.Sleep(ctx, diskFullRetryDelay) {
			return ctx.Err()
		}
	}
}

// lock is called before write buffers are given to Pebble, by one at a time.
func (f *flusher) lock(ctx context.Context) error {
	select {
	case f.sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (f *flusher) unlock() { <-f.sem }

// awaitL0Room returns when level 0 has room: Pebble takes tables however far its compactions are behind. Offline nothing compacts.
func (s *Store) awaitL0Room(ctx context.Context) error {
	for !s.lsm.offline && l0Full(s.db.Metrics()) {
		// Pebble looks for a compaction when a snapshot ends. Nothing else would make it look once the pause is over that follows a failed one.
		if err := s.db.NewSnapshot().Close(); err != nil {
			return err
		}
		if !retry.Sleep(ctx, admissionPoll) {
			return ctx.Err()
		}
	}
	return nil
}

// flushAll has Pebble hold everything that is applied now, durably. It seals a buffer only when no other is on its way: writers would
// wait for both.
func (s *Store) flushAll(ctx context.Context) error {
	if err := s.flushSealed(ctx); err != nil {
		return err
	}
	s.seal()
	return s.flushSealed(ctx)
}

// awaitBufferRoom returns once the write buffer takes an entry. On a replica its caller holds no gate, since readers must not wait
// with it.
func (s *Store) awaitBufferRoom(ctx context.Context) error {
	if s.life.ctx == nil {
		return s.flushSealed(ctx) // replaying at open: nobody else does it
	}
	for !s.buffers.hasRoom() {
		select {
		case <-s.flusher.done:
		case <-ctx.Done():
			return ctx.Err()
		case <-s.life.ctx.Done():
			return ErrClosed
		}
	}
	return nil
}
