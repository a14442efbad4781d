package lost

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// refreshEvery is the longest interval at which a node asks the primary which keys of its lost writes have changed
// since. The primary can only answer from its log, so the node must ask before log retention removes unchecked entries.
const (
	refreshEvery          = 10 * time.Minute
	refreshMax            = 5 * time.Minute
	refreshesPerRetention = 4 // The minimum number of refreshes per log retention period, by age and by size.
)

// KeyCount returns the number of keys in this node's lists of lost writes that have not been written back. Keys whose
// writes were never acknowledged don't count.
func (m *Manager) KeyCount() uint64 { return uint64(m.lists.keys.Load()) }

// refreshKeyCount updates the number of listed keys, in case a list was built or removed. It does nothing while the lists
// are locked.
func (m *Manager) refreshKeyCount() {
	l := &m.lists
	if !l.mu.TryLock() { // Serve recounts before it unlocks, and RunMaintenance calls again later.
		return
	}
	defer l.mu.Unlock()
	m.recountKeys()
}

// recountKeys updates the number of listed keys, and opens only the lists that have no cached count. The caller holds
// m.lists.mu.
func (m *Manager) recountKeys() {
	l := &m.lists
	counts, sum := make(map[string]keyCounts), keyCounts{}
	for _, name := range m.cfg.Saves.ListByPrefix(lostPrefix) {
		n, counted := l.counts[name]
		if !counted {
			list, err := Open(m.cfg.FS, m.cfg.Saves.Path(name))
			if err != nil {
				m.cfg.Logger.Error("a list of lost writes can't be read", "dir", m.cfg.Saves.Path(name), "err", err)
				continue
			}
			n.unacknowledged = int64(list.Count(Unacknowledged))
			n.lost = int64(list.Len()-list.Count(Restored)) - n.unacknowledged
			_ = list.Close() // The list was only read.
		}
		counts[name] = n
		sum = keyCounts{sum.lost + n.lost, sum.unacknowledged + n.unacknowledged}
	}
	l.counts = counts
	l.keys.Store(sum.lost)
	l.unacknowledged.Store(sum.unacknowledged)
}

// markChangedKeysIfDue starts a background check of which listed keys clients have changed. The check is due if enough time has
// passed, or enough log was written, since the last check.
func (m *Manager) markChangedKeysIfDue(now time.Time) {
	l, s := &m.lists, m.cfg.Store()
	if s == nil || l.keys.Load() == 0 {
		return
	}
	o, end := m.cfg.Options(m.cfg.Dir), s.Log().State().EndOffset
	// A smaller offset means that a full sync has replaced the log.
	soon := end < l.logEnd || end-l.logEnd > uint64(o.RetainBytes)/refreshesPerRetention
	m.refresher.Lock()
	defer m.refresher.Unlock()
	if !soon && now.Sub(l.refreshed) < min(refreshEvery, o.RetainAge/refreshesPerRetention) || m.refresher.CheckReady() != nil {
		return
	}
	l.refreshed, l.logEnd = now, end
	m.refresher.Start(func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, refreshMax)
		defer cancel()
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, name := range m.cfg.Saves.ListByPrefix(lostPrefix) {
			_ = m.refreshList(ctx, name) // It has logged the error, and the next check tries again.
		}
		return nil
	}, func(error) {})
}

// openAndRefreshList opens a list, and marks the keys that the cluster has changed up to now. The caller holds m.lists.mu.
func (m *Manager) openAndRefreshList(ctx context.Context, name string) (*List, error) {
	list, err := Open(m.cfg.FS, m.cfg.Saves.Path(name))
	if err != nil {
		return nil, err
	}
	if err = m.markMovedKeysUnknown(name, list); err == nil && list.Count(Unchanged) > 0 {
		if err = m.markChangedKeys(ctx, list); err == nil {
			err = list.Save()
		}
	}
	if err != nil {
		return nil, errors.Join(err, list.Close())
	}
	return list, nil
}

// PrepareFullSync brings the lists up to the last entry of a snapshot that this node is about to download. Its new log will lack the
// earlier entries, and so may the log of every later primary. It fails only if the primary can't be reached, because a list must not
// keep the node from syncing.
func (m *Manager) PrepareFullSync(ctx context.Context, header *atollpb.SnapshotHeader) error {
	names := m.cfg.Saves.ListByPrefix(lostPrefix)
	if len(names) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, preserveMax)
	defer cancel()
	l := &m.lists
	for !l.mu.TryLock() { // A change of this node's role must not wait for a call to a former primary.
		if !retry.Sleep(ctx, listedPoll) {
			return ctx.Err()
		}
	}
	defer l.mu.Unlock()
	l.snapshotEnd = Position{Index: header.GetToIndex(), Sum: header.GetToSum()}
	for _, name := range names {
		if err := m.refreshList(ctx, name); status.Code(err) == codes.Unavailable {
			return err
		}
	}
	return nil
}

