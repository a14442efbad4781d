package lost

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// A `replicated` or `durable` write is acknowledged only when every node that may become the primary has it. If a failover
// has dropped such a write, no client was told of its success, and no client has read it. It is listed like the other
// writes, but it is no loss: it raises no warning, and is written back only on request.
//
// The log doesn't record an entry's durability, so this is concluded from the view. Any doubt makes a write count as lost.
const (
	// settingsAge is how old a namespace's record must be at a write, if it has changed in the write's epoch. An entry
	// can combine commands that began before and after such a change.
	settingsAge = time.Minute
	// failoverViewWait bounds the wait for the view that has the failover.
	failoverViewWait = 5 * time.Second
)

// UnacknowledgedKeys returns the number of keys in this node's lists whose writes were never acknowledged.
func (m *Manager) UnacknowledgedKeys() uint64 { return uint64(m.lists.unacknowledged.Load()) }

// awaitFailover waits for the view in which the primary's epoch has begun. Without it, all writes count as lost.
func (m *Manager) awaitFailover(ctx context.Context, epoch uint64) {
	if v := m.cfg.Views.Current(); v != nil && feature.LostUnacknowledged.EnabledAt(v.FormatVersion()) {
		ctx, cancel := context.WithTimeout(ctx, failoverViewWait)
		defer cancel()
		_, _ = m.cfg.Views.Wait(ctx, epoch) // The metadata service may be down, which must not keep this node from syncing.
	}
}

// markUnacknowledged sets the state of those keys in the new list in dir whose writes in t were all unacknowledged, and
// returns their number. It marks none if the list may lack keys, because those may have acknowledged writes.
func (m *Manager) markUnacknowledged(ctx context.Context, s *store.Store, t tail, dir string) (count uint64, err error) {
	v := m.cfg.Views.Current()
	if v == nil || !feature.LostUnacknowledged.EnabledAt(v.FormatVersion()) || t.truncated {
		return 0, nil
	}
	f := failover{view: v, self: m.cfg.NodeID}
	for g := range v.Groups() {
		if r, ok := group.RecordOf(g); ok && r.History == s.Log().State().History { // A forced failover begins another history.
			f.record = r
		}
	}
	doubtful, committed := map[uint64]bool{}, false
	err = eachEdit(ctx, s, t.fork.Index, t.last, func(e *replog.Entry, _ uint32, edit store.Edit) bool {
		if edit.Namespace != 0 && !f.neverAcknowledged(e, edit.Namespace) {
			doubtful[edit.Hash()] = true
		}
		committed = committed || e.CommitIndex > t.fork.Index
		return len(doubtful) < listKeysMax
	})
	// If the group has lost committed entries, its guarantee didn't hold, as after a disk that was rolled back.
	if err != nil || committed || len(doubtful) >= listKeysMax {
		return 0, err
	}
	list, err := Open(m.cfg.FS, dir)
	if err != nil {
		return 0, err
	}
	list.MarkUnchangedKeys(Unacknowledged, func(hash uint64) bool { return !doubtful[hash] })
	if count = uint64(list.Count(Unacknowledged)); count > 0 {
		err = list.Save()
	}
	return count, errors.Join(err, list.Close())
}

// failover is what a node that rejoins its group knows about the loss of its last entries.
type failover struct {
	view   *tenant.View
	record group.Record // Zero unless the group's log has the history of this node's log.
	self   string
}

// neverAcknowledged reports whether it is certain that no client got a successful reply for an entry's writes to a
// namespace.
func (f failover) neverAcknowledged(e *replog.Entry, namespace uint64) bool {
	next := slices.IndexFunc(f.record.Epochs, func(s group.EpochStart) bool { return s.Epoch > e.Epoch })
	if next < 0 || f.record.Epochs[next].Index > e.Index { // No failover has dropped the entry.
		return false
	}
	if f.durabilityAt(e, namespace) < atollpb.Durability_DURABILITY_REPLICATED {
		return false
	}
	if f.record.UnverifiedEpoch > e.Epoch { // The disks of all members that took part may have been older.
		return false
	}
	// If the whole in-sync set has rebooted, a power cut or an older disk may have lost acknowledged writes, which a node
	// outside the set still has. That is ruled out if the former primary has not rebooted, or is this node and so has the entry.
	before := f.record.Before
	return before.Epoch == e.Epoch && (before.Primary.Node == f.self || !f.record.IsStale(before.Primary))
}

// durabilityAt returns a namespace's durability when an entry was written, or 0 if it may have changed around or after that
// time. A restore of the metadata, which changes the cluster's record, may have undone such a change.
func (f failover) durabilityAt(e *replog.Entry, shard uint64) atollpb.Durability {
	n := f.view.Namespace(namespaceOf(f.view, shard))
	switch {
	case n == nil, f.view.Revision() < e.MinRevision, max(n.ModifiedRevision, f.view.Cluster().GetModifiedRevision()) > e.MinRevision:
		return 0
	case n.ModifiedRevision > max(n.ID, e.Epoch) && e.TimeMS-n.ModifiedMS < settingsAge.Milliseconds():
		return 0
	}
	return n.Durability
}
