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

// Data that only this node has is preserved before the primary's data replaces it (guarantee P7). If the last entry
// that both logs share can be found, the result is a list of the lost writes. Otherwise it is a save (an on-disk
// snapshot) of all rows, with one of two name prefixes:
//
//   - "diverged-" if the logs are known to differ. The save stays until an operator removes it.
//   - "replaced-" if the logs can't be compared, because the primary's log begins after this node's last entry. Such a
//     save usually holds nothing that the primary lacks, so it is removed after replacedMaxAge.
const (
	divergedPrefix = "diverged-"
	replacedPrefix = "replaced-"
	replacedMaxAge = 72 * time.Hour
	tidyEvery      = 10 * time.Second
	// Timeout of a save, including the wait for the view that its entries need. The follower retries after it.
	preserveMax = time.Minute
)

// PreserveDivergedData keeps a copy of the data in s if the primary's decision d, a truncation or a full sync, would discard
// entries that the cluster may not have. s may also be the store of an unfinished full sync. If the former primary is
// gone, that store may have the only copy of the last entries.
func (m *Manager) PreserveDivergedData(ctx context.Context, s *store.Store, d *atollpb.FollowDecision) error {
	err := m.preserve(ctx, s, d)
	if err == nil && s != nil {
		m.preservedEnd.Store(new(namePrefix(s, "")))
	}
	return err
}

func (m *Manager) preserve(ctx context.Context, s *store.Store, d *atollpb.FollowDecision) error {
	cut := d.GetAction() == atollpb.FollowAction_FOLLOW_ACTION_CUT
	if s == nil || !cut && !d.GetDiverged() && !d.GetUnproven() {
		return nil
	}
	if err := s.FirstCorruption(); err != nil {
		m.cfg.Logger.Error("this node's damaged data can't be kept before it is replaced", "reason", d.GetReason(), "err", err)
		return nil
	}
	m.awaitFailover(ctx, d.GetEpoch())
	prefix := divergedPrefix
	if d.GetUnproven() {
		prefix = replacedPrefix
	}
	last, suffix := s.Log().State().Last, namePrefix(s, "")
	// Add the checksum, because the writes lost in an earlier failover may have ended at the same epoch and index.
	if sum := EntryChecksum(ctx, s, last); sum != nil {
		suffix += fmt.Sprintf("%08x", *sum)
	}
	if listed, err := m.preserveAsList(ctx, s, suffix, d.GetReason(), d.GetEpoch()); err != nil {
		return fmt.Errorf("preserve the writes that only this node has: %w", err)
	} else if listed {
		return nil
	}
	name := prefix + suffix
	switch made, err := m.saveIfMissing(ctx, s, name); {
	case err != nil && d.GetUnproven() && diskfile.IsNoSpace(err):
		m.cfg.Logger.Warn("there is no disk space to keep this node's data before a full sync replaces it", "err", err)
	case err != nil:
		return fmt.Errorf("save this node's data before the primary's replaces it: %w", err)
	case made && d.GetUnproven():
		m.cfg.Logger.Warn("saved this node's data temporarily before a full sync replaces it, because the primary may lack some of it",
			"dir", m.cfg.Saves.Path(name), "last_index", last, "reason", d.GetReason(), "kept_for", replacedMaxAge)
	case made:
		m.cfg.Logger.Error("this node has entries that the primary lacks, and saved them before the primary's data replaces them: "+
			"inspect the save, then remove it", "dir", m.cfg.Saves.Path(name), "last_index", last, "reason", d.GetReason())
	}
	return nil
}

// namePrefix returns prefix followed by the epoch and index of the last entry in the log of s. The names of the saves
// that preserve this state begin with it.
func namePrefix(s *store.Store, prefix string) string {
	st := s.Log().State()
	return fmt.Sprintf("%s%d-%d-", prefix, st.LastEpoch, st.Last)
}

// saveIfMissing makes a save with the given name, unless an earlier attempt has already made it.
func (m *Manager) saveIfMissing(ctx context.Context, s *store.Store, name string) (made bool, err error) {
	if _, err := m.cfg.FS.Stat(m.cfg.Saves.Path(name)); err == nil {
		return false, nil
	}
	if err := m.cfg.Saves.ClaimDir(); err != nil {
		return false, err
	}
	defer m.cfg.Saves.ReleaseDir()
	// Keep at most one snapshot that was only taken as a precaution before a full sync.
	if _, err := m.dropPrecautionSaves(nil); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, preserveMax)
	defer cancel()
	if err := m.cfg.Saves.SaveWithUnappliedLog(ctx, s, name); err != nil {
		return false, err
	}
	m.Recount()
	return true, nil
}

