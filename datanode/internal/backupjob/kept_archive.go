package backupjob

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/internal/recovery/timeline"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage"
)

// keptArchive is a group's backups and archived log, without what the cluster has abandoned. Every choice of a backup by time, or as the
// newest, goes through it. It passes over only what is known to be abandoned, because a destination may be all that is left of a cluster.
type keptArchive struct {
	repo   *backup.Repo
	latest *tenant.View // The cluster's newest view, or nil if none is known.
	isLive bool         // Whether latest is a running node's view.

	groupID uint32 // 0 until a manifest has identified the group, whose folder may have been given as the destination.
	kept    timeline.Timeline
	unread  []backup.Series // The archived views that may extend kept, oldest first.
	skipped string          // The name of the newest backup that was passed over.
}

// useArchivedViews lets the archive look up the epochs that the latest view no longer lists. That may read much, so only restores do it.
func (a *keptArchive) useArchivedViews(ctx context.Context) error {
	series, err := a.repo.ListMetadataSeries(ctx, 0)
	// A group's list of epochs changes only with its epoch, so one series for each epoch is enough.
	slices.SortStableFunc(series, compareLastEpochs)
	a.unread = slices.CompactFunc(series, func(x, y backup.Series) bool { return compareLastEpochs(x, y) == 0 })
	return err
}

// find returns the backup with a name, abandoned or not. If the name is empty, it returns the newest kept backup. If all
// are abandoned, it returns the newest, whose name is then a.skipped.
func (a *keptArchive) find(ctx context.Context, name string) (backup.Backup, error) {
	named, err := a.repo.Find(ctx, name)
	if err != nil || name != "" {
		return named, err
	}
	newest, ok, err := a.newestBefore(ctx, time.UnixMilli(math.MaxInt64))
	if err == nil && !ok {
		return named, nil
	}
	return newest, err
}

// newestBefore returns the newest kept backup that was made no later than the given time.
func (a *keptArchive) newestBefore(ctx context.Context, at time.Time) (newest backup.Backup, ok bool, err error) {
	list, err := a.repo.List(ctx)
	if err != nil {
		return backup.Backup{}, false, err
	}
	for _, b := range slices.Backward(list) {
		if b.Made.After(at) {
			continue
		}
		abandoned, err := a.isAbandoned(ctx, b)
		if err != nil {
			return backup.Backup{}, false, err
		}
		if !abandoned {
			return b, true, nil
		}
		a.skipped = cmp.Or(a.skipped, b.Name)
	}
	return backup.Backup{}, false, nil
}

// isAbandoned reports whether a backup is known to have writes or metadata that the cluster has abandoned.
func (a *keptArchive) isAbandoned(ctx context.Context, b backup.Backup) (bool, error) {
	if a.latest == nil {
		return false, nil
	}
	m, err := a.repo.Manifest(ctx, b)
	if err != nil {
		return false, ignoreUnreadable(err)
	}
	if err := a.extendTimeline(ctx, m.At); err != nil {
		return false, err
	}
	if a.kept.Status(m.Epoch, m.Index) == timeline.Abandoned {
		return true, nil
	}
	if a.kept.BeginsAfter(m.Epoch) || a.groupID == 0 { // After a forced failover, or the group's removal, only the archived log can tell.
		superseded, err := a.repo.IsSuperseded(ctx, m.At)
		if err != nil || superseded {
			return superseded, err
		}
	}
	if m.Epoch >= a.latest.Claim().GetBeganRevision() {
		return false, nil
	}
	return hasAbandonedView(ctx, a.repo, b, a.latest, lineage.Promotion)
}

// extendTimeline makes the timeline reach back to a backup's epoch, if the archived views allow that.
func (a *keptArchive) extendTimeline(ctx context.Context, to backup.At) error {
	if a.groupID == 0 {
		a.groupID = timeline.GroupWithHistory(a.latest, to.History)
		a.kept = timeline.Archived(a.latest, a.groupID)
		if a.isLive {
			a.kept = timeline.Current(a.latest, a.groupID)
		}
	}
	for len(a.unread) > 0 && a.kept.BeginsAfter(to.Epoch) {
		last := len(a.unread) - 1
		if lastLogEnd(a.unread[last]).Epoch <= to.Epoch {
			return nil
		}
		if err := a.extendFromSeries(ctx, a.unread[last]); err != nil {
			return err
		}
		a.unread = a.unread[:last]
	}
	return nil
}

func (a *keptArchive) extendFromSeries(ctx context.Context, series backup.Series) error {
	var timelines []timeline.Timeline
	var epoch uint64
	for change, err := range viewsOf(ctx, a.repo, series) {
		if err != nil {
			if ignoreUnreadable(err) != nil {
				return err
			}
			break
		}
		if next := change.view.Group(a.groupID).GetEpoch(); next != epoch {
			epoch = next
			timelines = append(timelines, timeline.Archived(change.view, a.groupID))
		}
	}
	for _, earlier := range slices.Backward(timelines) {
		a.kept.Extend(earlier)
	}
	return nil
}

// logAfter returns the reader for a replay to toMS, onto a backup that newestBefore has returned.
func (a *keptArchive) logAfter(b backup.Backup, toMS int64) save.LogReader {
	return save.LogReader(a.repo.ReadEntries).UntilFork(&a.kept, b.Index, toMS)
}

// rolledBackTail returns an error if the group later had a shorter log than a replay has applied. Its data directory was then replaced by
// an older copy, and what it has written since could not be archived. series must have been listed after the replay.
func (a *keptArchive) rolledBackTail(r save.Replayed, series []backup.Series) error {
	if a.latest == nil || r.Beyond || len(series) == 0 {
		return nil
	}
	newest := slices.MaxFunc(series, compareEnds)
	end := lastLogEnd(newest)
	if end.Epoch != a.latest.Group(a.groupID).GetEpoch() || newest.StartMS <= max(r.Made.UnixMilli(), r.Last.UnixMilli()) {
		return nil
	}
	if end.AtMS < newest.StartMS || cmp.Or(cmp.Compare(end.Epoch, r.Epoch), cmp.Compare(end.Index, r.Index)) >= 0 {
		return nil
	}
	return fmt.Errorf("it has writes that the group no longer had at %s, as after a rollback of its data directory", time.UnixMilli(end.AtMS).UTC().Format(time.RFC3339))
}

// rolledBackView returns an error if the cluster has since continued from metadata that is older than a view.
func (a *keptArchive) rolledBackView(view *tenant.View) error {
	if a.latest == nil || lineage.Compare(a.latest.Claim(), view.Claim()) != lineage.Forked {
		return nil
	}
	return errors.New("the cluster was later started from older disks, which lacked the changes of that time")
}

// ignoreUnreadable returns nil for a permanent error about one object. A restore that needs the object reports it.
func ignoreUnreadable(err error) error {
	if unreadable(err) || errors.Is(err, backup.ErrColdStorage) {
		return nil
	}
	return err
}
