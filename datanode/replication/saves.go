package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/internal/save"
)

// Saves returns the state of this node's requested saves.
func (m *Member) Saves() save.Status { return m.saves.Status() }

// BeginSave starts a save in the background, and returns a channel that receives its result. See [save.Manager.Begin].
func (m *Member) BeginSave() (<-chan error, error) { return m.saves.Begin() }

// SaveAside makes a temporary save for a backup. See [save.Manager.MakeTemporary].
func (m *Member) SaveAside(ctx context.Context) (*save.Temporary, error) {
	return m.saves.MakeTemporary(ctx)
}

// ShortOfRoom reports whether the disk has too little free space for scheduled and temporary saves.
func (m *Member) ShortOfRoom() bool { return m.saves.LowOnSpace() }

// RestoreWindow returns the earliest point in time that this node can restore, or the zero time if there is none.
func (m *Member) RestoreWindow() time.Time { return m.saves.RestoreWindow() }

// Past prepares a point-in-time restore from this node's saves and log. See [save.Manager.At].
func (m *Member) Past(ctx context.Context, at time.Time) (*save.PointInTime, error) {
	return m.saves.At(ctx, at)
}

// FetchDir creates an empty directory into which the caller downloads a backup's save for PastOf.
func (m *Member) FetchDir() (string, error) { return m.saves.FetchDir() }

// PastOf prepares a point-in-time restore from the save in FetchDir and the log that read provides.
func (m *Member) PastOf(ctx context.Context, read save.LogReader, at time.Time) (*save.PointInTime, error) {
	return m.saves.FetchedAt(ctx, read, at)
}
