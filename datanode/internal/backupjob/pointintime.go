package backupjob

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/internal/save"
	"github.com/atolldb/atoll/internal/retry"
)

// backupBefore returns a group's newest backup that was made no later than the given time. repo is nil if there is no
// such backup.
func (b *Scheduler) backupBefore(ctx context.Context, group uint32, at time.Time) (repo *backup.Repo, found backup.Backup, err error) {
	schedule := b.schedule()
	if schedule == nil {
		return nil, found, nil
	}
	if group == b.node.Member.GroupID() {
		repo, err = b.openRepo(schedule)
	} else if repo, err = openRepo(b.cfg, schedule.Place, group); err == nil {
		repo.Cluster = b.node.Identity.ClusterID()
	}
	if err != nil {
		return nil, found, err
	}
	found, ok, err := newestBefore(ctx, repo, at)
	if !ok {
		repo = nil
	}
	return repo, found, err
}

// newestBefore returns the newest backup in repo that was made no later than the given time, and that no promotion had abandoned by then.
func newestBefore(ctx context.Context, repo *backup.Repo, at time.Time) (b backup.Backup, ok bool, err error) {
	list, err := repo.List(ctx)
	for _, one := range slices.Backward(list) {
		if one.Made.After(at) {
			continue
		}
		abandoned, err := repo.IsAbandoned(ctx, one, at)
		if err != nil {
			return b, false, err
		}
		if !abandoned {
			return one, true, nil
		}
	}
	return b, false, err
}

// HasBackupBefore reports whether a group has a backup from which a restore to the given time can start.
func (b *Scheduler) HasBackupBefore(ctx context.Context, group uint32, at time.Time) (bool, error) {
	repo, _, err := b.backupBefore(ctx, group, at)
	return repo != nil, err
}

// FetchPointInTime downloads a group's newest backup before the given time into the data directory, and prepares to
// replay the backed-up log up to that time. It calls progress once a second with the bytes downloaded.
func (b *Scheduler) FetchPointInTime(ctx context.Context, group uint32, at time.Time, progress func(done, total uint64)) (*save.PointInTime, error) {
	repo, found, err := b.backupBefore(ctx, group, at)
	if err != nil {
		return nil, err
	}
	if repo == nil {
		return nil, errors.New("the backup that this point-in-time restore would start from no longer exists")
	}
	dir, err := b.node.Member.CreateFetchDir()
	if err != nil {
		return nil, err
	}
	p := new(backup.Progress)
	stopReports := retry.Every(ctx, time.Second, func() { progress(uint64(p.Done.Load()), uint64(p.Total.Load())) })
	_, err = repo.Fetch(ctx, found, dir, p)
	stopReports()
	if err == nil {
		var pointInTime *save.PointInTime
		if pointInTime, err = b.node.Member.PointInTimeFromBackup(ctx, repo.ReadEntries, at); err == nil {
			if group != b.node.Member.GroupID() {
				pointInTime.MarkFromOtherGroup()
			}
			return pointInTime, nil
		}
	}
	return nil, errors.Join(err, b.cfg.Machine.RemoveAll(dir))
}
