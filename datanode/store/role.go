package store

import (
	"errors"
	"fmt"

	"github.com/atolldb/atoll/datanode/replog"
)

// Role is what a node may do with its store.
type Role uint8

// The roles. Only a primary's Commit succeeds; only a replica's Append does.
const (
	Replica Role = iota
	Primary
	Quiesced // a primary that has stopped acknowledging writes for a planned promotion
)

// BeginEpoch makes the store a primary's: the first entry of the epoch goes into the log, and Commit
// is open. The log's end must be the position that the epoch was given for.
func (s *Store) BeginEpoch(epoch uint64, history string, revision uint64) error {
	s.replica.mu.Lock()
	defer s.replica.mu.Unlock()
	s.life.stopping.Add(1)
	defer s.life.stopping.Add(-1)
	s.life.gate.Lock() // no run that began on a replica goes on
	defer s.life.gate.Unlock()
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.role == Primary {
		return errors.New("begin epoch: the store is a primary's already")
	}
	if s.life.closed || s.health.failed.Load() {
		return ErrClosed
	}
	st := s.applied.Load()
	if last := s.log.State().Last; last != st.Index {
		return fmt.Errorf("begin epoch: the log ends at entry %d, applied is %d", last, st.Index)
	}
	if epoch <= st.Epoch {
		return fmt.Errorf("begin epoch: epoch %d is not above %d", epoch, st.Epoch)
	}
	if err := s.log.Lead(); err != nil {
		return s.appendFailed(err)
	}
	e := &replog.Entry{
		Kind: replog.KindEpoch, Epoch: epoch, Index: st.Index + 1, CommitIndex: s.log.CommittedOf(st.Index),
		MinRevision: revision, TimeMS: s.opts.Now().UnixMilli(), Versions: s.versions.Load(), Note: []byte(history),
	}
	rec := replog.AppendHeader(nil, e)
	if err := new(replog.Entry).Decode(rec[replog.RecordHeader:]); err != nil {
		return fmt.Errorf("begin epoch: %w", err)
	}
	if err := s.log.Append(rec); err != nil {
		return s.appendFailed(err)
	}
	if err := s.log.Sync(); err != nil {
		return s.fatal(err)
	}
	if err := s.apply(e, nil, nil); err != nil {
		return s.fatal(err)
	}
	s.beginLeading(st.Index)
	c.epoch = epoch
	c.setRole(Primary)
	return nil
}

// Resume makes the store a primary's again in the epoch of its log's end: after a planned promotion
// was given up, or after a restart of the process on the same boot.
func (s *Store) Resume() {
	s.replica.mu.Lock()
	defer s.replica.mu.Unlock()
	s.life.stopping.Add(1)
	defer s.life.stopping.Add(-1)
	s.life.gate.Lock()
	defer s.life.gate.Unlock()
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	st := s.applied.Load()
	s.beginLeading(st.Index)
	c.epoch = st.Epoch
	c.setRole(Primary)
}

// Stop ends acknowledging writes: for good as a replica, or until Resume as Quiesced. When it returns,
// no write is under way, and the log's end is final.
func (s *Store) Stop(to Role) {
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

// Awaited reports whether everybody waits for the runs that are under way: the store's role changes, or it closes. A run that can be given up
// should be.
func (s *Store) Awaited() bool { return s.life.stopping.Load() > 0 || s.life.closing.Load() }

// Role returns what the store's node may do.
func (s *Store) Role() Role {
	s.committer.mu.Lock()
	defer s.committer.mu.Unlock()
	return s.committer.role
}

// Duty returns what the store's node may do, and what is closed once that is something else.
func (s *Store) Duty() (Role, <-chan struct{}) {
	c := &s.committer
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.roleChanged == nil {
		c.roleChanged = make(chan struct{})
	}
	return c.role, c.roleChanged
}
