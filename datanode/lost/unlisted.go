package lost

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A node can have lost writes that are in no list: it may not have rejoined its group yet, or may have only a save of them. A restore
// must not look complete then.

const (
	listedWait = 3 * time.Second // How long a restore waits for a list that is about to be built.
	listedPoll = 100 * time.Millisecond
)

var errNotListed = errors.New("this node is still rejoining its group, and has not listed its lost writes yet")

// awaitListed waits briefly until this node's log has no entries that the primary lacks, or until those entries are preserved.
func (m *Manager) awaitListed(ctx context.Context) error {
	deadline := time.Now().Add(listedWait)
	for {
		listed, err := m.isListed(ctx)
		switch {
		case listed:
			return nil
		case time.Now().Before(deadline) && retry.Sleep(ctx, listedPoll):
		case err != nil:
			return fmt.Errorf("compare this node's log with the primary's: %w", err)
		default:
			return errNotListed
		}
	}
}

func (m *Manager) isListed(ctx context.Context) (bool, error) {
	s := m.cfg.Store()
	if s == nil || m.isPreserved(s) {
		return true, nil
	}
	last, ok := positionIn(ctx, s, s.Log().State().Last)
	if !ok { // The log is empty or damaged, so no list can be built from it.
		return true, nil
	}
	primary, err := m.dialPrimary()
	if err != nil {
		return false, err
	}
	return primary.has(ctx, last)
}

// isPreserved reports whether PreserveDivergedData has dealt with the log of s as it is now.
func (m *Manager) isPreserved(s *store.Store) bool {
	if end := m.preservedEnd.Load(); end != nil && *end == namePrefix(s, "") {
		return true
	}
	return len(m.cfg.Saves.ListByPrefix(namePrefix(s, lostPrefix))) > 0 // An earlier process has built the list.
}

// describeUnlistedSaves describes each save of lost writes that none of the lists refers to, as an incomplete list without keys.
func (m *Manager) describeUnlistedSaves(lists []*atollpb.LostList) (unlisted []*atollpb.LostList) {
	for _, name := range m.cfg.Saves.ListByPrefix(divergedPrefix) {
		path := m.cfg.Saves.Path(name)
		if slices.ContainsFunc(lists, func(l *atollpb.LostList) bool { return l.GetSave() == path }) {
			continue
		}
		info, err := m.cfg.FS.Stat(path)
		if err != nil { // It has just been removed.
			continue
		}
		unlisted = append(unlisted, &atollpb.LostList{Name: name, MadeMs: info.ModTime().UnixMilli(), Reason: "the lost writes could not be listed", Save: path})
	}
	return unlisted
}
