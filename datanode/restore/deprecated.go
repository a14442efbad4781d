package restore

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/internal/save"
)

// ownBackups implements Backups with the deprecated fields of a Config.
type ownBackups struct{ cfg Config }

// HasBackupBefore implements Backups.
func (b ownBackups) HasBackupBefore(ctx context.Context, group uint32, at time.Time) (bool, error) {
	if group != b.cfg.Group() {
		return false, nil
	}
	return b.cfg.Stored(ctx, at)
}

// FetchPointInTime implements Backups.
func (b ownBackups) FetchPointInTime(ctx context.Context, _ uint32, at time.Time, progress func(done, total uint64)) (*save.PointInTime, error) {
	if b.cfg.Download == nil {
		return b.cfg.Fetch(ctx, at, func(bytes uint64) { progress(bytes, 0) })
	}
	return b.cfg.Download(ctx, at, progress)
}
