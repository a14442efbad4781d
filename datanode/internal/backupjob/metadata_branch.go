package backupjob

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// groupSeries is a series of archived views together with its group's repository.
type groupSeries struct {
	backup.Series
	repo *backup.Repo
}

// latestView returns the last archived view of the branch on which the cluster has continued. It returns nil if none can be read, and
// for a fetch by name, which needs none.
//
// That is normally the end of the series that ends last. But a replaced region may have archived its views later, and clocks differ. So
// the series with the highest epoch takes precedence if its view descends from the other, or has replaced it. The epoch alone can't
// decide, because it goes back when a cluster starts from older disks.
func (f *Fetch) latestView(ctx context.Context) (latest *tenant.View, err error) {
	if f.isByName() {
		return latest, nil
	}
	all, err := f.seriesOfAllGroups(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(all, func(a, b *groupSeries) int { return compareEnds(a.Series, b.Series) })
	all, latest, err = trimUnreadable(ctx, all)
	if err != nil || latest == nil {
		return nil, err
	}
	lastEpoch := lastLogEnd(all[len(all)-1].Series).Epoch
	higher := slices.DeleteFunc(all, func(s *groupSeries) bool { return lastLogEnd(s.Series).Epoch <= lastEpoch })
	slices.SortStableFunc(higher, func(a, b *groupSeries) int { return compareLastEpochs(a.Series, b.Series) })
	_, highest, err := trimUnreadable(ctx, higher)
	if highest != nil && succeeds(highest, latest) {
		latest = highest
	}
	return latest, err
}

// trimUnreadable removes the series without a readable view from the end of a list, such as those with a newer encryption key. It also
// returns the last view of the remaining list, or nil if that is empty.
func trimUnreadable(ctx context.Context, list []*groupSeries) (rest []*groupSeries, last *tenant.View, err error) {
	for i, series := range slices.Backward(list) {
		last, err = lastViewOf(ctx, series.repo, series.Series)
		if err != nil || last != nil {
			return list[:i+1], last, err
		}
	}
	return nil, nil, nil
}

// succeeds reports whether a view is known to descend from another, or to have replaced it.
func succeeds(view, other *tenant.View) bool {
	relation := lineage.Compare(other.Claim(), view.Claim())
	return relation.KnowsMore() && relation != lineage.Forked
}

func (f *Fetch) seriesOfAllGroups(ctx context.Context) ([]*groupSeries, error) {
	repos, err := f.reposOfAllGroups(ctx)
	if err != nil {
		return nil, err
	}
	var all []*groupSeries
	for _, repo := range repos {
		list, err := repo.ListMetadataSeries(ctx, 0)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Place, err)
		}
		for _, series := range list {
			all = append(all, &groupSeries{series, repo})
		}
	}
	return all, nil
}

func (f *Fetch) reposOfAllGroups(ctx context.Context) ([]*backup.Repo, error) {
	root, err := openRepo(f.Config, f.Place, placement.FirstGroup)
	if err != nil {
		return nil, err
	}
	others, err := root.OtherGroups(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Place, err)
	}
	repos := []*backup.Repo{root}
	for _, group := range others {
		repo, err := openRepo(f.Config, f.Place, group)
		if err != nil {
			return nil, err
		}
		repos = append(repos, repo)
	}
	return repos, nil
}

// branchEnd says where the cluster has left a branch of the metadata. Both fields have their highest values if it hasn't.
type branchEnd struct {
	revision uint64 // The last revision that the cluster has kept.
	atMS     int64  // When the next lineage began, in Unix milliseconds.
}

// branchEndOf returns where latest, which may be nil, has left the branch of a view for one of the given causes.
func branchEndOf(latest, view *tenant.View, causes ...atollpb.SegmentCause) branchEnd {
	open := branchEnd{math.MaxUint64, math.MaxInt64}
	if latest == nil || latest.Cluster().GetMetadataHistoryId() == view.Cluster().GetMetadataHistoryId() {
		return open
	}
	fork, known := lineage.ForkRevision(latest.Claim(), view.Claim())
	if !known {
		return open
	}
	for _, segment := range latest.Claim().GetSegments() {
		if segment.AfterRevision < fork || segment.Cause == lineage.Election {
			continue
		}
		if !slices.Contains(causes, segment.Cause) {
			break
		}
		return branchEnd{fork, segment.BeganMs}
	}
	return open
}

// abandons reports whether a view, which a node had at a time in Unix milliseconds, has lost changes or was outdated by then.
func (e branchEnd) abandons(view *tenant.View, seenMS int64) bool {
	return view.Revision() > e.revision || seenMS > e.atMS
}

// hasAbandonedView reports whether latest, which may be nil, has abandoned the metadata in a backup for one of the given causes.
func hasAbandonedView(ctx context.Context, repo *backup.Repo, b backup.Backup, latest *tenant.View, causes ...atollpb.SegmentCause) (bool, error) {
	hasCause := func(s *atollpb.Segment) bool { return slices.Contains(causes, s.Cause) }
	if latest == nil || !slices.ContainsFunc(latest.Claim().GetSegments(), hasCause) {
		return false, nil
	}
	view, err := viewOf(ctx, repo, b)
	if err != nil {
		return false, ignoreUnreadable(err)
	}
	return branchEndOf(latest, view, causes...).abandons(view, b.Made.UnixMilli()), nil
}
