package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	// sealedMax is the number of write buffers that may be sealed, that is, closed to new entries and waiting for their
	// flush. With more than that, writers block.
	sealedMax = 1
	// diskFullRetryDelay is the pause before a write that failed on a full disk is retried.
	diskFullRetryDelay = 100 * time.Millisecond
)

// flusher holds the state of the flushes, which write full write buffers to Pebble as sstables.
type flusher struct {
	wake signal        // Notified when a write buffer is ready to be flushed.
	done signal        // A write buffer was flushed.
	sem  chan struct{} // A mutex that is held during a flush. Waiting for it can be canceled.

	position      atomic.Pointer[Applied]     // The last entry that was flushed.
	frozen        atomic.Pointer[FreezePoint] // If set, no newer entry is flushed.
	sealedIndex   uint64                      // The last entry that is flushed or queued for a flush. Guarded by applyState.mu.
	tablesWritten int                         // Numbers the temporary sstables. Guarded by sem.
	boundaries    [][]byte                    // From the last flush's compaction.Splitter. Guarded by sem.
	clock         busyClock                   // Runs while sstables are written and ingested. Guarded by sem.

	splitSmall    atomic.Bool  // While it is set, even a small write buffer is split into several sstables.
	lastFsyncWait atomic.Int64 // When a caller last waited for an fsync of the log, in Unix seconds.
}

// sealWriteBuffer closes the active write buffer between two entries and starts a new one. The sealed buffer is flushed in the
// background. sealWriteBuffer does nothing if no entry was applied since the last seal.
func (s *Store) sealWriteBuffer() {
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	s.sealWriteBufferLocked()
}

// sealWriteBufferLocked closes the active write buffer, queues it for a flush, and starts a new buffer. The caller holds
// s.applier.mu.
func (s *Store) sealWriteBufferLocked() {
	l := s.buffers.load()
	st := s.applied.Load()
	if st.Index == s.flusher.sealedIndex {
		return
	}
	s.flusher.sealedIndex = st.Index
	l[0].position = s.applier.takeFlushMetadataBatch(st)
	l[0].at = st
	s.removed.bytes.Store(0)
	s.removed.swept.Store(false)
	next := append(writeBuffers{{Buffer: s.buffers.memory.New(l[0].Len()), number: l[0].number + 1}}, l...)
	s.buffers.list.Store(&next)
	s.flusher.wake.notify()
}

// sealIfFullLocked seals the active write buffer if it is full. The caller holds s.applier.mu.
func (s *Store) sealIfFullLocked() {
	buffers := s.buffers.load()
	limit := s.disk.bufferBytes(s.opts.WriteBufferBytes)
	if s.lsm.replay.defersFlushes {
		limit = s.opts.WriteBufferBytes
	}
	if len(buffers) > sealedMax { // Another sealed buffer would block all writers.
		s.pace.observeBuffer(buffers[0].Size(), limit)
		limit = s.opts.WriteBufferBytes + s.opts.WriteBufferBytes/overflowShare
	}
	if buffers[0].Full(limit) {
		s.sealWriteBufferLocked()
	}
}

// flushLoop flushes each write buffer in the background once the buffer is closed to new entries.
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

// flushSealed flushes all write buffers except the active buffer, oldest first. If a checkpoint has paused flushing
// with a FreezePoint, flushSealed waits for its release. If ctx is canceled during a flush, the buffer stays in the
// list, and the next call flushes it again.
func (s *Store) flushSealed(ctx context.Context) error {
	for {
		m, err := s.flushUpToFreezePoint(ctx)
		if m == nil || err != nil {
			return err
		}
		select {
		case <-m.released:
		case <-ctx.Done():
			return fmt.Errorf("flush write buffer: %w", ctx.Err())
		}
	}
}

// flushUpToFreezePoint flushes all write buffers except the active buffer, oldest first. A checkpoint may have set a
// FreezePoint, which forbids flushing beyond a certain log entry. On reaching a buffer beyond that entry,
// flushUpToFreezePoint stops and returns the FreezePoint.
func (s *Store) flushUpToFreezePoint(ctx context.Context) (*FreezePoint, error) {
	if err := s.flusher.lock(ctx); err != nil {
		return nil, fmt.Errorf("flush write buffer: %w", err)
	}
	defer s.flusher.unlock()
	for {
		l := s.buffers.load()
		if len(l) == 1 {
			return nil, nil
		}
		// Load the checkpoint's flush limit (the FreezePoint) after loading the list. A limit that is set after this
		// check is at least as new as every queued buffer in the list, so flushing these buffers is safe.
		if m := s.flusher.frozen.Load(); m != nil && l[len(l)-1].at.Index > m.At.Index {
			return m, nil
		}
		if err := s.flushBuffer(ctx, l[len(l)-1]); err != nil {
			return nil, fmt.Errorf("flush write buffer: %w", err)
		}
		s.flusher.position.Store(l[len(l)-1].at)
		s.dropOldestBuffer()
	}
}

