package store

import (
	"context"
	"time"
)

// syncBytes is the amount of appended log data that triggers an fsync before Options.SyncEvery has passed. Many short
// fsyncs delay concurrent appends less than one long fsync does.
const syncBytes = 8 << 20

// syncLoop fsyncs the log every Options.SyncEvery, which bounds the writes that a power failure can lose at the level
// Async. It also fsyncs on request.
func (s *Store) syncLoop(ctx context.Context) {
	tick := time.NewTicker(s.opts.SyncEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.syncWake:
		case <-tick.C:
		}
		if !s.syncLog() {
			return
		}
	}
}

// syncLog fsyncs the log and, on a replica, the recorded commit index. It returns false after a failure, which is
// fatal.
func (s *Store) syncLog() (ok bool) {
	err := s.log.Sync()
	if err == nil {
		err = s.log.SyncStoredCommitIndex()
	}
	if err != nil {
		_ = s.fatal(err)
		return false
	}
	if s.log.EvictFromPageCache(s.applied.Load().Index, s.opts.Yield) {
		s.syncSoon()
	}
	return true
}

// syncSoon asks syncLoop to fsync the log now, and doesn't wait for the fsync.
func (s *Store) syncSoon() { s.syncWake.notify() }

// SyncLog fsyncs the log. It returns ErrClosed if the store is closed. After any other error the process must exit.
func (s *Store) SyncLog() error {
	if !s.life.tryHoldOpen() {
		return ErrClosed
	}
	defer s.life.users.Done()
	s.noteFsyncWait()
	return s.log.Sync()
}

// WaitDurable blocks until the log entry at index has reached durability level d. Index 0 stands for no entry. Every reply
// that waits for durability waits here, including that of WAITAOF. Callers that arrive during an fsync share the next
// fsync, and entries continue to be appended and applied in the meantime. A failed fsync leaves the outcome unknown and
// ends the process.
//
// On the primary of a replication group, WaitDurable also waits until the node holds a valid lease. If the lease can't be
// confirmed, another node may be primary by now, and WaitDurable returns ErrMaybe.
//
// The caller doesn't have to keep the store open, because Close fsyncs the log.
func (s *Store) WaitDurable(index uint64, d Durability) error {
	level := d &^ Seen
	if index != 0 && (level == Local || level == Durable) {
		s.noteFsyncWait()
		if err := s.log.SyncTo(index); err != nil {
			return s.fatal(err)
		}
	}
	waiter := s.waiter.current.Load()
	if waiter == nil {
		return nil
	}
	if level < Replicated {
		index = 0 // The reply needs only the lease.
	}
	return (*waiter).Keep(index, d)
}
