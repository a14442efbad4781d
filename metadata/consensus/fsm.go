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
	fsm    *raftfsm.FSM
	branch branchState

	// logs is where applyUpTo finds the commands that Raft has skipped. It is nil in tests without Raft.
	logs raft.LogStore

	// restored is called after a snapshot has replaced the state, and before Raft appends the entries that follow it. The node then
	// aligns its log with the snapshot. The reader has been consumed or bypassed, and serves only to identify the snapshot.
	restored func(io.ReadCloser) error

	// broken holds the error of the first command that could not be applied, and is never cleared. fatal is called once with that error,
	// and stops the node.
	//
	// A command that the state machine refuses is no such error: a refusal is an outcome, and is the same on all nodes. An error means
	// that this node lacks a change which the others may have. Raft ignores the result of Apply, and would go on to the next entry and
	// to snapshots until the node has stopped.
	broken atomic.Pointer[error]
	fatal  func(error)

	// loaded is the newest snapshot, which the node has read at its start in order to check it. Raft then restores a snapshot, usually
	// that one, and Restore uses this copy instead of decoding it again. The first Restore clears the field in any case, so that the
	// old state can be freed. Raft never runs two restores at once, so it needs no lock.
	loaded loadedSnapshot

	mu sync.Mutex // Guards waiters and applied.

	// applied is closed and replaced after each command or restore, but only while waiters is positive. No wake-up is lost, because
	// waitApplied counts itself and takes the channel before it reads the state.
	applied chan struct{}
	waiters int // Number of running calls of waitApplied.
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
	end := min(log.Index, first+skippedMax)
	for index := first; a.logs != nil && index < end; index++ {
		var skipped raft.Log
		err := a.logs.GetLog(index, &skipped)
		if err != nil || skipped.Type != raft.LogCommand { // A snapshot may have replaced the entry.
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
	if err := a.replaceState(r); err != nil {
		return err
	}
	a.wakeWaiters()
	return a.restored(r)
}

// replaceState makes the content of the snapshot r the current state.
func (a *adaptor) replaceState(r io.ReadCloser) error {
	state := a.takeLoaded(r)
	if state == nil {
		return a.fsm.Restore(r)
	}
	a.fsm.Install(state)
	return nil
}

// loadedSnapshot is a decoded snapshot, with its id in Raft's snapshot store.
type loadedSnapshot struct {
	id    string
	state *raftfsm.State
}

// takeLoaded returns the content of the snapshot r if it is already in memory, and otherwise nil.
func (a *adaptor) takeLoaded(r io.ReadCloser) *raftfsm.State {
	loaded := a.loaded
	a.loaded = loadedSnapshot{}
	named, ok := asNamedSnapshot(r)
	if ok && named.meta.ID == loaded.id {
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
