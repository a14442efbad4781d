package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/store"
)

// SaveStatus returns the state of the snapshots that SAVE and BGSAVE make.
func (m *Member) SaveStatus() save.Status { return m.saves.Status() }

// BeginSave starts a snapshot for SAVE or BGSAVE in the background, and returns a channel that receives its result.
func (m *Member) BeginSave() (<-chan error, error) { return m.saves.StartSave() }

// SaveTemporary makes a temporary snapshot from which a backup is uploaded.
func (m *Member) SaveTemporary(ctx context.Context) (*save.Temporary, error) {
	return m.saves.MakeTemporary(ctx)
}

// LowOnSpace reports whether the disk has too little free space for scheduled snapshots and backups.
func (m *Member) LowOnSpace() bool { return m.saves.LowOnSpace() }

// RestoreWindow returns the earliest point in time that this node can restore, or the zero time if there is none.
func (m *Member) RestoreWindow() time.Time { return m.saves.RestoreWindow() }

// FindPointInTime prepares a point-in-time restore from this node's local snapshots and log.
func (m *Member) FindPointInTime(ctx context.Context, at time.Time) (*save.PointInTime, error) {
	return m.saves.FindPointInTime(ctx, at)
}

// NewEmptyPointInTime returns a temporary store for the rows of a point-in-time restore that another group sends.
func (m *Member) NewEmptyPointInTime() (*save.PointInTime, *store.Store, error) {
	return m.saves.NewEmptyPointInTime()
}

// CreateFetchDir creates an empty directory into which the caller downloads a backup, before calling PointInTimeFromBackup.
func (m *Member) CreateFetchDir() (string, error) { return m.saves.CreateFetchDir() }

// PointInTimeFromBackup prepares a point-in-time restore from the backup that was downloaded into CreateFetchDir. read provides the backup's
// log.
func (m *Member) PointInTimeFromBackup(ctx context.Context, read save.LogReader, at time.Time) (*save.PointInTime, error) {
	return m.saves.PointInTimeFromBackup(ctx, read, at)
}
