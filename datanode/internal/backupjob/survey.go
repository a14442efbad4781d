package backupjob

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// Survey is what a backup destination has of a whole cluster.
type Survey struct {
	View     *tenant.View       // The metadata that a restore would begin with.
	History  string             // Identifies the log of the group whose backups are in the destination's root.
	Archives map[uint32]Archive // By group. A group that has no backup is missing.
}

// Archive describes what a restore of one group would read.
type Archive struct {
	Backup string
	Until  time.Time // The point in time that the restore reaches, unless objects are damaged or the log has forked.
	HasGap bool      // Whether a gap in the archived log ends the restore early.
}

// Plan lists what Run would restore for each group, without downloading any data.
func (f *Fetch) Plan(ctx context.Context) (s Survey, err error) {
	latest, err := f.latestView(ctx)
	if err != nil {
		return s, err
	}
	archive, err := f.openArchive(ctx, placement.FirstGroup, latest)
	if err != nil {
		return s, err
	}
	root := archive.repo
	b, err := f.findBackup(ctx, archive)
	if err != nil {
		return s, fmt.Errorf("%s: %w", f.Place, err)
	}
	manifest, err := root.Manifest(ctx, b)
	if err != nil {
		return s, err
	}
	search := viewSearch{repo: root, latest: latest, knownMS: b.Made.UnixMilli(), atMS: math.MaxInt64}
	if !f.At.IsZero() {
		search.atMS = f.At.UnixMilli()
	}
	if search.view, err = viewOf(ctx, root, b); err != nil {
		return s, err
	}
	if err := search.runFromBackup(ctx); err != nil {
		return s, err
	}
	if err := search.searchOtherGroupArchives(ctx, f, placement.FirstGroup, search.atMS); err != nil {
		return s, err
	}
	s = Survey{View: search.view, History: manifest.History, Archives: map[uint32]Archive{}}
	for g := range s.View.Groups() {
		if g.HistoryId == "" {
			continue
		}
		if a, err := f.planGroup(ctx, g.Id, &search); err == nil {
			s.Archives[g.Id] = a
		} else if !errors.Is(err, backup.ErrNotFound) {
			return s, fmt.Errorf("group %d: %w", g.Id, err)
		}
	}
	return s, nil
}

// planGroup predicts downloadAndRollForward from the names of the archived objects. search has found the view of the target time.
func (f *Fetch) planGroup(ctx context.Context, group uint32, search *viewSearch) (Archive, error) {
	toMS := search.atMS
	archive, err := f.openArchive(ctx, group, search.latest)
	if err != nil {
		return Archive{}, err
	}
	b, err := f.findBackup(ctx, archive)
	if err != nil {
		return Archive{}, err
	}
	// The metadata is listed first, so that it only describes entries that the spans have, even if the cluster is still uploading.
	series, err := archive.repo.ListMetadataSeries(ctx, b.Made.UnixMilli())
	if err != nil {
		return Archive{}, err
	}
	spans, err := archive.repo.LogSpans(ctx)
	if err != nil {
		return Archive{}, err
	}
	last := b.Index
	untilMS := b.Made.UnixMilli()
	for _, s := range spans {
		if s.First <= b.Index+1 && s.Last > b.Index {
			last = s.Last
			untilMS = max(untilMS, s.ToMS)
		}
	}
	hasLaterSpan := slices.ContainsFunc(spans, func(s replog.Span) bool { return s.First > last+1 })
	lastSeen := last
	if hasLaterSpan { // A promoted region's first entry may be the first missing one, so include that index.
		lastSeen++
	}
	isRestLater := untilMS > toMS // Whether all entries that a replay leaves out are known to be later than the target time.
	if archive.kept.PromotedAfterWithin(b.Index+1, lastSeen, toMS) {
		isRestLater = true
		untilMS = toMS
	}
	for _, s := range series { // The group may have been idle after its last entry.
		for _, end := range s.LogEnds {
			if end.Index != last {
				continue
			}
			untilMS = max(untilMS, end.AtMS)
			if end.AtMS >= toMS && search.hadEpoch(group, end.Epoch) {
				isRestLater = true
			}
		}
	}
	lacksMiddle := hasLaterSpan && !isRestLater
	lacksEnd := missingTail(last, series, untilMS, toMS) != nil
	return Archive{Backup: b.Name, Until: time.UnixMilli(min(untilMS, toMS)).UTC(), HasGap: lacksMiddle || lacksEnd}, nil
}
