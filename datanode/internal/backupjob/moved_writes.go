package backupjob

import (
	"cmp"
	"context"
	"fmt"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/internal/recovery/timeline"
	"github.com/atolldb/atoll/datanode/tenant"
)

// viewAfterReplay returns a view that records the moves and splits that had finished before the epoch with which the log continues after a
// replay, or nil if none is known. It prefers the first view of that epoch, because the latest one may have forgotten a purged namespace.
func (a *keptArchive) viewAfterReplay(ctx context.Context, r save.Replayed, list []backup.Series) (*tenant.View, error) {
	epoch := r.End.LastKnownEpoch()
	for _, series := range list {
		if lastLogEnd(series).Epoch < epoch {
			continue
		}
		for change, err := range viewsOf(ctx, a.repo, series) {
			if ignoreUnreadable(err) != nil {
				return nil, err
			}
			if err == nil && change.view.Group(a.groupOf(r)).GetEpoch() >= epoch {
				return change.view, nil
			}
		}
	}
	return a.latest, nil
}

// groupOf returns the id of a replay's group, which may have been removed since.
func (a *keptArchive) groupOf(r save.Replayed) uint32 {
	return cmp.Or(a.groupID, timeline.GroupWithHistory(r.View, r.History))
}

// checkMoves returns an error if a replay to toMS may lack writes that a later move or split has kept. later is the result of viewAfterReplay.
func (a *keptArchive) checkMoves(r save.Replayed, later *tenant.View, toMS int64) error {
	if later == nil {
		return nil
	}
	group := a.groupOf(r)
	for n := range later.AllNamespaces() {
		if n.CreatedMS > toMS {
			continue
		}
		for _, shard := range n.AllShards() {
			if err := r.End.CheckMove(shard, group, r.Copies[shard.ID]); err != nil {
				return fmt.Errorf("namespace %s: %w", n.Name, err)
			}
		}
	}
	return nil
}
