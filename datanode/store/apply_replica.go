package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
)

// replicaState ensures that only one goroutine at a time applies log entries on a replica.
type replicaState struct {
	mu    sync.Mutex // Also held by role changes and Close. Lock it before lifecycle.gate.
	locks entryLocks // Locks of the entry that is being applied.
	clock busyClock  // Runs during ApplyTo, except while it waits for a flush or for readers.
}

// AppendFromPrimary adds an entry from the primary to a replica's log, without applying it. The caller must have checked that the
// node's view of the cluster metadata has reached the entry's MinRevision. If the error is ErrDiskFull or ErrLost, the
// log is unchanged.
func (s *Store) AppendFromPrimary(rec []byte) error {
	if s.Role() != Replica {
		return fmt.Errorf("append a primary's entry: %w", errNotReplica)
	}
	if err := s.CheckFilesPresent(); err != nil {
		return err
	}
	if !s.disk.takeAllowance(len(rec)) {
		return ErrDiskFull
	}
	err := s.log.Append(rec)
	if errors.Is(err, replog.ErrFull) {
		if lost := s.checkDirs(); lost != nil {
			return lost
		}
		s.disk.markFull()
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	}
	return err
}

// On a replica, the applier applies the entries that the log has received from the primary. The applier is the
// goroutine that calls ApplyTo: that of a replication stream, the log replay in Open, or a new primary that
// applies the rest of its log.
//
// All rows of a transaction must become visible at once, as they do on the primary. The simple way would be to lock all
// readers out of the store while an entry is applied. But the applier would then wait for the longest read of any
// tenant, and all other tenants would queue behind it. A KEYS over millions of rows would stop every read on the
// replica and make the replica lag.
//
// So the applier takes the same locks that the transactions held on the primary. An entry doesn't list these locks, but
// they follow from its rows (apply_locks.go). A row that belongs to a key needs that key's lock stripe, and a row that
// remaps a database needs the whole namespace. Readers then wait for the applier exactly where they would wait for a
// writer on the primary.
//
// Invariants:
//
//   - Entries are applied one at a time, in log order, and only up to the commit index, which is first recorded on disk
//     (see package replog). Later entries may still be truncated, so no reader may see them. A node that is about to
//     lead must apply those too. Reads at the level Replicated or above then depend on their commit.
//   - A reader sees all rows of a transaction or none. All locks of an entry are therefore held until all of its rows
//     are applied.
//   - If an entry needs a newer revision of the cluster metadata than all earlier entries, the applier first waits for
//     the running transactions, which may have been admitted under an older revision (epochGate.awaitReaders).
//     Transactions that start in the meantime have the newer revision, because the caller only applies entries whose
//     revision the node has received. An entry that begins an epoch or purges a namespace locks the whole store.
//   - The applier never holds one tenant's locks for long while it waits for another tenant's reader. After a timeout
//     it releases them and starts over, beginning with the namespace that it waited for. The timeout doubles each time,
//     so that the applier makes progress even if some long read is always running.
//   - Rows that no reader can see need no lock. These are the sub rows of a large value, which arrive in hundreds of
//     entries before their key row, and the rows that the sweeper removes. Locking them would make a replica lag during
//     long reads of their key.
//   - While the applier waits for room in the write buffer, it holds no lock that a reader needs.

// ApplyTo applies a replica's log entries up to and including index, reading them from reader. If it returns ErrDiskFull, it
// has applied no entry.
func (s *Store) ApplyTo(ctx context.Context, reader *replog.Reader, index uint64) error {
	s.replica.mu.Lock()
	defer s.replica.mu.Unlock()
	s.replica.clock.start()
	defer s.replica.clock.stop()
	err := s.log.PersistCommitIndex(index)
	if errors.Is(err, replog.ErrFull) {
		// While Open replays the log (s.life.ctx is nil), failing to record index is harmless. It was read from the
		// log's own files, so the next Open will find it again.
		if s.life.ctx != nil {
			return fmt.Errorf("%w: %w", ErrDiskFull, err)
		}
	} else if err != nil {
		return s.fatal(err)
	}
	for s.applied.Load().Index < index {
		if err := s.awaitBufferRoom(ctx, &s.replica.clock); err != nil {
			return err
		}
		if err := s.applyNext(reader); err != nil {
			return err
		}
		s.replica.clock.lap()
	}
	return nil
}

// applyNext applies the next entry from reader. If the entry needs a newer revision of the cluster metadata than the data so
// far, applyNext first waits for the running transactions, because a transaction admitted under an older revision must
// not see the entry.
func (s *Store) applyNext(reader *replog.Reader) error {
	entered := s.Enter()
	if entered == nil {
		return ErrClosed
	}
	defer func() {
		if entered != nil {
			entered.Leave()
		}
	}()
	if s.Role() != Replica {
		return fmt.Errorf("apply a primary's entries: %w", errNotReplica)
	}
	body, err := reader.Next()
	if err != nil {
		return fmt.Errorf("read back entry: %w", err)
	}
	entry := &s.replica.locks.entry
	// Drop the references to the memory of reader and of the write buffer, which may be freed before the next entry arrives.
	defer func() {
		entry.Note = nil
		entry.Payload = nil
	}()
	previousMS := entry.TimeMS
	if err := entry.Decode(body); err != nil {
		return err
	}
	inNewSecond := entry.TimeMS > 0 && entry.TimeMS/1000 != previousMS/1000
	if s.opts.PrimaryTime != nil && inNewSecond {
		s.opts.PrimaryTime(s, time.UnixMilli(entry.TimeMS))
	}
	previous := s.applied.Load()
	if entry.Index != previous.Index+1 {
		return fmt.Errorf("apply entry %d after %d: %w", entry.Index, previous.Index, replog.ErrOrder)
	}
	if entry.Index > s.log.CommitIndexGivenLast(entry.Index) { // The entry isn't known to be committed.
		s.waiter.inherited.Store(entry.Index)
		// If the store has readers, the node is becoming the primary. A reader that waits for a commit must give up.
		s.life.stopping.Add(1)
		defer s.life.stopping.Add(-1)
	}
	switch {
	case s.life.ctx == nil: // Open is replaying the log, so there are no readers to lock out.
	case entry.Kind != replog.KindData: // The entry begins an epoch or purges a namespace, so it locks the whole store.
		entered.Leave()
		entered = nil
		s.replica.clock.stop()
		s.life.gate.Lock()
		s.replica.clock.start()
		defer s.life.gate.Unlock()
		clear(s.replica.locks.invisible) // This entry's rows aren't examined, and may reveal values that were hidden.
		if s.life.closed {
			return ErrClosed
		}
	default:
		if entry.MinRevision > previous.MinRevision {
			entered.Leave()
			s.replica.clock.stop()
			s.life.gate.awaitReaders()
			s.replica.clock.start()
			entered = s.Enter()
			if entered == nil {
				return ErrClosed
			}
		}
		if err := s.replica.locks.collect(s, entry.Payload); err != nil {
			s.replica.locks.reset()
			return fmt.Errorf("apply entry %d: %w", entry.Index, err)
		}
		s.replica.locks.lock(&s.replica.clock)
		defer s.replica.locks.unlock()
		if err := s.notifyReplicaListeners(entry.Payload); err != nil {
			return fmt.Errorf("apply entry %d: %w", entry.Index, err)
		}
	}
	buffer := s.buffers.pinActive()
	defer buffer.Release()
	entry.Payload = append(buffer.Alloc(len(entry.Payload)), entry.Payload...) // Copy the payload, because reader reuses its buffer.
	return s.apply(entry, entry.Payload, buffer)
}
