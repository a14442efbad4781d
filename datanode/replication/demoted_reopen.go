package replication

import (
	"fmt"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A former primary that lives.
//
// A primary shows its clients what it has executed, before the group keeps that. When another node leads, the last entries may be in no other log, and a store
// takes nothing back: a full sync would have to replace all rows for a few. But the last entries are mostly in write buffers, and Pebble has none of them. So the
// store is closed without a flush and opened again, as after the end of the process. An open shows what the group is known to keep, and the rest of the log can be
// cut. Where Pebble has got some of it already, the node finds itself where it was, and takes the full sync.

// reopens reports whether a store may get behind the fork by that. On a full disk it might not open again.
func (f *follower) reopens(s *store.Store, d *atollpb.FollowDecision) bool {
	g := f.m.placement().Group
	return d.GetDiverged() && s != nil && s != f.reopened && !s.DiskFull() && s == f.m.current.Load() && g.GetRecord() != nil &&
		s.Applied().History == g.GetHistoryId() && s.Applied().Index > s.Log().Committed()
}

// reopen opens the store again. The node answers LOADING for that long.
func (f *follower) reopen(s *store.Store) error {
	m, shown := f.m, s.Applied().Index
	why := "the last writes of this former primary are taken back"
	m.blocked.Store(&why)
	if err := s.CloseUnflushed(); err != nil {
		return fmt.Errorf("%w: %w", errLocal, err)
	}
	now, err := store.Open(m.cfg.Options(m.disk.Generation(m.number)))
	if err != nil {
		return spaceOrLocal(err) // without room the next stream comes here again
	}
	now.KeptBy(demotedWaiter{now, m.cfg.TimeoutScale})
	f.reopened = now
	m.current.Store(now)
	m.blocked.CompareAndSwap(&why, nil)
	m.cfg.Logger.Info("opened the store of a former primary again", "shown", shown, "shows", now.Applied().Index)
	return errAgain
}
