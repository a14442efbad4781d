package replication

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// What only this node has is kept before the primary's data replaces it (P7): as a list of the lost writes where the last common entry can be found
// (keptlist.go), and else as a save of all rows. Where the two logs are known to differ, the save is named diverged, and stays until an operator removes
// it. Where that can't be told, since the primary's log begins after this node's last entry, it is named replaced, and goes by itself: mostly it holds
// nothing of its own.
const (
	divergedPrefix = "diverged-"
	replacedPrefix = "replaced-"
	replacedMaxAge = 72 * time.Hour
	tidyEvery      = 10 * time.Second
	preserveMax    = time.Minute // for the view that the last entries need; then it is tried again
)

// keptSaves is what the metrics and the janitor know of such saves.
type keptSaves struct {
	counting sync.Mutex // keeps an older count from replacing a newer one, and guards listing
	diverged atomic.Int64
	listing  *string   // name of the save that a list of lost writes is being made from; diverged doesn't count it
	looked   time.Time // by the janitor, which alone uses it
	lists    lostLists
}

// preserve keeps what a store has, if the source's decision costs it entries that the cluster may not have. That may be the store of a full sync which isn't current
// yet: where the former primary is lost, nobody else may have its last entries.
func (f *follower) preserve(ctx context.Context, s *store.Store, d *atollpb.FollowDecision) error {
	cut := d.GetAction() == atollpb.FollowAction_FOLLOW_ACTION_CUT
	if s == nil || !cut && !d.GetDiverged() && !d.GetUnproven() {
		return nil
	}
	if err := s.Damaged(); err != nil {
		f.m.cfg.Logger.Error("this node's damaged data can't be kept before it is replaced", "reason", d.GetReason(), "err", err)
		return nil
	}
	prefix := divergedPrefix
	if d.GetUnproven() {
		prefix = replacedPrefix
	}
	last, suffix := s.Log().State().Last, namePrefix(s, "")
	if sum := sumOf(ctx, s, last); sum != nil { // an earlier fork may have ended at the same numbers
		suffix += fmt.Sprintf("%08x", *sum)
	}
	if listed, err := f.m.preserveAsList(ctx, s, suffix, d.GetReason()); err != nil {
		return fmt.Errorf("keep what only this node has before the primary's data replaces it: %w", err)
	} else if listed {
		return nil
	}
	name := prefix + suffix
	switch made, err := f.m.saveOnce(ctx, s, name); {
	case err != nil && d.GetUnproven() && noSpace(err):
		f.m.cfg.Logger.Warn("there is no room to keep this node's data before a full sync replaces it", "err", err)
	case err != nil:
		return fmt.Errorf("keep this node's data before the primary's replaces it: %w", err)
	case made && d.GetUnproven():
		f.m.cfg.Logger.Warn("kept this node's data for a while before a full sync replaces it: whether the primary has all of it can't be told",
			"dir", f.m.disk.path(savesDir, name), "last_index", last, "reason", d.GetReason(), "kept_for", replacedMaxAge)
	case made:
		f.m.cfg.Logger.Error("this node has entries that the primary hasn't, and kept them before the primary's data replaces them: "+
			"look at the save, and remove it then", "dir", f.m.disk.path(savesDir, name), "last_index", last, "reason", d.GetReason())
	}
	return nil
}

// stagedMax is how long a new primary may take to keep what a full sync has brought.
const stagedMax = 5 * time.Second

// preserveStaged keeps a full sync that a new primary drops, where its log has entries that this node's own lacks. An operator may have promoted a node whose former
// primary is lost, and then nobody else has them. A failure doesn't hold up the group.
func (m *Member) preserveStaged(ctx context.Context, number uint64) {
	f, now := &follower{m: m, staged: &staging{number: number}}, m.current.Load()
	if f.readManifest() != nil || !f.staged.complete { // it can't be opened
		return
	}
	err := f.openStaged()
	if f.staged == nil || f.staged.store == nil {
		m.cfg.Logger.Error("can't open the full sync that was under way before this node became the primary", "err", err)
		return
	}
	defer f.closeStaged()
	ctx, cancel := context.WithTimeout(ctx, stagedMax)
	defer cancel()
	s := f.staged.store
	last := s.Log().State().Last
	if last <= now.Log().State().Last && !differ(sumOf(ctx, s, last), sumOf(ctx, now, last)) {
		return
	}
	name := namePrefix(s, divergedPrefix) + "staged"
	if _, err := m.saveOnce(ctx, s, name); err != nil {
		m.cfg.Logger.Error("can't keep the entries of a full sync that this node's own log lacks", "last_index", last, "err", err)
		return
	}
	m.cfg.Logger.Error("a full sync was under way before this node became the primary, and has entries that its own log lacks: look at the save, and remove it then",
		"dir", m.disk.path(savesDir, name), "last_index", last)
}

// namePrefix is how the name of such a save begins that is made of what a store has now.
func namePrefix(s *store.Store, prefix string) string {
	st := s.Log().State()
	return fmt.Sprintf("%s%d-%d-", prefix, st.LastEpoch, st.Last)
}

