package command

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/store"
)

// PendingCommit stands for a log entry that a batch's replies depend on, and that is not yet as durable as the
// namespace requires.
type PendingCommit struct {
	handle *sharedHandle
	index  uint64
	level  store.Durability
	// needsLease is true if a batch of write commands changed nothing. Its replies then reflect only this node's data,
	// so the node must still hold the primary's lease when they are sent.
	needsLease bool
	// committed is true if the entry has become durable, so that the replies may be sent. If the wait has failed but
	// the next epoch may still commit the entry, pending describes that entry. Otherwise pending is nil.
	committed bool
	pending   *pendingEntry
	ex        *Executor
}

// Levels is the number of durability levels. Replies of different levels wait independently of each other.
const Levels = int(store.Durabilities)

// DurabilityLevel returns the durability level that the replies wait for, from 0 to Levels-1.
func (u *PendingCommit) DurabilityLevel() int { return int(u.level &^ store.Seen) }

// sharedHandle is a reference-counted store handle. Its users can't each acquire their own handle, because that could
// deadlock: Acquire waits for a role change in progress, which in turn waits for the first handle.
type sharedHandle struct {
	StoreHandle
	holders atomic.Int32
}

func (h *sharedHandle) Release() {
	if h.holders.Add(-1) == 0 {
		h.StoreHandle.Release()
	}
}

// FailUnconfirmedReplies replaces the session's n buffered replies with errors, because the log entry that they depend on may be lost.
// err is the result of PendingCommit.Wait. FailUnconfirmedReplies returns false if the connection must be closed instead. That is
// the case if the state of the disk is unknown, if push messages may lie between the replies, if another client's batch has
// served a blocked command, or if the connection is already closing.
func (s *Session) FailUnconfirmedReplies(n int, err error) bool {
	if !errors.Is(err, store.ErrMaybe) {
		return false
	}
	if s.PushQueue() != nil || s.batcher.served || s.conn.closing {
		return false
	}
	s.Out.Truncate(s.batcher.replyStart)
	s.Out.ResetErrorCounts()
	for _, writes := range s.batcher.writes[:n] {
		if writes {
			s.Out.Error(string(errMaybe))
		} else {
			s.Out.Error(string(errReadUnconfirmed))
		}
	}
	s.updateFrame()
	return true
}

// Wait waits until the entry is as durable as the replies require, and releases the store handle. The caller must
// call either Wait or Abandon, exactly once, unless TryFinish has succeeded.
func (u *PendingCommit) Wait() error {
	defer u.handle.Release()
	err := u.handle.Store().WaitDurable(u.index, u.level)
	if err == nil && u.needsLease {
		err = u.handle.Store().WaitDurable(0, store.Async)
	}
	u.recordResult(err)
	return err
}

// AwaitsOnlyReplicas reports whether the replies wait for replicas, and for no fsync.
func (u *PendingCommit) AwaitsOnlyReplicas() bool { return u.level&^store.Seen == store.Replicated }

// TryFinish is Wait for an entry that is already durable. If it returns false, it has had no effect.
func (u *PendingCommit) TryFinish() bool {
	if !mayReply(u.handle.Store(), u.index, u.level, u.needsLease) {
		return false
	}
	u.recordResult(nil)
	u.handle.Release()
	return true
}

// mayReply reports whether replies with the given fields of a PendingCommit may be sent now.
func mayReply(st *store.Store, index uint64, level store.Durability, needsLease bool) bool {
	return st.IsDurable(index, level) && (!needsLease || st.IsDurable(0, store.Async))
}

// Abandon releases the store handle without waiting. Call it instead of Wait if the replies won't be sent.
func (u *PendingCommit) Abandon() {
	u.recordResult(store.ErrMaybe)
	u.handle.Release()
}

// recordResult records the result of the wait. The store handle must still be held.
func (u *PendingCommit) recordResult(err error) {
	u.committed = err == nil
	if endedByEpochChange(u.handle, err) {
		u.pending = &pendingEntry{u.handle.Store(), position.In(u.handle.Store(), u.index), u.level}
	}
}

// SurviveEpochChange reports whether replies may be sent although the wait for their commit has failed. They may be
// sent if this node is also the primary of the next epoch, and that epoch commits their log entries. The call waits for
// the next epoch, which can only begin when all store handles are released. So the caller must not hold a handle, or
// delay another goroutine that does.
func SurviveEpochChange(all []*PendingCommit) bool {
	if len(all) == 0 {
		return true
	}
	e := all[0].ex
	ctx, cancel := context.WithTimeout(context.Background(), waitRules[waitNextEpoch].timeout(e))
	defer cancel()
	for _, u := range all {
		if !u.committed && (u.pending == nil || u.pending.confirmInNextEpoch(ctx, e.node) != nil) {
			return false
		}
	}
	return true
}

// retainHandle returns a new reference to the iteration's store handle.
func (b *Batcher) retainHandle() *sharedHandle {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.shared == nil {
		b.shared = &sharedHandle{StoreHandle: b.handle}
		b.shared.holders.Store(1)
	}
	b.shared.holders.Add(1)
	return b.shared
}
