package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/raftfsm"
)

// adaptor implements raft.FSM on top of raftfsm. After a command fails to apply, it refuses all further applies,
// snapshots and restores, so that no snapshot can claim to include that command.
type adaptor struct {
	fsm      *raftfsm.FSM
	restored func(io.ReadCloser) error // called with each snapshot that was restored
	fatal    func(error)
	broken   atomic.Pointer[error]
	logs     raft.LogStore // Nil in tests without Raft.
	branch   branchState
	loaded   loadedSnapshot // Until the first Restore.

	mu      sync.Mutex
	waiters int
	applied chan struct{} // closed and replaced after each command if there are waiters
}

// Apply implements raft.FSM. It returns a raftfsm.Outcome or an error.
func (a *adaptor) Apply(log *raft.Log) any {
	if err := a.broken.Load(); err != nil {
		return *err
	}
	outcome, err := a.applyUpTo(log)
	if err != nil {
		a.broken.Store(&err)
		a.fatal(err)
		return err
	}
	a.wakeWaiters()
	return outcome
}

// skippedMax bounds the entries that applyUpTo reads.
const skippedMax = 16

// applyUpTo applies an entry, after any commands that Raft has skipped. Raft skips them if a majority with older disks has
// committed only the empty entries that begin a term, and a voter with the lost commands has then become the leader.
func (a *adaptor) applyUpTo(log *raft.Log) (raftfsm.Outcome, error) {
	first := a.fsm.State().AppliedIndex() + 1
	for index := first; a.logs != nil && index < min(log.Index, first+skippedMax); index++ {
		var skipped raft.Log
		if a.logs.GetLog(index, &skipped) != nil || skipped.Type != raft.LogCommand { // A snapshot may have replaced it.
			continue
		}
		if _, err := a.fsm.ApplyInTerm(index, skipped.Term, skipped.Data); err != nil {
			return raftfsm.Outcome{}, err
		}
	}
	return a.fsm.ApplyInTerm(log.Index, log.Term, log.Data)
}

func (a *adaptor) wakeWaiters() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.waiters > 0 {
		close(a.applied)
		a.applied = make(chan struct{})
	}
}

// waitApplied blocks until the state has applied the log up to index. The index must not be above that of the newest command,
// because other kinds of log entries never reach the state machine.
func (a *adaptor) waitApplied(ctx context.Context, index uint64, closing <-chan struct{}) error {
	a.mu.Lock()
	a.waiters++
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		a.waiters--
		a.mu.Unlock()
	}()
	for {
		a.mu.Lock()
		applied := a.applied
		a.mu.Unlock()
		if a.fsm.State().AppliedIndex() >= index {
			return nil
		}
		if err := a.broken.Load(); err != nil {
			return *err
		}
		select {
		case <-applied:
		case <-closing:
			return ErrStopped
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Snapshot implements raft.FSM. The state is immutable, so nothing has to be copied.
func (a *adaptor) Snapshot() (raft.FSMSnapshot, error) {
	if err := a.broken.Load(); err != nil {
		return nil, *err
	}
	return snapshot{a.fsm.State()}, nil
}

// Restore implements raft.FSM.
func (a *adaptor) Restore(r io.ReadCloser) error {
	defer r.Close()
	if err := a.broken.Load(); err != nil {
		return *err
	}
	if state := a.takeLoaded(r); state != nil {
		a.fsm.Install(state)
	} else if err := a.fsm.Restore(r); err != nil {
		return err
	}
	a.wakeWaiters()
	return a.restored(r)
}

// loadedSnapshot is the snapshot that the node has read and checked at its start, so that Raft needn't have it read again.
type loadedSnapshot struct {
	id    string
	state *raftfsm.State
}

// takeLoaded returns the content of the snapshot r if it is already in memory, and otherwise nil.
func (a *adaptor) takeLoaded(r io.ReadCloser) *raftfsm.State {
	loaded := a.loaded
	a.loaded = loadedSnapshot{}
	if s, ok := asNamedSnapshot(r); ok && s.meta.ID == loaded.id {
		return loaded.state
	}
	return nil
}

type snapshot struct{ state *raftfsm.State }

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.state.WriteSnapshot(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("close snapshot: %w", err)
	}
	return nil
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}
