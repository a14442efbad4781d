package store

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/atolldb/atoll/datanode/replog"
)

// Checkpoint describes a point-in-time copy of Pebble's files, made of hard links. Pin keeps the log entries after
// From, which are needed to bring the copy up to To.
type Checkpoint struct {
	From    Applied // The files contain the writes of all entries up to this one.
	To      uint64  // Index of the last entry whose writes the files may contain.
	History string  // The ID of the log's history as of entry To.
	Pin     *replog.Pin
}

// Checkpoint writes a checkpoint into dir, which must not exist. It flushes the write buffers first, so that little of
// the log has to be replayed on top of the copy. It doesn't block transactions or role changes, and Close cancels it.
// The caller must release c.Pin.
func (s *Store) Checkpoint(ctx context.Context, dir string) (c Checkpoint, err error) {
	if !s.life.tryHoldOpen() {
		return c, ErrClosed
	}
	defer s.life.users.Done()
	err = s.checkpoint(ctx, dir, &c, func(ctx context.Context) error {
		// Finish the pending flush before queuing the active buffer for a flush. Two queued buffers would block
		// writers.
		if err := s.flushSealed(ctx); err != nil {
			return err
		}
		s.applier.mu.Lock()
		c.From = *s.applied.Load()
		s.sealWriteBufferLocked()
		s.applier.mu.Unlock()
		return s.flushSealed(ctx)
	})
	last := s.applied.Load()
	c.To = last.Index
	c.History = last.History
	return c, err
}

// checkpoint pins the log, calls flush, and then checkpoints Pebble into dir. The flush function must set c.From.
func (s *Store) checkpoint(ctx context.Context, dir string, c *Checkpoint, flush func(context.Context) error) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("checkpoint: %w", err)
		}
	}()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.life.ctx, cancel)()
	c.Pin, err = s.log.Pin(s.flusher.position.Load().Index)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			c.Pin.Release()
		}
	}()
	if err := flush(ctx); err != nil {
		return err
	}
	c.Pin.Advance(c.From.Index)
	return s.db.Checkpoint(dir)
}

// FreezePoint fixes the log entry at which a checkpoint will be taken. Until Release, no newer entry is flushed, so
// Pebble's files and the log up to At reproduce the store exactly as it was at that entry. Transactions continue in the
// meantime, but writers block once two write buffers are full.
type FreezePoint struct {
	At       Applied
	store    *Store
	released chan struct{} // Closed by Release.
	once     sync.Once
}

// FreezeFlushesAtApplied creates a freeze point at the last applied entry. It returns ErrFrozen if another freeze point exists, and
// ErrClosed if the store is closed.
func (s *Store) FreezeFlushesAtApplied() (*FreezePoint, error) {
	if !s.life.tryHoldOpen() {
		return nil, ErrClosed
	}
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	m := &FreezePoint{At: *s.applied.Load(), store: s, released: make(chan struct{})}
	if !s.flusher.frozen.CompareAndSwap(nil, m) {
		s.life.users.Done()
		return nil, ErrFrozen
	}
	// Queue the active buffer for a flush only if no other flush is pending, because two queued buffers would block
	// writers. Otherwise the checkpoint gets the active buffer's entries from the log.
	if len(s.buffers.load()) == 1 {
		s.sealWriteBufferLocked()
	}
	return m, nil
}

// Release allows newer entries to be flushed again. It may be called more than once.
func (m *FreezePoint) Release() {
	m.once.Do(func() {
		m.store.flusher.frozen.Store(nil)
		close(m.released)
		m.store.life.users.Done()
	})
}

// Checkpoint writes a checkpoint of the store into dir, and then releases m. The checkpoint's files, plus the log
// entries after c.From up to c.To, reproduce the store as it was at the entry m.At.
func (m *FreezePoint) Checkpoint(ctx context.Context, dir string) (c Checkpoint, err error) {
	defer m.Release()
	s := m.store
	err = s.checkpoint(ctx, dir, &c, func(ctx context.Context) error {
		_, err := s.flushUpToFreezePoint(ctx)
		c.From = *s.flusher.position.Load()
		return err
	})
	c.To = m.At.Index
	c.History = m.At.History
	return c, err
}

// CopyLog creates a new, fsynced log under dir that holds the entries after from, up to and including index. Together
// with a checkpoint in PebbleDir(dir), this log makes dir a complete store. The caller must still hold the checkpoint's
// pin.
func (s *Store) CopyLog(ctx context.Context, dir string, from Applied, index uint64) (err error) {
	if !s.life.tryHoldOpen() {
		return ErrClosed
	}
	defer s.life.users.Done()
	o := s.opts.logOptions()
	o.Dir = s.opts.FS.PathJoin(dir, logDir)
	if err := o.FS.MkdirAll(o.Dir, 0o755); err != nil {
		return fmt.Errorf("copy the log: %w", err)
	}
	sum, err := s.log.EntryChecksum(from.Index) // A restore uses this checksum to check that an archived log continues the copy.
	if err != nil {
		return fmt.Errorf("copy the log: %w", err)
	}
	to, err := replog.Create(o, replog.Start{History: from.History, Epoch: from.Epoch, Index: from.Index, Sum: sum})
	if err != nil {
		return fmt.Errorf("copy the log: %w", err)
	}
	defer func() { err = errors.Join(err, to.Close()) }() // Close also fsyncs the copy.
	r, err := s.log.NewReader(from.Index + 1)
	if err != nil {
		return fmt.Errorf("copy the log: %w", err)
	}
	var rec []byte
	for at := from.Index; at < index; at++ {
		body, err := r.Next()
		if err == nil {
			rec = append(append(rec[:0], make([]byte, replog.RecordHeader)...), body...)
			err = to.Append(rec)
		}
		err = errors.Join(err, ctx.Err())
		if err != nil {
			return fmt.Errorf("copy the log: entry %d: %w", at+1, err)
		}
	}
	return nil
}

// PebbleDir returns the directory of Pebble's files for a store in dir. A checkpoint's files must be placed there to be
// opened as a store.
func PebbleDir(dir string, join func(...string) string) string { return join(dir, pebbleDir) }
