package replication

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

// refreshEvery is how often a node asks which keys of its lists the cluster has changed, if nobody asks for the lists. The primary's log tells that only
// as long as it reaches back, so it is asked before its retention comes to what wasn't looked at yet.
const (
	refreshEvery          = 10 * time.Minute
	refreshMax            = 5 * time.Minute
	refreshesPerRetention = 4 // parts of the retention
)

// lostLists are the lists of lost writes that a node has.
type lostLists struct {
	mu     sync.Mutex // held by whoever reads or changes them
	counts map[string]int64
	keys   atomic.Int64 // that the cluster hasn't got again
	busy   atomic.Bool  // a look is under way
	at     time.Time    // of the last one; the janitor alone uses it, and end
	end    uint64       // of this node's log then, in bytes
}

// LostKeys returns how many keys of lost writes this node keeps that weren't written back.
func (m *Member) LostKeys() uint64 { return uint64(m.kept.lists.keys.Load()) }

// countLists counts again if somebody has removed a list, or one was made.
func (m *Member) countLists() {
	l := &m.kept.lists
	if !l.mu.TryLock() { // who holds it counts
		return
	}
	defer l.mu.Unlock()
	m.recount()
}

// recount opens the lists that aren't counted yet. The lock is held.
func (m *Member) recount() {
	l := &m.kept.lists
	counts, sum := make(map[string]int64), int64(0)
	for _, name := range m.keptNames(lostPrefix) {
		n, counted := l.counts[name]
		if !counted {
			list, err := lost.Open(m.cfg.FS, m.disk.path(savesDir, name))
			if err != nil {
				m.cfg.Logger.Error("a list of lost writes can't be read", "dir", m.disk.path(savesDir, name), "err", err)
				continue
			}
			n = int64(list.Len() - list.Count(lost.Back))
			_ = list.Close() // which was only read
		}
		counts[name] = n
		sum += n
	}
	l.counts = counts
	l.keys.Store(sum)
}

// refreshIfDue has the lists looked at when it is time for that.
func (m *Member) refreshIfDue(now time.Time) {
	l, s := &m.kept.lists, m.current.Load()
	if s == nil || l.keys.Load() == 0 {
		return
	}
	o, end := m.cfg.Options(m.cfg.Dir), s.Log().State().EndOffset
	soon := end < l.end || end-l.end > uint64(o.RetainBytes)/refreshesPerRetention // less: a full sync has brought another log
	if !soon && now.Sub(l.at) < min(refreshEvery, o.RetainAge/refreshesPerRetention) || !l.busy.CompareAndSwap(false, true) {
		return
	}
	l.at, l.end = now, end
	m.background.Go(func() { // the janitor is one of them, and calls this
		defer l.busy.Store(false)
		ctx, cancel := context.WithTimeout(m.saver.ctx, refreshMax)
		defer cancel()
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, name := range m.keptNames(lostPrefix) {
			list, err := m.openRefreshed(ctx, name)
			if err == nil {
				err = list.Close()
			}
			if err != nil && ctx.Err() == nil {
				m.cfg.Logger.Warn("can't find out yet which lost writes the cluster has changed since", "list", name, "err", err)
			}
		}
	})
}

// openRefreshed opens a list, and has it know of all that the cluster has changed so far. The lock is held.
func (m *Member) openRefreshed(ctx context.Context, name string) (*lost.List, error) {
	list, err := lost.Open(m.cfg.FS, m.disk.path(savesDir, name))
	if err != nil {
		return nil, err
	}
	if list.Count(lost.Unchanged) > 0 {
		if err = m.refresh(ctx, list); err == nil {
			err = list.Save()
		}
	}
	if err != nil {
		return nil, errors.Join(err, list.Close())
	}
	return list, nil
}

// refresh marks the keys that were changed since the list was looked at last.
func (m *Member) refresh(ctx context.Context, list *lost.List) error {
	e, err := m.dialPrimary()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Another failover may have lost what was looked at last; then all that came after the first fork is looked at again.
	for _, from := range [...]lost.Place{list.Seen, list.About.Fork} {
		stream, known, err := e.editsSince(ctx, from, false)
		switch {
		case err != nil:
			return fmt.Errorf("ask the primary for changes after entry %d: %w", from.Index, err)
		case known == atollpb.Known_KNOWN_SAME:
			return m.markChanged(list, stream)
		}
	}
	list.Mark(lost.Unknown, func(uint64) bool { return true })
	return nil
}

// markChanged takes what the primary tells.
func (m *Member) markChanged(list *lost.List, stream grpc.ServerStreamingClient[atollpb.EditsResponse]) error {
	ours := list.Hashes()
	changed := make(map[uint64]bool)
	var databases []*atollpb.EditedDatabase
	seen := list.Seen
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("ask the primary for changes: %w", err)
		}
		for _, h := range r.GetKeys() {
			if _, ok := slices.BinarySearch(ours, h); ok {
				changed[h] = true
			}
		}
		databases = append(databases, r.GetDatabases()...)
		seen = lost.Place{Index: r.GetToIndex(), Sum: r.GetToSum()}
	}
	list.Mark(lost.Changed, func(h uint64) bool { return changed[h] })
	if len(databases) > 0 {
		if err := markDatabases(list, databases); err != nil {
			return err
		}
	}
	list.Seen = seen
	return nil
}

// markDatabases marks all keys of databases that were emptied, or swapped.
func markDatabases(list *lost.List, databases []*atollpb.EditedDatabase) error {
	for i := range list.Len() {
		if list.State(i) != lost.Unchanged {
			continue
		}
		k, err := list.Key(i, false)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(databases, func(d *atollpb.EditedDatabase) bool {
			return d.GetNamespaceId() == k.Namespace && int(d.GetDb()) == k.DB
		}) {
			list.Set(i, lost.Changed)
		}
	}
	return nil
}
