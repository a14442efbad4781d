package lost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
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
			list, err := m.openAndRefreshList(ctx, name)
			if err == nil {
				err = list.Close()
			}
			if err != nil && ctx.Err() == nil {
				m.cfg.Logger.Warn("can't find out yet which lost writes the cluster has changed since", "list", name, "err", err)
			}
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

// markChangedKeys marks the keys that the cluster has changed since the list's last refresh. If the primary's log can't tell,
// the Unchanged keys become Unknown.
func (m *Manager) markChangedKeys(ctx context.Context, list *List) error {
	e, err := m.dialPrimary()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Another failover may have lost the entry list.Seen. In that case, start again from the entry at which this node's
	// log diverged.
	for _, from := range [...]Position{list.Seen, list.About.Fork} {
		stream, known, err := e.changedKeysSince(ctx, from, false)
		switch {
		case err != nil:
			return fmt.Errorf("the request to the primary for the keys changed after entry %d failed: %w", from.Index, err)
		case known == atollpb.Known_KNOWN_SAME:
			return markChanged(list, stream)
		}
	}
	list.MarkUnchangedKeys(Unknown, func(uint64) bool { return true })
	return nil
}

// markChanged reads the primary's stream of changed keys, marks those that are in the list, and advances list.Seen.
func markChanged(list *List, stream grpc.ServerStreamingClient[atollpb.EditsResponse]) error {
	ours := list.UnchangedHashes()
	changed := make(map[uint64]bool)
	var databases []*atollpb.EditedDatabase
	seen := list.Seen
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("receive the changed keys from the primary: %w", err)
		}
		for _, h := range r.GetKeys() {
			if _, ok := slices.BinarySearch(ours, h); ok {
				changed[h] = true
			}
		}
		databases = append(databases, r.GetDatabases()...)
		seen = Position{Index: r.GetToIndex(), Sum: r.GetToSum()}
	}
	list.MarkUnchangedKeys(Changed, func(h uint64) bool { return changed[h] })
	if len(databases) > 0 {
		if err := markDatabases(list, databases); err != nil {
			return err
		}
	}
	list.Seen = seen
	return nil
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
