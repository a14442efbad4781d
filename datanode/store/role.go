package store

import (
	"errors"
	"fmt"

	"github.com/atolldb/atoll/datanode/replog"
)

// Role is a store's role in replication. It decides which kind of writes the store accepts.
type Role uint8

// The roles. Commit can write only on a primary, and AppendFromPrimary only on a replica.
const (
	Replica Role = iota
	Primary
	Quiesced // A primary that has stopped accepting writes for a planned switchover.
)

// BeginEpoch makes the store the primary of a new epoch. It appends and fsyncs the epoch's first log entry, after which
// transactions can commit. The log must still end at the position for which this node was granted the epoch.
func (s *Store) BeginEpoch(epoch uint64, history string, revision uint64) error {
	s.replica.mu.Lock()
	defer s.replica.mu.Unlock()
	s.life.stopping.Add(1)
	defer s.life.stopping.Add(-1)
	s.life.gate.Lock() // Wait for all transactions that began while the store was a replica.
	defer s.life.gate.Unlock()
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.Role() == Primary {
		return errors.New("begin epoch: the store is already a primary")
	}
	if s.life.closed || s.health.failed.Load() {
		return ErrClosed
	}
	applied := s.applied.Load()
	if last := s.log.State().Last; last != applied.Index {
		return fmt.Errorf("begin epoch: the log ends at entry %d, but the last applied entry is %d", last, applied.Index)
	}
	if epoch <= applied.Epoch {
		return fmt.Errorf("begin epoch: the new epoch %d must be greater than the current epoch %d", epoch, applied.Epoch)
	}
	if err := s.log.LeadAlone(); err != nil {
		return s.handleAppendError(err)
	}
	entry := &replog.Entry{
		Kind: replog.KindEpoch, Epoch: epoch, Index: applied.Index + 1, CommitIndex: s.log.CommitIndexGivenLast(applied.Index),
		MinRevision: revision, TimeMS: s.opts.Now().UnixMilli(), Versions: s.versions.Load(), Note: []byte(history),
	}
	rec := replog.AppendHeader(nil, entry)
	if err := new(replog.Entry).Decode(rec[replog.RecordHeader:]); err != nil {
		return fmt.Errorf("begin epoch: %w", err)
	}
	if err := s.appendAsPrimary(rec, false); err != nil {
		return s.handleAppendError(err)
	}
	if err := s.log.Sync(); err != nil {
		return s.fatal(err)
	}
	if err := s.apply(entry, nil, nil); err != nil {
		return s.fatal(err)
	}
	s.installNextCommitWaiter(applied.Index)
	c.epoch = epoch
	c.setRole(Primary)
	return nil
}

// ResumeAsPrimary makes the store the primary again, in the epoch of its last log entry. It is used after a planned switchover
// was abandoned, or after the process restarted without a reboot of the machine.
func (s *Store) ResumeAsPrimary() {
	s.replica.mu.Lock()
	defer s.replica.mu.Unlock()
	s.life.stopping.Add(1)
	defer s.life.stopping.Add(-1)
	s.life.gate.Lock()
	defer s.life.gate.Unlock()
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	applied := s.applied.Load()
	s.installNextCommitWaiter(applied.Index)
	c.epoch = applied.Epoch
	c.setRole(Primary)
}

// StopWrites makes the store stop accepting writes, and gives it a new role: Replica for a demotion, or Quiesced for a pause
// that ResumeAsPrimary can end. When StopWrites returns, no commit is in progress, so the end of the log is final.
func (s *Store) StopWrites(to Role) {
	s.life.stopping.Add(1)
	defer s.life.stopping.Add(-1)
	s.life.gate.Lock()
	defer s.life.gate.Unlock()
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setRole(to)
	for c.busy {
		c.idle.Wait()
	}
}

// AwaitTransactions returns once every caller that had entered a primary's store before the call has left. It delays no new
// transaction. The caller must not have entered the store itself.
func AwaitTransactions(s *Store) {
	s.replica.mu.Lock() // Calls of awaitReaders must not overlap.
	defer s.replica.mu.Unlock()
	s.life.gate.awaitReaders()
}

// RoleChangeOrClosePending reports whether a role change or Close is waiting for the running transactions to end. New transactions may be
// blocked in the meantime, so a long transaction should abort if it can.
func (s *Store) RoleChangeOrClosePending() bool {
	return s.life.stopping.Load() > 0 || s.life.closing.Load()
}

// Role returns the store's current role. It doesn't block, and doesn't change between Enter and Leave.
func (s *Store) Role() Role { return Role(s.committer.role.Load()) }

// WatchRole returns the store's current role, and a channel that is closed when the role changes.
func (s *Store) WatchRole() (Role, <-chan struct{}) {
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	return s.Role(), c.roleChanged.Next()
}