// Recount updates the numbers of lost keys and diverged saves from the disk.
func (m *Manager) Recount() {
	m.counting.Lock()
	defer m.counting.Unlock()
	names := m.cfg.Saves.ListByPrefix(divergedPrefix)
	names = slices.DeleteFunc(names, func(name string) bool { return name == m.listing })
	m.diverged.Store(int64(len(names)))
	m.refreshKeyCount()
}

// setListSource records the name of the save from which a list is being built, or "" when that is done.
func (m *Manager) setListSource(name string) {
	m.counting.Lock()
	m.listing = name
	m.counting.Unlock()
	m.Recount()
}

// dropPrecautionSaves removes the snapshots that were only taken as a precaution before a full sync (prefix "replaced-"), and
// reports whether it removed any. If the parameter now is not nil, snapshots of that store's current state are spared.
func (m *Manager) dropPrecautionSaves(now *store.Store) (dropped bool, err error) {
	for _, name := range m.cfg.Saves.ListByPrefix(replacedPrefix) {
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

// MakeRoomForFullSync returns the disk's free bytes, and whether a full sync of need bytes fits. If it doesn't fit, MakeRoomForFullSync first
// removes the precautionary snapshots from earlier full syncs. The snapshot taken for the current full sync stays: it
// shares its files with the live store, so removing it would free nothing.
func (m *Manager) MakeRoomForFullSync(need uint64) (free uint64, enough bool) {
	fits := func() bool {
		u, err := diskfile.Usage(m.cfg.FS, m.cfg.Dir)
		free = u.AvailBytes
		return err != nil || free >= need
	}
	if fits() {
		return free, true
	}
	if m.cfg.Saves.ClaimDir() != nil {
		return free, false
	}
	defer m.cfg.Saves.ReleaseDir()
	dropped, err := m.dropPrecautionSaves(m.cfg.Store())
	if err != nil {
		m.cfg.Logger.Error("remove the data that was kept before a full sync", "err", err)
	}
	return free, dropped && fits()
}

// RunMaintenance does the periodic work, at most every tidyEvery. It recounts the lists of lost writes and the snapshots, which
// an operator may have removed. When due, it asks the primary which listed keys have changed. It removes the expired
// precautionary snapshots from earlier full syncs. The second parameter, which says that the disk is full, is ignored:
// such a snapshot may be the only copy of some writes.
func (m *Manager) RunMaintenance(now time.Time, _ bool) {
	if now.Sub(m.tidied) < tidyEvery {
		return
	}
	m.tidied = now
	m.Recount()
	m.markChangedKeysIfDue(now)
	for _, name := range m.cfg.Saves.ListByPrefix(replacedPrefix) {
		info, err := m.cfg.FS.Stat(m.cfg.Saves.Path(name))
		if err != nil {
			continue
		}
		age := m.cfg.Options(m.cfg.Dir).Retention.Trusted(now, replacedMaxAge).Sub(info.ModTime())
		if age < replacedMaxAge || m.cfg.Saves.ClaimDir() != nil {
			continue
		}
		err = m.cfg.Saves.Remove(name)
		m.cfg.Saves.ReleaseDir()
		if err != nil {
			m.cfg.Logger.Error("remove the data that was kept before a full sync", "err", err)
			continue
		}
		m.cfg.Logger.Info("removed the data that was kept before a full sync", "dir", m.cfg.Saves.Path(name))
	}
}

// PreserveStaged takes a snapshot of s, the store of an unfinished full sync. It is called if s has entries that this
// node's own log lacks. A failure is only logged, so that it doesn't keep this node from becoming the primary.
func (m *Manager) PreserveStaged(ctx context.Context, s *store.Store) {
	name, last := namePrefix(s, divergedPrefix)+"staged", s.Log().State().Last
	if _, err := m.saveIfMissing(ctx, s, name); err != nil {
		m.cfg.Logger.Error("can't keep the entries of a full sync that this node's own log lacks", "last_index", last, "err", err)
		return
	}
	m.cfg.Logger.Error("a full sync was under way before this node became the primary, and has entries that its own log lacks: inspect the save, then remove it",
		"dir", m.cfg.Saves.Path(name), "last_index", last)
}
