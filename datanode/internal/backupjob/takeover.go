package backupjob

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/internal/cluster/drill"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Takeover is a promotion that may have been a drill. FetchResult describes the fields. The zero value means none.
type Takeover struct {
	PromotedAt, CutOffAt time.Time
	ContinuedAt          string
}

// FindTakeover returns the promotion that last took the destination over, unless the cluster has failed back since. A drill's marker looks
// like any other. Only backups at the next destination show that the real cluster went on, and ContinuedAt names that destination if f asks
// for a time after the cut-off.
func (f *Fetch) FindTakeover(ctx context.Context) (Takeover, error) {
	marker, err := f.lastPromotion(ctx)
	if err != nil || marker == (backup.Promotion{}) {
		return Takeover{}, err
	}
	report, failedBack, err := f.readPromotion(ctx, marker)
	if err != nil {
		return Takeover{}, err
	}
	found := Takeover{PromotedAt: time.UnixMilli(marker.AtMS), CutOffAt: f.cutOffTime(marker, report)}
	next := drill.NextDestination(f.Place)
	hasContinued := f.hasBackupsAt(ctx, next)
	if failedBack && !hasContinued {
		return Takeover{}, ctx.Err()
	}
	asksForEarlier := !f.At.IsZero() && !f.At.After(found.CutOffAt)
	if hasContinued && !asksForEarlier && !f.isByName() {
		found.ContinuedAt = next
	}
	return found, ctx.Err()
}

// lastPromotion returns the latest marker in any group's folder, or the zero value.
func (f *Fetch) lastPromotion(ctx context.Context) (last backup.Promotion, err error) {
	repos, err := f.reposOfAllGroups(ctx)
	if err != nil {
		return last, err
	}
	for _, repo := range repos {
		marker, err := repo.LastPromotion(ctx)
		if err != nil {
			return last, fmt.Errorf("%s: %w", f.Place, err)
		}
		if marker.AtMS > last.AtMS {
			last = marker
		}
	}
	return last, nil
}

// readPromotion looks for a promotion in the archived views. It returns its report, or nil if no readable view has it, and whether the
// cluster has switched to another region since.
func (f *Fetch) readPromotion(ctx context.Context, marker backup.Promotion) (report *atollpb.RegionPromotion, failedBack bool, err error) {
	all, err := f.seriesOfAllGroups(ctx)
	if err != nil {
		return nil, false, err
	}
	// A switch changes the epochs, so one series for each epoch is enough. The newest is the least likely to need a former key.
	all = slices.DeleteFunc(all, func(s *groupSeries) bool { return lastLogEnd(s.Series).Epoch < marker.Revision })
	slices.SortStableFunc(all, func(a, b *groupSeries) int {
		return cmp.Or(compareLastEpochs(b.Series, a.Series), compareEnds(b.Series, a.Series))
	})
	all = slices.CompactFunc(all, func(a, b *groupSeries) bool { return a.repo == b.repo && compareLastEpochs(a.Series, b.Series) == 0 })
	for _, series := range all {
		for change, err := range viewsOf(ctx, series.repo, series.Series) {
			if ignoreUnreadable(err) != nil {
				return nil, false, err
			}
			if err != nil {
				break
			}
			if latestPromotion(change.view) != marker {
				continue
			}
			report = change.view.Cluster().GetRegions().GetPromotion()
			if region.Active(change.view.Cluster()) != report.GetRegion() {
				return report, true, nil
			}
		}
	}
	return report, false, nil
}

// cutOffTime returns the time up to which the promoted region had every write of f's group, or the zero time if that is unknown.
func (f *Fetch) cutOffTime(marker backup.Promotion, report *atollpb.RegionPromotion) time.Time {
	if report == nil { // Views are archived before entries, so nothing of that region supersedes the former one's.
		return time.UnixMilli(marker.AtMS)
	}
	for _, g := range report.GetGroups() {
		if g.GetId() == max(f.Group, placement.FirstGroup) && g.GetReachedMs() != 0 {
			return time.UnixMilli(min(g.GetReachedMs(), marker.AtMS))
		}
	}
	return time.Time{}
}

// hasBackupsAt returns false for a destination that can't be read, since it usually doesn't exist.
func (f *Fetch) hasBackupsAt(ctx context.Context, destination string) bool {
	repo, err := openRepo(f.Config, destination, placement.FirstGroup)
	if err != nil {
		return false
	}
	list, err := repo.List(ctx)
	return err == nil && len(list) > 0
}
