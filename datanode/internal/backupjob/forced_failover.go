package backupjob

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A forced failover doesn't record where the log forked. The archived log normally shows it, because the new primary's entries
// replace the abandoned ones. If the archive has a gap there, all that is known is until when that node was in the in-sync set.

// inSyncLagMax is how far a member is assumed to lag at most before it leaves the in-sync set.
const inSyncLagMax = time.Minute

// errMayBeLost means that the archived log may have abandoned entries before the target time.
var errMayBeLost = errors.New("a forced failover may have lost writes of that time, and the archived log has a gap where it would show which")

// checkForcedFailover returns errMayBeLost unless a replay onto b up to a time is known to have only entries that the next forced
// failover has kept. b must be a result of newestBefore.
func (a *keptArchive) checkForcedFailover(ctx context.Context, b backup.Backup, at time.Time) error {
	if a.groupID == 0 || at.IsZero() { // A replay of the whole log reports the gap itself.
		return nil
	}
	m, err := a.repo.Manifest(ctx, b)
	if err != nil || m.History == a.latest.Group(a.groupID).GetHistoryId() {
		return err
	}
	lastEpoch, err := a.lastEpochBeforeGap(ctx, m.At)
	if err != nil || !a.kept.BeginsAfter(lastEpoch) {
		return err
	}
	forced, inSyncUntilMS, err := a.findForcedFailover(ctx, b, lastEpoch)
	if err != nil || forced == nil {
		return err
	}
	certainUntil := time.UnixMilli(inSyncUntilMS[forced.Primary]).Add(-inSyncLagMax)
	if !at.After(certainUntil) {
		return nil
	}
	if certainUntil.Before(b.Made) {
		return fmt.Errorf("%w: choose an earlier time", errMayBeLost)
	}
	return fmt.Errorf("%w: choose a time before %s", errMayBeLost, certainUntil.UTC().Format(time.RFC3339))
}

// lastEpochBeforeGap returns the epoch up to which the archived log continues a backup.
func (a *keptArchive) lastEpochBeforeGap(ctx context.Context, from backup.At) (uint64, error) {
	spans, err := a.repo.LogSpans(ctx)
	i := slices.IndexFunc(spans, func(s replog.Span) bool { return s.First <= from.Index+1 && from.Index < s.Last })
	if err != nil || i < 0 {
		return from.Epoch, err
	}
	entry, err := readEntry(ctx, a.repo, spans[i].Last)
	return max(from.Epoch, entry.Epoch), ignoreUnreadable(err)
}

// findForcedFailover reads the archived views since a backup. It returns the group's record after the first forced failover above an
// epoch, or nil if there is none, and the last time before it at which each node was in sync.
func (a *keptArchive) findForcedFailover(ctx context.Context, since backup.Backup, epoch uint64) (forced *atollpb.Group, inSyncUntilMS map[string]int64, err error) {
	list, err := a.repo.ListMetadataSeries(ctx, since.Made.UnixMilli())
	if err != nil {
		return nil, nil, err
	}
	inSyncUntilMS = map[string]int64{}
	noteInSync := func(g *atollpb.Group, untilMS int64) {
		for _, id := range g.GetInSync() {
			inSyncUntilMS[id] = max(inSyncUntilMS[id], untilMS)
		}
	}
	for _, series := range list {
		var g *atollpb.Group
		for change, err := range viewsOf(ctx, a.repo, series) {
			if ignoreUnreadable(err) != nil {
				return nil, nil, err
			}
			if err != nil {
				g = nil
				break
			}
			noteInSync(g, change.step.SinceMS)
			g = change.view.Group(a.groupID)
			if isForcedAbove(g, epoch) {
				return g, inSyncUntilMS, nil
			}
		}
		noteInSync(g, series.UntilMS)
	}
	if g := a.latest.Group(a.groupID); isForcedAbove(g, epoch) {
		return g, inSyncUntilMS, nil
	}
	return nil, inSyncUntilMS, nil
}

// isForcedAbove reports whether a group's primary was chosen by a forced failover, in a later epoch than the given one.
func isForcedAbove(g *atollpb.Group, epoch uint64) bool {
	epochs := g.GetEpochs()
	return len(epochs) == 1 && epochs[0].StartIndex == 1 && epochs[0].Epoch > epoch
}
