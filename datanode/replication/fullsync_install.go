package replication

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// errForked rejects a full sync whose checkpoint and log don't belong together. This happens if the primary's disk lost
// written pages between sending the checkpoint and sending the log.
var errForked = errors.New("the primary's log doesn't match the staged snapshot")

// errOlder rejects a full sync that is older than the data that this node already serves, such as a download left by an
// earlier process. The check is skipped if the served data is diverged or damaged.
var errOlder = errors.New("the staged snapshot is older than this node's data")

// older reports whether a comes before b in the same history. A lower index in a later epoch is not older, because the
// new primary may have lost entries that b includes.
func older(a, b store.Applied) bool {
	return a.History == b.History && (a.Epoch < b.Epoch || a.Epoch == b.Epoch && a.Index < b.Index)
}

// installStaged ends a full sync by switching to the downloaded store. The switch is atomic, both for readers and
// across a crash. It does nothing until that store has applied every entry whose rows the checkpoint may contain. It
// waits for the view that the data needs.
//
// committed is the primary's commit index. A store that has applied entries beyond it is still installed, so that the
// node's acknowledgements count towards committing those entries. The node then serves nothing until they are
// committed.
func (f *follower) installStaged(ctx context.Context, committed uint64) error {
	if f.staged == nil || f.staged.store == nil || f.staged.store.Applied().Index < f.staged.header.GetToIndex() {
		return nil
	}
	s, n := f.staged.store, f.staged.number
	if differ(lost.EntryChecksum(ctx, s, f.staged.header.GetToIndex()), f.staged.header.ToSum) {
		f.closeStaged()
		return errors.Join(errForked, f.removeStaged())
	}
	if now := f.m.current.Load(); now != nil && now != f.forked && now.FirstCorruption() == nil && older(s.Applied(), now.Applied()) {
		f.closeStaged()
		return errors.Join(errOlder, f.removeStaged())
	}
	if v := f.m.cfg.Views.Current(); v == nil || !ViewBeforeData(v.Revision(), s.Applied().MinRevision) {
		if _, err := f.m.cfg.Views.Wait(ctx, s.Applied().MinRevision); err != nil {
			return err
		}
	}
	// The sstables may hold rows of any entry up to the checkpoint's end, so a restart must be able to apply all of
	// those entries.
	if err := errors.Join(s.Log().Sync(), s.Log().SyncStoredCommitIndex()); err != nil {
		return localError(err)
	}
	var mark *uncommittedSync
	if committed < s.Applied().Index {
		mark = newUncommittedSync(n, s.Applied().Index)
	}
	if err := f.m.storeUncommitted(n, mark); err != nil {
		return spaceOrLocal(err)
	}
	if err := f.m.setCurrentStoreDir(n); err != nil {
		return err
	}
	if mark != nil { // Each store is blocked for as long as it is current.
		f.m.uncommitted.Store(mark)
	}
	old, oldNumber := f.m.current.Swap(s), f.m.number
	f.m.number = n
	f.staged = nil
	f.installed = s
	f.m.uncommitted.Store(mark)
	f.m.blocked.Store(nil)
	f.m.differences.reset()
	f.m.updateStatus(func(st *Status) {
		st.State = atollpb.NodeState_NODE_STATE_SERVING
		st.Note = ""
		st.Syncing = false
	})
	f.m.fullSyncs.ended.Add(1)
	f.m.cfg.Logger.Info("the full sync is done", "generation", n, "index", s.Applied().Index, "min_revision", s.Applied().MinRevision)
	if old != nil {
		f.m.background.Go(func() { f.m.closeReplacedStore(old, oldNumber) })
	}
	return f.persistFollowedPrimary()
}

// closeReplacedStore closes a store that a full sync has replaced, after its last transaction has ended, and deletes its files.
func (m *Member) closeReplacedStore(old *store.Store, number uint64) {
	err := old.Close()
	err = errors.Join(err, m.disk.Remove(number))
	if err != nil {
		m.cfg.Logger.Error("remove the old generation", "generation", number, "err", err)
	}
}