// refreshList marks the keys of a list that the cluster has changed up to now, and logs a failure. The caller holds m.lists.mu.
func (m *Manager) refreshList(ctx context.Context, name string) error {
	list, err := m.openAndRefreshList(ctx, name)
	if err == nil {
		err = list.Close()
	}
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		m.cfg.Logger.Warn("can't find out yet which lost writes the cluster has changed since", "list", name, "err", err)
	}
	return err
}

// markChangedKeys marks the keys that the cluster has changed since the list's last refresh. If no log can tell, the Unchanged keys
// count as Unknown, but only until the list is closed: a node that has the missing entries may come back.
func (m *Manager) markChangedKeys(ctx context.Context, list *List) error {
	primary, err := m.dialPrimary()
	if err != nil {
		return err
	}
	wanted := list.UnchangedHashes()
	ranges, err := m.changesAfter(ctx, primary, list.Seen, wanted)
	if err == nil && ranges == nil && list.Seen != list.About.Fork {
		ranges, err = m.changesAfterLostSeen(ctx, primary, list, wanted)
	}
	if err != nil {
		return err
	}
	if ranges == nil {
		list.unverified = true
		return nil
	}
	for _, c := range ranges {
		if err := markChanged(list, c); err != nil {
			return err
		}
	}
	list.Seen, err = m.nextSeen(ctx, primary, list, ranges[len(ranges)-1].end)
	return err
}

// changesAfterLostSeen is changesAfter for a list whose entry Seen another failover may have lost. It starts from the last entry before
// it that the group has kept, if this node's log shows which that is, and otherwise from the list's own fork.
func (m *Manager) changesAfterLostSeen(ctx context.Context, primary *logClient, list *List, wanted []uint64) ([]changes, error) {
	from := list.About.Fork
	if s := m.cfg.Store(); s != nil && MatchEntry(ctx, s, list.Seen.Index, list.Seen.Sum) == atollpb.Known_KNOWN_SAME {
		fork, ok, err := m.findForkInGroup(ctx, primary, s)
		if err != nil {
			return nil, err
		}
		if ok && from.Index < fork.Index && fork.Index < list.Seen.Index {
			from = fork
		}
	}
	return m.changesAfter(ctx, primary, from, wanted)
}

// nextSeen returns the entry at which the next refresh starts, after one that has read up to end. It prefers an earlier entry that this
// node's log has, or will have after its full sync. That log can then stand in for the primary's, and shows where to go on if a
// failover loses the entry.
func (m *Manager) nextSeen(ctx context.Context, primary *logClient, list *List, end Position) (Position, error) {
	candidates := []Position{m.lists.snapshotEnd}
	if s := m.cfg.Store(); s != nil {
		if applied, ok := positionIn(ctx, s, min(s.Applied().Index, s.Log().Committed(), end.Index)); ok {
			candidates = append(candidates, applied)
		}
	}
	slices.SortFunc(candidates, func(a, b Position) int { return cmp.Compare(b.Index, a.Index) })
	for _, at := range candidates {
		if at == end {
			break
		}
		if at.Index <= list.About.Fork.Index || at.Index > end.Index {
			continue
		}
		kept, err := primary.has(ctx, at)
		if kept || err != nil {
			return at, err
		}
	}
	return end, nil
}

// markChanged marks the listed keys that are among the changes.
func markChanged(list *List, c changes) error {
	changed := c.keys
	list.MarkUnchangedKeys(Changed, func(h uint64) bool { return changed[h] })
	if len(c.databases) == 0 {
		return nil
	}
	return markDatabases(list, c.databases)
}

// markDatabases marks the listed keys of flushed or swapped databases as Changed.
func markDatabases(list *List, databases []*atollpb.EditedDatabase) error {
	return markKeys(list, Changed, func(k Key) bool {
		return slices.ContainsFunc(databases, func(d *atollpb.EditedDatabase) bool {
			return d.GetNamespaceId() == k.Namespace && int(d.GetDb()) == k.DB
		})
	})
}

// markKeys is like List.MarkUnchangedKeys, but reads each Unchanged key from disk for the predicate.
func markKeys(list *List, s State, in func(Key) bool) error {
	for i := range list.Len() {
		if list.State(i) != Unchanged {
			continue
		}
		k, err := list.Key(i, false)
		if err != nil {
			return err
		}
		if in(k) {
			list.SetState(i, s)
		}
	}
	return nil
}
