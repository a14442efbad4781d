package backupjob

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// damagedMax is the number of damaged objects that the reported state lists.
const damagedMax = 20

// verification is the background job that reads a backup back and checks it. The Runner's mutex guards the fields, and
// is locked before Scheduler.mu.
type verification struct {
	job.Runner
	running  string           // Name of the backup that is being verified.
	progress *backup.Progress // Nil while no job runs.

	// The result of the last job.
	verified   string
	verifiedMs int64
	damaged    []string
	failure    string
}

// addTo adds the running job and the last result to a state. The mutex must be held.
func (v *verification) addTo(s *atollpb.BackupState) {
	s.Verified, s.VerifiedMs, s.Damaged, s.VerifyError = v.verified, v.verifiedMs, v.damaged, v.failure
	if p := v.progress; p != nil {
		s.Verifying, s.VerifyFiles, s.VerifyFilesDone = v.running, uint64(p.Files.Load()), uint64(p.FilesDone.Load())
	}
}

// startVerification starts to verify a backup, unless that backup is already being verified. Errors are gRPC statuses.
func (b *Scheduler) startVerification(repo *backup.Repo, destination string, of backup.Backup) error {
	v := &b.verification
	v.Lock()
	defer v.Unlock()
	switch err := v.CheckReady(); {
	case errors.Is(err, job.ErrClosed):
		return status.Error(codes.Unavailable, "the node is shutting down")
	case err != nil && v.running != of.Name:
		return status.Errorf(codes.FailedPrecondition, "backup %s is being verified: wait until that is done", v.running)
	case err != nil:
		return nil
	}
	progress := new(backup.Progress)
	v.running, v.progress = of.Name, progress
	var damaged []string
	v.Start(func(ctx context.Context) error {
		found, err := repo.Verify(ctx, of, progress)
		if err != nil && ctx.Err() == nil {
			b.reportFailure(destination, "can't verify a backup", err)
		}
		for _, d := range found {
			b.node.Log.Error("a backup is damaged", "name", of.Name, "object", d.Object, "what", d.What)
			if len(damaged) < damagedMax {
				damaged = append(damaged, d.Object+" "+d.What)
			}
		}
		return err
	}, func(err error) {
		v.progress, v.verified, v.verifiedMs, v.damaged, v.failure = nil, of.Name, time.Now().UnixMilli(), damaged, ""
		if err != nil {
			v.failure = backupErrorText(err)
		}
	})
	return nil
}
