package store

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/atolldb/atoll/datanode/replog"
)

// replicaState serializes the appliers of a replica.
type replicaState struct {
	mu    sync.Mutex // Also held by role changes and Close. It is taken before the gate.
	locks entryLocks // Locks of the entry that is being applied.
}

// Append takes an entry from the primary, on a replica: into the log, not yet shown. The caller has
// checked that the node's view has reached the entry's min_revision. ErrDiskFull and ErrLost say that nothing happened.
func (s *Store) Append(rec []byte) error {
	if r := s.Role(); r != Replica {
		return fmt.Errorf("append a primary's entry: %w", errNotReplica)
	}
	if err := s.Lost(); err != nil {
		return err
	}
	if !s.disk.reserve(len(rec)) {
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

// A replica's applier shows the entries that the log has taken from the primary. It is whoever calls ApplyTo: one goroutine for each stream, at open the
// replay, and at last a new primary that shows its rest.
//
// The simple way would be to close the store for readers while an entry is applied: on the primary all rows of a run become visible at once, and so they
// must here. But the applier would then wait for the longest read of any tenant, and every tenant would wait with it: a KEYS over millions of rows stopped
// all reads of the replica, and the replica fell behind.
//
// So the applier takes the locks that the runs had on the primary. An entry doesn't name them, but its rows tell: each belongs to a key, whose stripe is
// taken, or to the mapping of a namespace's databases, for which that whole namespace is (apply_locks.go). Readers then wait for the applier exactly where
// they would wait for a writer on the primary.
//
// What must hold:
//
//   - Entries are applied one by one, in the order of the log, up to the commit index, which is noted on the disk first (replog/committed.go). What lies
//     behind may be cut off again, and nobody may have read it.
//   - A reader sees all rows of a run or none, so all locks of an entry are held until all of its rows are applied.
//   - An entry that needs a newer view than all before it waits for the runs that older views have let in (gate.pass). Those that come meanwhile have the
//     newer view, since the caller shows no entry whose view hasn't come. Entries that begin an epoch or purge a namespace are alone in the store.
//   - The applier never holds one tenant's locks for long while it waits for another tenant's reader: it gives them back, and begins with the one that it
//     has waited for. Its patience doubles each time, so that it gets on where there is always a long read somewhere.
//   - Rows that nobody can see yet, or any more, need no lock: those of large values, which come in hundreds of entries before their key row, and of what
//     the sweeper removes. Else a replica would fall behind beside long reads of one such key.
//   - While the applier waits for room in the write buffer it holds none that a reader needs.

// ApplyTo shows every entry of the log up to index, on a replica. After ErrDiskFull it has shown nothing more.
func (s *Store) ApplyTo(ctx context.Context, r *replog.Reader, index uint64) error {
	s.replica.mu.Lock()
	defer s.replica.mu.Unlock()
	if err := s.log.NoteShown(index); errors.Is(err, replog.ErrFull) {
		if s.life.ctx != nil { // at open the log itself tells how much is to be shown, and will again
			return fmt.Errorf("%w: %w", ErrDiskFull, err)
		}
	} else if err != nil {
		return s.fatal(err)
	}
	for s.applied.Load().Index < index {
		if err := s.awaitBufferRoom(ctx); err != nil {
			return err
		}
		if err := s.applyNext(r); err != nil {
			return err
		}
	}
	return nil
}

// applyNext shows the next entry. Where that needs a newer view than the data so far, a run that was let in by an older one must not see
// it; those that come meanwhile have the newer one.
func (s *Store) applyNext(r *replog.Reader) error {
	in := s.Enter()
	if in == nil {
		return ErrClosed
	}
	defer func() {
		if in != nil {
			in.Leave()
		}
	}()
	if s.Role() != Replica {
		return fmt.Errorf("apply a primary's entries: %w", errNotReplica)
	}
	body, err := r.Next()
	if err != nil {
		return fmt.Errorf("read back entry: %w", err)
	}
	e := &s.replica.locks.entry
	defer func() { e.Note, e.Payload = nil, nil }() // they are the reader's, and the write buffer's, which may go before the next entry comes
	if err := e.Decode(body); err != nil {
		return err
	}
	st := s.applied.Load()
	if e.Index != st.Index+1 {
		return fmt.Errorf("apply entry %d after %d: %w", e.Index, st.Index, replog.ErrOrder)
	}
	switch {
	case s.life.ctx == nil: // replaying at open: nobody reads
	case e.Kind != replog.KindData:
		in.Leave()
		in = nil
		s.life.gate.Lock()
		defer s.life.gate.Unlock()
		clear(s.replica.locks.invisible) // the entry may show some of them
		if s.life.closed {
			return ErrClosed
		}
	default:
		if e.MinRevision > st.MinRevision {
			in.Leave()
			s.life.gate.awaitReaders()
			if in = s.Enter(); in == nil {
				return ErrClosed
			}
		}
		if err := s.replica.locks.collect(s, e.Payload); err != nil {
			s.replica.locks.reset()
			return fmt.Errorf("apply entry %d: %w", e.Index, err)
		}
		s.replica.locks.lock()
		defer s.replica.locks.unlock()
		if err := s.notifyReplicaListeners(e.Payload); err != nil {
			return fmt.Errorf("apply entry %d: %w", e.Index, err)
		}
	}
	top := s.buffers.pinActive()
	defer top.Release()
	e.Payload = append(top.Room(len(e.Payload)), e.Payload...) // the reader reuses its bytes
	return s.apply(e, e.Payload, top)
}
