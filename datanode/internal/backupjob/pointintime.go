package backupjob

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/internal/base/retry"
)

// openArchive returns what the backup destination has of a group. It returns errNoSchedule if there is no destination.
func (b *Scheduler) openArchive(group uint32) (*keptArchive, error) {
	schedule := b.schedule()
	if schedule == nil {
		return nil, errNoSchedule
	}
	if group == b.node.Member.GroupID() {
		repo, err := b.openRepo(schedule)
		return b.archiveIn(repo), err
	}
	repo, err := openRepo(b.cfg, schedule.Place, group)
	if err != nil {
		return nil, err
	}
	repo.Cluster = b.node.Identity.ClusterID()
	return b.archiveIn(repo), nil
}

// archiveIn judges a repository's contents by the node's own view.
func (b *Scheduler) archiveIn(repo *backup.Repo) *keptArchive {
	return &keptArchive{repo: repo, latest: b.node.Views.Current(), isLive: true}
}

// HasBackupBefore reports whether a group has a backup from which a restore to the given time can start.
func (b *Scheduler) HasBackupBefore(ctx context.Context, group uint32, at time.Time) (bool, error) {
	archive, err := b.openArchive(group)
	if errors.Is(err, errNoSchedule) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	_, ok, err := archive.newestBefore(ctx, at)
	return ok, err
}

// FetchPointInTime downloads a group's newest backup before the given time into the data directory, and prepares to
// replay the backed-up log up to that time. It calls progress once a second with the bytes downloaded.
func (b *Scheduler) FetchPointInTime(ctx context.Context, group uint32, at time.Time, progress func(done, total uint64)) (*save.PointInTime, error) {
	archive, err := b.openArchive(group)
	if err != nil {
		return nil, err
	}
	if err := b.checkNotTakenOverAt(ctx, archive.repo, at); err != nil {
		return nil, err
	}
	if err := archive.useArchivedViews(ctx); err != nil {
		return nil, err
	}
	found, ok, err := archive.newestBefore(ctx, at)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, fmt.Errorf("%w: the backups before it have been pruned, or have writes that the group has since lost", save.ErrNotRestorable)
	}
	err = archive.checkForcedFailover(ctx, found, at)
	if errors.Is(err, errMayBeLost) {
		return nil, fmt.Errorf("%w: %w", save.ErrNotRestorable, err)
	}
	if err != nil {
		return nil, err
	}
	dir, err := b.node.Member.CreateFetchDir()
	if err != nil {
		return nil, err
	}
	p := new(backup.Progress)
	stopReports := retry.Every(ctx, time.Second, func() { progress(uint64(p.Done.Load()), uint64(p.Total.Load())) })
	_, err = archive.repo.Fetch(ctx, found, dir, p)
	stopReports()
	if err == nil {
		var pointInTime *save.PointInTime
		if pointInTime, err = b.node.Member.PointInTimeFromBackup(ctx, archive.logAfter(found, at.UnixMilli()), at); err == nil {
			if group != b.node.Member.GroupID() {
				pointInTime.MarkFromOtherGroup()
			}
			return pointInTime, nil
		}
	}
	return nil, errors.Join(err, b.cfg.Machine.RemoveAll(dir))
}
