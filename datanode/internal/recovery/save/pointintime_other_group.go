package save

import (
	"errors"
	"fmt"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
)

// MarkFromOtherGroup tells p that its backup is another group's. The node's own log then says nothing about where that group's
// log ends, so Open fails unless the archived log continues past the target time.
func (p *PointInTime) MarkFromOtherGroup() { p.end = unknownLogEnd() }

// NewEmptyPointInTime returns a PointInTime and its store, which is empty and writable. The caller fills the store with the rows that
// another group sends, and must not call Open.
func (m *Manager) NewEmptyPointInTime() (*PointInTime, *store.Store, error) {
	p, dir := &PointInTime{m: m}, m.restorePath(restoreStoreDir)
	err := errors.Join(m.cfg.FS.RemoveAll(m.restorePath()), m.cfg.FS.MkdirAll(dir, 0o700))
	if err == nil {
		// A failed store returns errors, which end the restore.
		o := m.restoreOptions(dir, func(err error) { m.cfg.Logger.Error("the temporary store of a restore has failed", "err", err) })
		o.Paused = func(uint64) bool { return true } // The sweeper must not delete expired keys while their rows are being copied.
		p.store, err = store.Create(o, replog.Start{})
	}
	if err == nil {
		err = p.store.BeginEpoch(1, "restore", 0)
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("create the store for a point-in-time restore: %w", err), p.Close())
	}
	return p, p.store, nil
}
