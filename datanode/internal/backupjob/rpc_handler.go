package backupjob

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// viewWait is how long a request waits for this node to receive the metadata revision that the request names.
const viewWait = 5 * time.Second

// sizesWait is how long a listing reads the manifests of backups whose sizes the node doesn't know yet. The next listing continues.
const sizesWait = 2 * time.Second

// errNoSchedule refuses requests that need a backup destination before one is configured.
var errNoSchedule = status.Error(codes.FailedPrecondition, "no backup destination is configured: use atoll backup schedule")

// HandleRequest answers a request from the metadata leader. Its errors are gRPC statuses.
func (b *Scheduler) HandleRequest(ctx context.Context, r *atollpb.BackupsRequest) (*atollpb.BackupsResponse, error) {
	if err := recipient.Of(r).Check(b.node.Identity.ClusterID(), b.node.ID); err != nil {
		return nil, err
	}
	if r.Place != "" {
		return b.handleDestinationRequest(ctx, r)
	}
	out := &atollpb.BackupsResponse{AskedMs: time.Now().UnixMilli()}
	if r.Op == atollpb.BackupsOp_BACKUPS_OP_TEND || r.Op == atollpb.BackupsOp_BACKUPS_OP_RUN {
		b.mu.Lock()
		b.assignedUntil = time.Now().Add(assignmentTTL)
		b.mu.Unlock()
	}
	if r.Op != atollpb.BackupsOp_BACKUPS_OP_TEND {
		if err := b.handleBackupRequest(ctx, r, out); err != nil {
			return nil, err
		}
	}
	if r.Op != atollpb.BackupsOp_BACKUPS_OP_LIST {
		out.State = b.State()
	}
	b.verification.Lock()
	out.Verify = backupProgress(b.verification.progress)
	b.verification.Unlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	out.Run = backupProgress(b.progress)
	return out, nil
}

func backupProgress(p *backup.Progress) *atollpb.BackupProgress {
	if p == nil {
		return nil
	}
	return &atollpb.BackupProgress{Done: uint64(p.Done.Load()), Total: uint64(p.Total.Load())}
}

// handleBackupRequest handles an operator's request to run, list, show or verify backups.
func (b *Scheduler) handleBackupRequest(ctx context.Context, r *atollpb.BackupsRequest, out *atollpb.BackupsResponse) error {
	wait, stop := context.WithTimeout(ctx, viewWait)
	defer stop()
	if _, err := b.node.Views.Wait(wait, r.Revision); err != nil {
		return status.Errorf(codes.Unavailable, "this node has not received the latest metadata yet: %v", err)
	}
	schedule := b.schedule()
	if schedule == nil {
		return errNoSchedule
	}
	repo, err := b.openRepo(schedule)
	if err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	if r.Op == atollpb.BackupsOp_BACKUPS_OP_RUN {
		if err := b.checkDestinationOwner(ctx, repo, schedule); err != nil {
			return asStatus(err)
		}
		b.node.Log.Info("a backup was asked for", "token", r.TokenId)
		b.updateState(func(s *atollpb.BackupState) { b.requests, s.Error, s.ErrorMs = b.requests+1, "", 0 })
		return nil
	}
	if r.Op == atollpb.BackupsOp_BACKUPS_OP_LIST {
		out.State = b.State() // Read the state first, so that the list contains the backup that the state mentions.
		err := listStored(ctx, repo, out)
		if errors.Is(err, backup.ErrUnclaimed) && b.mayClaimDestination(schedule) {
			return nil
		}
		return asStatus(withDestination(schedule.Place, err))
	}
	of, err := b.archiveIn(repo).find(ctx, r.Name)
	if err != nil {
		return asStatus(withDestination(schedule.Place, err))
	}
	one := storedBackup(of)
	out.Backups = append(out.Backups, one)
	if r.Op == atollpb.BackupsOp_BACKUPS_OP_VERIFY {
		return b.startVerification(repo, schedule.Place, of)
	}
	m, err := repo.Manifest(ctx, of)
	if err != nil {
		return asStatus(err)
	}
	one.NodeId, one.ClusterId, one.Files, one.Bytes, one.NewBytes = m.NodeID, m.ClusterID, uint64(len(m.Files)), uint64(m.Bytes), uint64(m.NewBytes)
	one.MetaKeyId = m.MetaKeyID()
	return nil
}

func storedBackup(b backup.Backup) *atollpb.StoredBackup {
	return &atollpb.StoredBackup{Name: b.Name, MadeMs: b.Made.UnixMilli(), Index: b.Index, KeyId: b.KeyID}
}

func listStored(ctx context.Context, repo *backup.Repo, out *atollpb.BackupsResponse) error {
	list, err := repo.List(ctx)
	if err != nil {
		return err
	}
	reading, stop := context.WithTimeout(ctx, sizesWait)
	defer stop()
	for i, size := range slices.Backward(repo.Sizes(reading, list)) {
		one := storedBackup(list[i])
		one.Files, one.Bytes, one.NewBytes = uint64(size.Files), uint64(size.Bytes), uint64(size.NewBytes)
		out.Backups = append(out.Backups, one)
	}
	spans, err := repo.LogSpans(ctx)
	for _, s := range spans {
		out.Log = append(out.Log, &atollpb.StoredLog{First: s.First, Last: s.Last, FromMs: s.FromMS, ToMs: s.ToMS})
	}
	return err
}

// asStatus converts an error of package backup to a gRPC status.
func asStatus(err error) error {
	if err == nil {
		return nil
	}
	code := codes.Unavailable
	_, damaged := errors.AsType[*backup.Damaged](err)
	switch {
	case damaged, errors.Is(err, backup.ErrKey), errors.Is(err, backup.ErrOwned), errors.Is(err, backup.ErrUnclaimed), errors.Is(err, backup.ErrPromoted):
		code = codes.FailedPrecondition
	case errors.Is(err, backup.ErrNotFound):
		code = codes.NotFound
	}
	return status.Error(code, err.Error())
}
