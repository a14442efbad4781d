package store

import (
	"context"
	"time"
)

// syncBytes of entries are fsynced at once, and not when SyncEvery is over: many short fsyncs hold up the
// appends beside them less than a long one.
const syncBytes = 8 << 20

// syncLoop keeps the promise of async durability, an fsync within a second, and watches the free space.
func (s *Store) syncLoop(ctx context.Context) {
	tick := time.NewTicker(s.opts.SyncEvery)
	defer tick.Stop()
	space := time.NewTicker(spaceCheckTime)
	defer space.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-space.C:
			s.checkSpace()
		case <-s.syncWake:
			if !s.syncLog() {
				return
			}
		case <-tick.C:
			if !s.syncLog() {
				return
			}
		}
	}
}

// syncLog fsyncs the log, and on a replica how much of it is shown, and reports whether that went well.
func (s *Store) syncLog() bool {
	err := s.log.Sync()
	if err == nil {
		err = s.log.SyncShown()
	}
	if err != nil {
		_ = s.fatal(err)
		return false
	}
	if s.log.Uncache(s.applied.Load().Index, s.opts.Yield) {
		s.syncSoon()
	}
	return true
}

// syncSoon has the log fsynced now.
func (s *Store) syncSoon() { s.syncWake.notify() }

// SyncLog fsyncs what the log holds. After ErrClosed nothing happened; any other error ends the process.
func (s *Store) SyncLog() error {
	if !s.life.addUser() {
		return ErrClosed
	}
	defer s.life.users.Done()
	return s.log.Sync()
}

// Settled returns once an entry is as durable as d says. It is the one place where replies wait for that: those of a run, of what was gathered
// from many connections, of a client that others have served, and WAITAOF's. Index 0 is of no entry. Whoever comes while an fsync runs waits for
// the next one with all others, and nobody else does: entries go on being appended and applied. After an error nobody knows, and the process ends.
//
// On a group's primary it also returns no sooner than the node may answer at all (Keeper). After ErrMaybe that isn't so: another node may lead by now.
//
// It needs no lease: a store that closes has fsynced its log before.
func (s *Store) Settled(index uint64, d Durability) error {
	level := d &^ Seen
	if index != 0 && (level == Local || level == Durable) {
		if err := s.log.SyncTo(index); err != nil {
			return s.fatal(err)
		}
	}
	k := s.waiter.current.Load()
	if k == nil {
		return nil
	}
	if level < Replicated {
		index = 0
	}
	return (*k).Keep(index, d)
}
