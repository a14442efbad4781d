package backupjob

import (
	"context"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// checkPromotions returns backup.ErrPromoted in a region that another has replaced. In the promoted region, it marks the destination and
// requests a backup, so that the newest one is not the former region's.
func (b *Scheduler) checkPromotions(ctx context.Context, repo *backup.Repo) error {
	view := b.node.Views.Current()
	if !usesRegions(view) {
		return nil
	}
	latest := view.Cluster().GetRegions().GetPromotion()
	isNew, err := repo.MarkPromotion(ctx, backup.Promotion{Revision: latest.GetRevision(), AtMS: latest.GetAtMs()}, view.Revision())
	if isNew {
		b.updateState(func(*atollpb.BackupState) { b.requests++ })
	}
	return err
}

// usesRegions reports whether the cluster names any region. Other clusters have no markers, and skip the request to the storage.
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
