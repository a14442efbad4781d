package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// errForked refuses a staged store whose files and log are of two histories: the source has lost written pages between the two.
var errForked = errors.New("the primary's log is not the one that the staged snapshot was made of")

// errOlder refuses a staged store that shows less than the node has shown: one of an earlier life. Where what the node shows is not the primary's,
// or is damaged, the primary's is taken whatever its length.
var errOlder = errors.New("the staged snapshot is older than what this node shows")

// older says that a comes before b in one history. A lower index of a later epoch doesn't: the primary may
// have lost entries that b shows.
func older(a, b store.Applied) bool {
	return a.History == b.History && (a.Epoch < b.Epoch || a.Epoch == b.Epoch && a.Index < b.Index)
}

// installStaged makes the staged store current once it shows everything that the checkpoint may hold, and the
// node has the view that the data needs: in one step, for readers and after a crash alike.
// committed is how far the group is sure to keep the log: what lies behind is taken, so that the node is a member to count on, and not shown yet.
func (f *follower) installStaged(ctx context.Context, committed uint64) error {
	if f.staged == nil || f.staged.store == nil || f.staged.store.Applied().Index < f.staged.header.GetToIndex() {
		return nil
	}
	s, n := f.staged.store, f.staged.number
	if differ(lost.EntryChecksum(ctx, s, f.staged.header.GetToIndex()), f.staged.header.ToSum) {
		f.closeStaged()
		return errors.Join(errForked, f.removeStaged())
	}
	if now := f.m.current.Load(); now != nil && now != f.forked && now.Damaged() == nil && older(s.Applied(), now.Applied()) {
		f.closeStaged()
		return errors.Join(errOlder, f.removeStaged())
	}
	if v := f.m.cfg.Views.Current(); v == nil || !ViewBeforeData(v.Revision(), s.Applied().MinRevision) {
		if _, err := f.m.cfg.Views.Wait(ctx, s.Applied().MinRevision); err != nil {
			return err
		}
	}
	// The tables may hold a part of each entry up to the checkpoint's end: the next process has to show all of these.
	if err := errors.Join(s.Log().Sync(), s.Log().SyncShown()); err != nil {
		return fmt.Errorf("%w: %w", errLocal, err)
	}
	if err := f.m.makeCurrent(n); err != nil {
		return err
	}
	why := (*string)(nil)
	if committed < s.Applied().Index {
		why = &f.m.uncommitted
		f.m.blocked.Store(why)
	}
	old, oldNumber := f.m.current.Swap(s), f.m.number
	f.m.number, f.staged, f.installed = n, nil, s
	f.m.blocked.Store(why)
	f.m.differences.reset()
	f.m.update(func(st *Status) {
		st.State, st.Note, st.Syncing = atollpb.NodeState_NODE_STATE_SERVING, "", false
	})
	f.m.fullSyncs.ended.Add(1)
	f.m.cfg.Logger.Info("the full sync is done", "generation", n, "index", s.Applied().Index, "min_revision", s.Applied().MinRevision)
	if old != nil {
		f.m.background.Go(func() { f.m.retire(old, oldNumber) })
	}
	return f.recordSource()
}

// retire closes a generation when its last run has ended, and gives its space back.
func (m *Member) retire(old *store.Store, number uint64) {
	err := old.Close()
	if err = errors.Join(err, m.disk.Remove(number)); err != nil {
		m.cfg.Logger.Error("remove the old generation", "generation", number, "err", err)
	}
}
