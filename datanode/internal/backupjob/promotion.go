package backupjob

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// checkPromotions returns backup.ErrPromoted in a region that another has replaced. In the promoted region, it marks the destination and
// requests a backup, so that the newest one is not the former region's.
func (b *Scheduler) checkPromotions(ctx context.Context, repo *backup.Repo) error {
	view := b.node.Views.Current()
	if view == nil {
		return nil
	}
	isNew, err := repo.MarkPromotion(ctx, latestPromotion(view), view.Revision())
	takenOver := errors.Is(err, backup.ErrPromoted)
	if err == nil || takenOver {
		b.updateStateFor(repo, func(state *atollpb.BackupState) { state.TakenOver = takenOver })
	}
	if isNew {
		b.updateState(func(*atollpb.BackupState) { b.requests++ })
	}
	return err
}

// checkNotTakenOver is like checkPromotions, but changes nothing.
func (b *Scheduler) checkNotTakenOver(ctx context.Context, repo *backup.Repo) error {
	view := b.node.Views.Current()
	if view == nil {
		return nil
	}
	return repo.CheckNotTakenOver(ctx, latestPromotion(view), view.Revision())
}

// checkNotTakenOverAt returns save.ErrNotRestorable if another region had taken the destination over by a time.
func (b *Scheduler) checkNotTakenOverAt(ctx context.Context, repo *backup.Repo, at time.Time) error {
	err := b.checkNotTakenOver(ctx, repo)
	var promoted interface{ PromotedAt() time.Time }
	if !errors.As(err, &promoted) {
		return err
	}
	if at.Before(promoted.PromotedAt()) {
		return nil
	}
	return fmt.Errorf("%w: %w", save.ErrNotRestorable, err)
}

func latestPromotion(view *tenant.View) backup.Promotion {
	latest := view.Cluster().GetRegions().GetPromotion()
	return backup.Promotion{Revision: latest.GetRevision(), AtMS: latest.GetAtMs()}
}

// usesRegions reports whether the cluster names any region. In other clusters no marker can appear, so the uploads of the log skip
// the request to the storage.
func usesRegions(view *tenant.View) bool {
	if view == nil {
		return false
	}
	for node := range view.Nodes() {
		if node.Region != "" {
			return true
		}
	}
	return view.Cluster().GetRegions() != nil
}
