package backupjob

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// An operator waits for the test of a new backup destination, so the test times out and retries sooner than a
	// backup does.
	trialWait  = 20 * time.Second
	trialPause = 100 * time.Millisecond

	// lateClaimFor is how long after the backup schedule was set a node may mark an unowned backup destination as this
	// cluster's.
	lateClaimFor = 5 * time.Minute
)

// handleDestinationRequest handles a request about a backup destination that is not in the schedule yet. It tests access to the
// destination, marks the destination as this cluster's, or removes that mark.
func (b *Scheduler) handleDestinationRequest(ctx context.Context, r *atollpb.BackupsRequest) (*atollpb.BackupsResponse, error) {
	group := b.node.Member.GroupID()
	if r.Op != atollpb.BackupsOp_BACKUPS_OP_PROBE { // A claim must look for another cluster's backups in the root.
		group = placement.FirstGroup
	}
	repo, err := openRepo(b.cfg, r.Place, group)
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	repo.Cluster, repo.Pause = b.node.Identity.ClusterID(), trialPause
	ctx, cancel := context.WithTimeout(ctx, trialWait)
	defer cancel()
	out := &atollpb.BackupsResponse{KeyId: repo.Key.ID()}
	switch r.Op {
	case atollpb.BackupsOp_BACKUPS_OP_CLAIM:
		err = repo.Claim(ctx, repo.Cluster)
	case atollpb.BackupsOp_BACKUPS_OP_UNCLAIM:
		err = repo.Unclaim(ctx)
	default:
		out.Unclaimed, err = b.probeDestination(ctx, repo, r.Place)
	}
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, withDestination(r.Place, err).Error())
	}
	return out, nil
}

// probeDestination tests that this node could make backups at a destination.
func (b *Scheduler) probeDestination(ctx context.Context, repo *backup.Repo, destination string) (unclaimed bool, err error) {
	if err := b.createSubdirectory(ctx, destination); err != nil {
		return false, err
	}
	err = repo.Probe(ctx)
	if errors.Is(err, backup.ErrUnclaimed) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	return false, b.checkNotTakenOver(ctx, repo)
}

// checkDestinationOwner returns nil if the schedule's backup destination is marked as this cluster's, so that this node may
// write to it.
func (b *Scheduler) checkDestinationOwner(ctx context.Context, repo *backup.Repo, s *atollpb.BackupSchedule) error {
	err := repo.CheckMayWrite(ctx)
	if errors.Is(err, backup.ErrUnclaimed) && b.mayClaimDestination(s) {
		if err = repo.Claim(ctx, repo.Cluster); err == nil {
			err = repo.CheckMayWrite(ctx)
		}
	}
	if err == nil {
		err = b.checkPromotions(ctx, repo)
	}
	return withDestination(s.Place, err)
}

// mayClaimDestination reports whether this node may mark an unowned backup destination as this cluster's. It may only right after
// the schedule was set, and only below cluster format 3, which doesn't mark destinations in advance. Otherwise a
// missing mark indicates a mistake, such as an empty mount point.
func (b *Scheduler) mayClaimDestination(s *atollpb.BackupSchedule) bool {
	return !feature.BackupProbe.EnabledAt(b.node.Views.Current().FormatVersion()) && time.Since(time.UnixMilli(s.SetMs)) < lateClaimFor
}

// withDestination prefixes a non-nil error with the backup destination.
func withDestination(destination string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", destination, err)
}