// dropOldestBuffer removes the oldest write buffer from the list after it has been flushed.
func (s *Store) dropOldestBuffer() {
	s.applier.mu.Lock() // The lock keeps seal from replacing the list at the same time.
	l := s.buffers.load()
	s.buffers.list.Store(new(slices.Clone(l[:len(l)-1])))
	s.pace.observeFlushEnd()
	s.sealIfFullLocked()
	s.applier.mu.Unlock()
	s.disk.wake.notify()
	l[len(l)-1].Release()
	s.flusher.done.notify()
}

// flushBuffer writes a buffer's rows, and the position of its last log entry, to Pebble atomically and durably. If the
// disk is full or fails, it retries until ctx is canceled.
func (s *Store) flushBuffer(ctx context.Context, l *writeBuffer) error {
	if err := s.persistCommitIndexForFlush(ctx, l.at.Index); err != nil {
		return err
	}
	if l.position != nil { // The position is nil if an earlier call has already added it.
		if err := l.Add(l.position, 0); err != nil {
			return err
		}
		l.position = nil
	}
	for whole := false; ; {
		if err := s.awaitL0Room(ctx); err != nil {
			return err
		}
		s.flusher.clock.start()
		err := s.ingest(ctx, l.Buffer, whole)
		s.flusher.clock.stop()
		if err == nil || s.health.failed.Load() {
			return err
		}
		// Report the cancellation rather than this attempt's error, because the cancellation is why the retries stop.
		if ctx.Err() != nil {
			return ctx.Err()
		}
		// Retry without a pause after the first failure. The second attempt writes a single sstable, which Pebble can
		// ingest even if existing sstables are corrupt. On a full disk, that sstable would be too wide to compact.
		s.onBackgroundError(err)
		if !whole && !diskfile.IsNoSpace(err) {
			whole = true
			continue
		}
		if err := s.lsm.fs.backOff(ctx); err != nil {
			return err
		}
	}
}

// persistCommitIndexForFlush records in the log that the entries up to index are applied, so that the next Open applies at least
// the entries that Pebble is about to receive. It retries while the disk is full, and the rows stay in memory until
// then.
func (s *Store) persistCommitIndexForFlush(ctx context.Context, index uint64) error {
	for {
		err := s.log.PersistCommitIndex(index)
		if !errors.Is(err, replog.ErrFull) {
			return err
		}
		if !retry.Sleep(ctx, diskFullRetryDelay) {
			return ctx.Err()
		}
	}
}

// lock waits until no other goroutine is flushing, or until ctx is canceled.
func (f *flusher) lock(ctx context.Context) error {
	select {
	case f.sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (f *flusher) unlock() { <-f.sem }

// awaitL0Room blocks while L0 has too many sublevels. Pebble itself applies no backpressure to ingestion, however far
// its compactions are behind. An offline store doesn't wait, because it never compacts.
func (s *Store) awaitL0Room(ctx context.Context) error {
	for !s.lsm.offline && l0Full(s.db.Metrics()) && !s.disk.held.guard.L0IsStuck() {
		// Closing a snapshot makes Pebble check whether it should start a compaction. Nothing else would trigger that
		// check after the pause that follows a failed compaction.
		if err := s.db.NewSnapshot().Close(); err != nil {
			return err
		}
		if !retry.Sleep(ctx, admissionPoll) {
			return ctx.Err()
		}
	}
	return nil
}

// flushAll flushes all entries that have been applied so far. It finishes the pending flushes before it queues the
// active buffer, because two queued buffers would block writers.
func (s *Store) flushAll(ctx context.Context) error {
	if err := s.flushSealed(ctx); err != nil {
		return err
	}
	s.sealWriteBuffer()
	return s.flushSealed(ctx)
}

// awaitBufferRoom blocks until the write buffers have room for another entry. On a replica the caller must hold no lock
// that readers need, or they would be blocked too. The caller's running clock leaves out the wait.
func (s *Store) awaitBufferRoom(ctx context.Context, clock *busyClock) error {
	if s.life.ctx == nil { // Open is replaying the log, and flushLoop isn't running yet.
		if s.lsm.replay.defersFlushes && s.buffers.hasRoom() {
			return nil
		}
		clock.stop()
		defer clock.start()
		return s.flushSealed(ctx)
	}
	if s.buffers.hasRoom() {
		return nil
	}
	clock.stop()
	defer clock.start()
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
