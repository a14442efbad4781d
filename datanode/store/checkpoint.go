package store

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/atolldb/atoll/datanode/replog"
)

// Checkpoint is a frozen copy of the Pebble files: hard links, and a log that is pinned from where the
// copy's replay starts.
type Checkpoint struct {
	From    Applied // what the files hold at least
	To      uint64  // index of the last entry that they may hold effects of
	History string  // of that entry
	Pin     *replog.Pin
}

// Checkpoint writes one into dir, which must not exist. It flushes first, so that little is to be
// replayed. Runs and changes of role go on meanwhile; Close ends it. The caller releases the pin.
func (s *Store) Checkpoint(ctx context.Context, dir string) (c Checkpoint, err error) {
	if !s.life.addUser() {
		return c, ErrClosed
	}
	defer s.life.users.Done()
	err = s.checkpoint(ctx, dir, &c, func(ctx context.Context) error {
		if err := s.flushSealed(ctx); err != nil { // as drain does
			return err
		}
		s.applier.mu.Lock()
		c.From = *s.applied.Load()
		s.sealLocked()
		s.applier.mu.Unlock()
		return s.flushSealed(ctx)
	})
	last := s.applied.Load()
	c.To, c.History = last.Index, last.History
	return c, err
}

// checkpoint writes one of what give has handed to Pebble, which sets c.From.
func (s *Store) checkpoint(ctx context.Context, dir string, c *Checkpoint, give func(context.Context) error) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("checkpoint: %w", err)
		}
	}()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.life.ctx, cancel)()
	if c.Pin, err = s.log.Pin(s.flusher.position.Load().Index); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			c.Pin.Release()
		}
	}()
	if err := give(ctx); err != nil {
		return err
	}
	c.Pin.Move(c.From.Index)
	return s.db.Checkpoint(dir)
}

// FreezePoint is the store as it was after one entry. Until Release, Pebble is given nothing newer, so that its files and the log
// up to that entry can be copied as they were; runs go on meanwhile, and wait once two write buffers have filled.
type FreezePoint struct {
	At       Applied
	store    *Store
	released chan struct{} // closed by Release
	once     sync.Once
}

// Freeze holds the present moment. There is one at a time. Errors are ErrClosed and ErrFrozen.
func (s *Store) Freeze() (*FreezePoint, error) {
	if !s.life.addUser() {
		return nil, ErrClosed
	}
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	m := &FreezePoint{At: *s.applied.Load(), store: s, released: make(chan struct{})}
	if !s.flusher.frozen.CompareAndSwap(nil, m) {
		s.life.users.Done()
		return nil, ErrFrozen
	}
	if len(s.buffers.load()) == 1 { // else writers would wait for two; the log has what the newest one holds
		s.sealLocked()
	}
	return m, nil
}

// Release lets Pebble have what is newer. It may be called more than once.
func (m *FreezePoint) Release() {
	m.once.Do(func() {
		m.store.flusher.frozen.Store(nil)
		close(m.released)
		m.store.life.users.Done()
	})
}

// Checkpoint is the store's, of the moment, which it releases: the files, and the log from From up to the moment, are the store as it was then.
func (m *FreezePoint) Checkpoint(ctx context.Context, dir string) (c Checkpoint, err error) {
	defer m.Release()
	s := m.store
	err = s.checkpoint(ctx, dir, &c, func(ctx context.Context) error {
		_, err := s.flushUntilFrozen(ctx)
		c.From = *s.flusher.position.Load()
		return err
	})
	c.To, c.History = m.At.Index, m.At.History
	return c, err
}

// CopyLog makes a log of its own in dir, which holds the entries from a checkpoint's position to index, fsynced.
// Checkpoint's files and it are a store: with PebbleDir's, in one directory. The pin is still held.
func (s *Store) CopyLog(ctx context.Context, dir string, from Applied, index uint64) (err error) {
	if !s.life.addUser() {
		return ErrClosed
	}
	defer s.life.users.Done()
	o := s.opts.log()
	o.Dir = s.opts.FS.PathJoin(dir, logDir)
	if err := o.FS.MkdirAll(o.Dir, 0o755); err != nil {
		return fmt.Errorf("copy the log: %w", err)
	}
	sum, err := s.log.Sum(from.Index) // by which a restore tells whether a stored log continues this one
	if err != nil {
		return fmt.Errorf("copy the log: %w", err)
	}
	to, err := replog.Create(o, replog.Start{History: from.History, Epoch: from.Epoch, Index: from.Index, Sum: sum})
	if err != nil {
		return fmt.Errorf("copy the log: %w", err)
	}
	defer func() { err = errors.Join(err, to.Close()) }() // which fsyncs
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
		if err = errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("copy the log: entry %d: %w", at+1, err)
		}
	}
	return nil
}

// PebbleDir is where the Pebble files of a store in dir are; a snapshot's go there.
func PebbleDir(dir string, join func(...string) string) string { return join(dir, pebbleDir) }
