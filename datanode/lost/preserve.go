package lost

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// What only this node has is kept before the primary's data replaces it (P7): as a list of the lost writes where the last common entry can be found
// (build.go), and else as a save of all rows. Where the two logs are known to differ, the save is named diverged, and stays until an operator removes
// it. Where that can't be told, since the primary's log begins after this node's last entry, it is named replaced, and goes by itself: mostly it holds
// nothing of its own.
const (
	divergedPrefix = "diverged-"
	replacedPrefix = "replaced-"
	replacedMaxAge = 72 * time.Hour
	tidyEvery      = 10 * time.Second
	preserveMax    = time.Minute // for the view that the last entries need; then it is tried again
)

// Preserve keeps what a store has, if the source's decision costs it entries that the cluster may not have. That may be the store of a full sync which isn't current
// yet: where the former primary is lost, nobody else may have its last entries.
func (m *Manager) Preserve(ctx context.Context, s *store.Store, d *atollpb.FollowDecision) error {
	cut := d.GetAction() == atollpb.FollowAction_FOLLOW_ACTION_CUT
	if s == nil || !cut && !d.GetDiverged() && !d.GetUnproven() {
		return nil
	}
	if err := s.Damaged(); err != nil {
		m.cfg.Logger.Error("this node's damaged data can't be kept before it is replaced", "reason", d.GetReason(), "err", err)
		return nil
	}
	prefix := divergedPrefix
	if d.GetUnproven() {
		prefix = replacedPrefix
	}
	last, suffix := s.Log().State().Last, namePrefix(s, "")
	if sum := EntryChecksum(ctx, s, last); sum != nil { // an earlier fork may have ended at the same numbers
		suffix += fmt.Sprintf("%08x", *sum)
	}
	if listed, err := m.preserveAsList(ctx, s, suffix, d.GetReason()); err != nil {
		return fmt.Errorf("keep what only this node has before the primary's data replaces it: %w", err)
	} else if listed {
		return nil
	}
	name := prefix + suffix
	switch made, err := m.saveOnce(ctx, s, name); {
	case err != nil && d.GetUnproven() && diskfile.IsNoSpace(err):
		m.cfg.Logger.Warn("there is no room to keep this node's data before a full sync replaces it", "err", err)
	case err != nil:
		return fmt.Errorf("keep this node's data before the primary's replaces it: %w", err)
	case made && d.GetUnproven():
		m.cfg.Logger.Warn("kept this node's data for a while before a full sync replaces it: whether the primary has all of it can't be told",
			"dir", m.cfg.Saves.Path(name), "last_index", last, "reason", d.GetReason(), "kept_for", replacedMaxAge)
	case made:
		m.cfg.Logger.Error("this node has entries that the primary hasn't, and kept them before the primary's data replaces them: "+
			"look at the save, and remove it then", "dir", m.cfg.Saves.Path(name), "last_index", last, "reason", d.GetReason())
	}
	return nil
}

// namePrefix is how the name of such a save begins that is made of what a store has now.
func namePrefix(s *store.Store, prefix string) string {
	st := s.Log().State()
	return fmt.Sprintf("%s%d-%d-", prefix, st.LastEpoch, st.Last)
}

// saveOnce makes a save of that name, unless there is one: then an earlier process ended before the sync began.
func (m *Manager) saveOnce(ctx context.Context, s *store.Store, name string) (made bool, err error) {
	if _, err := m.cfg.FS.Stat(m.cfg.Saves.Path(name)); err == nil {
		return false, nil
	}
	if err := m.cfg.Saves.Claim(); err != nil {
		return false, err
	}
	defer m.cfg.Saves.Release()
	if _, err := m.dropReplaced(nil); err != nil { // one is enough
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, preserveMax)
	defer cancel()
	if err := m.cfg.Saves.SaveWholeLog(ctx, s, name); err != nil {
		return false, err
	}
	m.countAll()
	return true, nil
}

func (m *Manager) countAll() {
	m.counting.Lock()
	defer m.counting.Unlock()
	names := m.cfg.Saves.Names(divergedPrefix)
	if temporary := m.listing; temporary != nil {
		names = slices.DeleteFunc(names, func(name string) bool { return name == *temporary })
	}
	m.diverged.Store(int64(len(names)))
	m.countLists()
}

// setListing names the save that a list is being made from, or none.
func (m *Manager) setListing(name *string) {
	m.counting.Lock()
	m.listing = name
	m.counting.Unlock()
	m.countAll()
}

// dropReplaced removes the saves that are kept for a while only, unless they are of what a store has now, and says whether there were any.
func (m *Manager) dropReplaced(now *store.Store) (dropped bool, err error) {
	for _, name := range m.cfg.Saves.Names(replacedPrefix) {
		if now != nil && strings.HasPrefix(name, namePrefix(now, replacedPrefix)) {
			continue
		}
		if err := m.cfg.Saves.Remove(name); err != nil {
			return dropped, err
		}
		dropped = true
	}
	return dropped, nil
}

// MakeRoom returns how many bytes are free for a snapshot. Where they are too few, what was kept before an earlier full sync goes; what is kept before
// this one takes no room, since its files are those that the node still uses.
func (m *Manager) MakeRoom(need uint64) (free uint64, enough bool) {
	fits := func() bool {
		u, err := m.cfg.FS.GetDiskUsage(m.cfg.Dir)
		free = u.AvailBytes
		return err != nil || free >= need
	}
	if fits() {
		return free, true
	}
	if m.cfg.Saves.Claim() != nil {
		return free, false
	}
	defer m.cfg.Saves.Release()
	dropped, err := m.dropReplaced(m.cfg.Store())
	if err != nil {
		m.cfg.Logger.Error("remove the data that was kept before a full sync", "err", err)
	}
	return free, dropped && fits()
}

// Tidy notices what an operator has removed, and removes what was kept long enough, or stands in the way on a disk that is short of room.
func (m *Manager) Tidy(now time.Time, short bool) {
	if now.Sub(m.tidied) < tidyEvery {
		return
	}
	m.tidied = now
	m.countAll()
	m.refreshIfDue(now)
	for _, name := range m.cfg.Saves.Names(replacedPrefix) {
		info, err := m.cfg.FS.Stat(m.cfg.Saves.Path(name))
		if err != nil || !short && now.Sub(info.ModTime()) < replacedMaxAge || m.cfg.Saves.Claim() != nil {
			continue
		}
		err = m.cfg.Saves.Remove(name)
		m.cfg.Saves.Release()
		if err != nil {
			m.cfg.Logger.Error("remove the data that was kept before a full sync", "err", err)
			continue
		}
		m.cfg.Logger.Info("removed the data that was kept before a full sync", "dir", m.cfg.Saves.Path(name), "disk_short", short)
	}
}

// PreserveStaged saves the store of an unfinished full sync whose last entries this node's own log lacks. A failure is
// only logged, so that it doesn't hold up the new primary.
func (m *Manager) PreserveStaged(ctx context.Context, s *store.Store) {
	name, last := namePrefix(s, divergedPrefix)+"staged", s.Log().State().Last
	if _, err := m.saveOnce(ctx, s, name); err != nil {
		m.cfg.Logger.Error("can't keep the entries of a full sync that this node's own log lacks", "last_index", last, "err", err)
		return
	}
	m.cfg.Logger.Error("a full sync was under way before this node became the primary, and has entries that its own log lacks: look at the save, and remove it then",
		"dir", m.cfg.Saves.Path(name), "last_index", last)
}
