package datanode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// An operator waits for the trial of a place, so it gives up sooner than a backup.
	trialWait  = 20 * time.Second
	trialPause = 100 * time.Millisecond

	lateClaimFor = 5 * time.Minute
)

// tryPlace answers the requests about a place that is about to be scheduled.
func (b *backups) tryPlace(ctx context.Context, r *atollpb.BackupsRequest) (*atollpb.BackupsResponse, error) {
	repo, err := openRepo(b.n.cfg.Backup, r.Place)
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	repo.Cluster, repo.Pause = b.n.identity.ClusterID(), trialPause
	ctx, cancel := context.WithTimeout(ctx, trialWait)
	defer cancel()
	out := &atollpb.BackupsResponse{KeyId: repo.Key.ID()}
	switch r.Op {
	case atollpb.BackupsOp_BACKUPS_OP_CLAIM:
		err = repo.Claim(ctx, repo.Cluster)
	case atollpb.BackupsOp_BACKUPS_OP_UNCLAIM:
		err = repo.Unclaim(ctx)
	default:
		err = repo.Probe(ctx)
		if out.Unclaimed = errors.Is(err, backup.ErrUnclaimed); out.Unclaimed {
			err = nil
		}
	}
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, inPlace(r.Place, err).Error())
	}
	return out, nil
}

// checkPlace returns nil if this node may add to the place of a schedule.
func (b *backups) checkPlace(ctx context.Context, repo *backup.Repo, s *atollpb.BackupSchedule) error {
	err := repo.Check(ctx)
	if errors.Is(err, backup.ErrUnclaimed) && b.mayClaim(s) {
		if err = repo.Claim(ctx, repo.Cluster); err == nil {
			err = repo.Check(ctx)
		}
	}
	return inPlace(s.Place, err)
}

// mayClaim reports whether a schedule was just set in a cluster below format version 3, where the place isn't claimed beforehand.
// At any other time an unclaimed place is the wrong one, such as an empty mount point.
func (b *backups) mayClaim(s *atollpb.BackupSchedule) bool {
	return b.n.views.Current().Format() < 3 && time.Since(time.UnixMilli(s.SetMs)) < lateClaimFor
}

// inPlace adds the place to an error, if there is one.
func inPlace(place string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", place, err)
}