// saveOnce makes a save of that name, unless there is one: then an earlier process ended before the sync began.
func (m *Member) saveOnce(ctx context.Context, s *store.Store, name string) (made bool, err error) {
	if _, err := m.cfg.FS.Stat(m.disk.path(savesDir, name)); err == nil {
		return false, nil
	}
	if err := m.saver.claim(); err != nil {
		return false, err
	}
	defer m.saver.release()
	if _, err := m.dropReplaced(nil); err != nil { // one is enough
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, preserveMax)
	defer cancel()
	of, err := m.freeze(s)
	if err != nil {
		return false, err
	}
	defer of.Release()
	of.name = name
	if of.view, of.to, err = m.viewOfAll(ctx, s, of.At); err != nil {
		return false, err
	}
	if _, _, err := m.writeSave(ctx, s, of); err != nil {
		return false, errors.Join(err, m.cfg.FS.RemoveAll(m.disk.path(savesDir, savingDir)))
	}
	m.countAll()
	return true, nil
}

// viewOfAll returns the end of the log, which goes on behind the last entry shown, and a view that this needs. Nobody appends or applies meanwhile.
func (m *Member) viewOfAll(ctx context.Context, s *store.Store, at store.Applied) (*tenant.View, store.Applied, error) {
	r, err := s.Log().NewReader(at.Index + 1)
	if err != nil {
		return nil, at, err
	}
	for {
		body, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		var e replog.Entry
		if err == nil {
			err = e.Decode(body)
		}
		if err != nil {
			return nil, at, err
		}
		if at.Index, at.Epoch, at.MinRevision = e.Index, e.Epoch, max(at.MinRevision, e.MinRevision); e.Kind == replog.KindEpoch {
			at.History = string(e.Note)
		}
	}
	v, err := m.cfg.Views.Wait(ctx, at.MinRevision)
	return v, at, err
}

// keptNames returns the kept saves of a prefix.
func (m *Member) keptNames(prefix string) (list []string) {
	names, err := m.cfg.FS.List(m.disk.path(savesDir))
	if err != nil {
		return nil // there is none, or it is looked at again
	}
	for _, name := range names {
		if strings.HasPrefix(name, prefix) {
			list = append(list, name)
		}
	}
	return list
}

func (m *Member) countAll() {
	m.kept.counting.Lock()
	defer m.kept.counting.Unlock()
	names := m.keptNames(divergedPrefix)
	if temporary := m.kept.listing; temporary != nil {
		names = slices.DeleteFunc(names, func(name string) bool { return name == *temporary })
	}
	m.kept.diverged.Store(int64(len(names)))
	m.countLists()
}

// setListing names the save that a list is being made from, or none.
func (m *Member) setListing(name *string) {
	m.kept.counting.Lock()
	m.kept.listing = name
	m.kept.counting.Unlock()
	m.countAll()
}

// dropReplaced removes the saves that are kept for a while only, unless they are of what a store has now, and says whether there were any.
func (m *Member) dropReplaced(now *store.Store) (dropped bool, err error) {
	for _, name := range m.keptNames(replacedPrefix) {
		if now != nil && strings.HasPrefix(name, namePrefix(now, replacedPrefix)) {
			continue
		}
		if err := m.disk.removeSave(name); err != nil {
			return dropped, err
		}
		dropped = true
	}
	return dropped, nil
}

// roomFor returns how many bytes are free for a snapshot. Where they are too few, what was kept before an earlier full sync goes; what is kept before
// this one takes no room, since its files are those that the node still uses.
func (m *Member) roomFor(need uint64) (free uint64, enough bool) {
	look := func() bool {
		u, err := m.cfg.FS.GetDiskUsage(m.cfg.Dir)
		free = u.AvailBytes
		return err != nil || free >= need
	}
	if look() {
		return free, true
	}
	if m.saver.claim() != nil {
		return free, false
	}
	defer m.saver.release()
	dropped, err := m.dropReplaced(m.current.Load())
	if err != nil {
		m.cfg.Logger.Error("remove the data that was kept before a full sync", "err", err)
	}
	return free, dropped && look()
}

// tidyKept looks what an operator has removed, and removes what was kept long enough, or stands in the way on a disk that is short of room.
func (m *Member) tidyKept(now time.Time, short bool) {
	if now.Sub(m.kept.looked) < tidyEvery {
		return
	}
	m.kept.looked = now
	m.countAll()
	m.refreshIfDue(now)
	for _, name := range m.keptNames(replacedPrefix) {
		info, err := m.cfg.FS.Stat(m.disk.path(savesDir, name))
		if err != nil || !short && now.Sub(info.ModTime()) < replacedMaxAge || m.saver.claim() != nil {
			continue
		}
		err = m.disk.removeSave(name)
		m.saver.release()
		if err != nil {
			m.cfg.Logger.Error("remove the data that was kept before a full sync", "err", err)
			continue
		}
		m.cfg.Logger.Info("removed the data that was kept before a full sync", "dir", m.disk.path(savesDir, name), "disk_short", short)
	}
}
