package replication

import (
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// This file lets a demoted primary roll back its uncommitted writes without a full sync.
//
// A primary applies writes to its store before the group commits them. After a failover, its last entries may be in no
// other log. A store can't undo an entry, so a full sync would have to replace all rows to remove a few. But those
// entries are usually still in write buffers and not yet in Pebble. The store is therefore closed without a flush and
// reopened, as after a crash. Opening replays only the entries that are known to be committed, and the rest of the log
// can then be truncated. If Pebble already has some of the uncommitted rows, reopening doesn't help, and the node takes
// the full sync.

// shouldTryRollback reports whether closing s without a flush and reopening it might undo the entries that the primary lacks,
// which would avoid a full sync. It is false on a full disk, where the store might not open again.
func (f *follower) shouldTryRollback(s *store.Store, d *atollpb.FollowDecision) bool {
	g := f.m.placement().Group
	if !d.GetDiverged() || s == nil || s.DiskFull() {
		return false
	}
	if s == f.reopened || s != f.m.current.Load() {
		return false
	}
	if g.GetRecord() == nil || s.Applied().History != g.GetHistoryId() {
		return false
	}
	return s.Applied().Index > s.Log().Committed()
}

// rollBackByReopening closes the store without a flush and opens it again, which drops the uncommitted writes in the write buffers.
// The node answers LOADING meanwhile.
func (f *follower) rollBackByReopening(s *store.Store) error {
	m := f.m
	applied := s.Applied().Index
	why := "this former primary is rolling back its uncommitted writes"
	m.blocked.Store(&why)
	if err := s.CloseUnflushed(); err != nil {
		return localError(err)
	}
	reopened, err := store.Open(m.cfg.Options(m.disk.StorePath(m.number)))
	if err != nil {
		return spaceOrLocal(err) // If the disk was full, the next stream retries the reopen.
	}
	reopened.SetCommitWaiter(demotedWaiter{reopened, m.cfg.TimeoutScale})
	f.reopened = reopened
	m.current.Store(reopened)
	m.blocked.CompareAndSwap(&why, nil)
	m.cfg.Logger.Info("reopened the store of a former primary", "applied_before", applied, "applied", reopened.Applied().Index)
	return errAgain
}
