package store

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// lifecycle tracks the transactions and goroutines that Close and role changes have to wait for.
type lifecycle struct {
	// gate is a read-write lock. Every transaction holds it shared, and a role change or Close holds it exclusively. A
	// replica also uses gate to wait for the running transactions before it applies an entry that needs a newer
	// revision of the cluster metadata.
	gate     epochGate
	closed   bool           // Guarded by gate.
	users    sync.WaitGroup // Operations that Close waits for but role changes don't, such as checkpoints.
	stopping atomic.Int32   // Number of role changes that are waiting for the gate.
	closing  atomic.Bool    // Close has been called.

	ctx     context.Context // Context of the background goroutines. It is nil while Open replays the log.
	cancel  context.CancelFunc
	workers sync.WaitGroup
}

// Enter registers the caller as a user of the store, so that role changes and Close wait for it. Call it before
// beginning a transaction, and call Leave on the result afterwards. It returns nil if the store is closed.
func (s *Store) Enter() *ReaderEpoch { return s.life.enter() }

func (l *lifecycle) enter() *ReaderEpoch {
	in := l.gate.enter()
	if l.closed {
		in.Leave()
		return nil
	}
	return in
}

// tryHoldOpen registers an operation that Close must wait for, but that doesn't block role changes. The caller calls
// l.users.Done when the operation ends. tryHoldOpen returns false if the store is closed.
func (l *lifecycle) tryHoldOpen() bool {
	in := l.enter()
	if in == nil {
		return false
	}
	defer in.Leave()
	l.users.Add(1)
	return true
}

// Close waits for running transactions, flushes the write buffers, and closes the store. Later calls of Enter and
// Commit fail.
func (s *Store) Close() error { return s.close(true) }

// CloseUnflushed is like Close, but doesn't flush the write buffers, so it leaves the files as a process exit would.
// The next Open replays the unflushed entries from the log, up to the recorded commit index.
func (s *Store) CloseUnflushed() error { return s.close(false) }

func (s *Store) close(flush bool) error {
	s.life.closing.Store(true)
	s.life.cancel()
	s.life.workers.Wait()
	s.replica.mu.Lock()
	defer s.replica.mu.Unlock()
	s.life.gate.Lock()
	defer s.life.gate.Unlock()
	if s.life.closed {
		return nil
	}
	s.life.closed = true
	c := &s.committer
	c.mu.Lock()
	c.closed = true
	for c.busy {
		c.idle.Wait()
	}
	c.mu.Unlock()
	s.life.users.Wait()
	var err error
	// Skip the flush if a fatal error left the disk in an unknown state, or if the data directory is gone.
	if flush && !s.health.failed.Load() && s.checkDirs() == nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeFlush)
		defer cancel()
		err = s.flushAll(ctx)
	}
	return errors.Join(err, s.closeFiles(), s.dirs.close())
}

// closeFiles closes Pebble and then the log. Either may be missing after a failed open.
func (s *Store) closeFiles() (err error) {
	s.reads.pool.close()
	if s.db != nil {
		err = s.db.Close()
	}
	s.reads.files.Close()
	if s.log != nil {
		err = errors.Join(err, s.log.Close())
	}
	return err
}

// cacheIdleTime is how long, at least, a cache that borrows from the block cache keeps what nobody reads.
const cacheIdleTime = time.Minute

// returnIdleMemory gives the block cache back what the other caches have borrowed and no longer use, and all of it when ctx ends.
func (s *Store) returnIdleMemory(ctx context.Context) {
	defer s.indexing.lists.Close()
	defer s.indexing.catalogs.Close()
	defer s.indexing.live.Close()
	defer s.ranges.Close()
	tick := time.NewTicker(cacheIdleTime)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s.indexing.lists.EvictIdle()
			s.indexing.catalogs.EvictIdle()
			s.indexing.live.EvictIdle()
			s.ranges.EvictIdle()
		}
	}
}
