package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	backupPoll        = 500 * time.Millisecond // interval between polls of a job's state
	backupOutageMax   = 30 * time.Second       // how long polls may fail before the command gives up
	backupRequestsMax = 5                      // how many times a lost request is sent
)

// backupJob is a backup or a verification that a data node runs in the background. The node keeps the request only in
// memory, so the request is lost in a restart or a failover.
type backupJob struct {
	start    func(context.Context) (adminapi.BackupState, error)
	busy     func(now adminapi.BackupState) bool
	done     func(began, now adminapi.BackupState) (bool, error)
	progress func(now adminapi.BackupState) cli.Progress
}

// await starts a job, and polls until the node that accepted it has finished. It starts the job again if the request
// was lost.
func (a *adminCall) await(ctx context.Context, job backupJob) (all adminapi.Backups, err error) {
	began, err := callWithTimeout(ctx, a, job.start)
	if err != nil {
		return all, err
	}
	var shown atomic.Pointer[cli.Progress]
	shown.Store(new(job.progress(began)))
	defer a.ShowProgress(ctx, func() cli.Progress { return *shown.Load() })()
	for heard, asks := time.Now(), 1; ; {
		if all, err = callWithTimeout(ctx, a, a.client.Backups); err == nil {
			now := all.State
			shown.Store(new(job.progress(now)))
			if all.Schedule == nil {
				return all, errors.New("backups were turned off while the command was waiting")
			}
			if done, err := job.done(began, now); now.Node == began.Node && (done || err != nil) {
				return all, err
			}
			if heard = time.Now(); now.Node != began.Node || !job.busy(now) {
				if asks++; asks > backupRequestsMax {
					return all, fmt.Errorf("the data nodes have lost the request %d times: see atoll status", backupRequestsMax)
				}
				if began, err = callWithTimeout(ctx, a, job.start); err != nil {
					return all, err
				}
			}
		} else if cli.HasCode(err, adminapi.CodePrecondition) || time.Since(heard) > backupOutageMax {
			return all, err // Other errors are retried, since another node may be taking over.
		}
		if !retry.Sleep(ctx, backupPoll) {
			return all, ctx.Err()
		}
	}
}

// filesProgress returns a job's progress in bytes. It falls back to the number of files, since data nodes of earlier
// releases don't report bytes.
func filesProgress(verb string, filesDone, files, bytesDone, bytes uint64) cli.Progress {
	if bytes == 0 {
		bytesDone, bytes = filesDone, files
	}
	if files == 0 {
		return cli.Progress{Text: verb}
	}
	return cli.Progress{Text: fmt.Sprintf("%s: %d of %d files", verb, filesDone, files), Done: int64(bytesDone), Total: int64(bytes)}
}

// runBackup waits for a backup that begins after the call, and returns its name.
func (a *adminCall) runBackup(ctx context.Context) (string, error) {
	all, err := a.await(ctx, backupJob{
		start: a.client.RunBackup,
		busy:  func(s adminapi.BackupState) bool { return s.Running },
		done: func(began, s adminapi.BackupState) (bool, error) {
			made := s.LastAt.After(began.LastAt) && !s.LastAt.Before(began.AskedAt)
			if !s.Running && !made && s.Error != "" {
				return false, fmt.Errorf("%s: %s", s.Node, s.Error)
			}
			return !s.Running && made, nil
		},
		progress: func(s adminapi.BackupState) cli.Progress {
			return filesProgress("backing up", s.FilesDone, s.Files, s.BytesDone, s.BytesTotal)
		},
	})
	if err != nil {
		return "", err
	}
	a.warnBackupError(all.State) // Archiving the log or deleting old backups may have failed.
	i := slices.IndexFunc(all.Backups, func(b adminapi.Backup) bool { return b.MadeAt.Equal(all.State.LastAt) })
	if i < 0 {
		return "", fmt.Errorf("the backup of %s was made, but is no longer at the destination", config.FormatTime(all.State.LastAt))
	}
	return all.Backups[i].Name, nil
}

func backupRun(p *cli.Program) *cobra.Command {
	c := untimedAdminCommand(p, "run", "Make a backup now, and wait for it", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		name, err := a.runBackup(ctx)
		if err != nil {
			return err
		}
		b, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.Backup, error) { return a.client.ShowBackup(ctx, name) })
		if err != nil {
			return err
		}
		return a.print(b, backupDetails(b))
	})
	c.Long = c.Short + ".\nInterrupting the command doesn't cancel the backup."
	return c
}

// verifyBackup requests the verification of a backup and waits for it to end. The returned state has the result.
func (a *adminCall) verifyBackup(ctx context.Context, name string) (adminapi.BackupState, error) {
	all, err := a.await(ctx, backupJob{
		start: func(ctx context.Context) (adminapi.BackupState, error) { return a.client.VerifyBackup(ctx, name) },
		busy:  func(s adminapi.BackupState) bool { return s.Verifying != "" },
		done: func(began, s adminapi.BackupState) (bool, error) {
			if s.Verified != name || s.Verifying == name || !s.VerifiedAt.After(cmp.Or(began.AskedAt, began.VerifiedAt)) {
				return false, nil
			}
			if s.VerifyError != "" {
				return true, fmt.Errorf("%s could not be read to the end: %s", name, s.VerifyError)
			}
			return true, nil
		},
		progress: func(s adminapi.BackupState) cli.Progress {
			return filesProgress("verifying", s.VerifyFilesDone, s.VerifyFiles, s.VerifyBytesDone, s.VerifyBytesTotal)
		},
	})
	return all.State, err
}

func backupVerify(p *cli.Program) *cobra.Command {
	c := untimedAdminCommand(p, "verify [NAME]", "Read a backup (default: the newest) and verify its checksums", cobra.MaximumNArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		b, err := callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.Backup, error) {
			return a.client.ShowBackup(ctx, argOr(args, "latest"))
		})
		if err != nil {
			return err
		}
		state, err := a.verifyBackup(ctx, b.Name)
		if err != nil {
			return err
		}
		t := cli.Row([]string{"NAME", "FILES", "BYTES", "DAMAGED"}, b.Name, b.Files, cli.ByteSize(b.Bytes), len(state.Damaged))
		if err := a.print(state, t); err != nil {
			return err
		}
		for _, d := range state.Damaged {
			fmt.Fprintf(a.Stderr, "atoll: %s\n", d)
		}
		if len(state.Damaged) > 0 {
			return errors.New("the backup is damaged: make another one")
		}
		return nil
	})
	c.Long = c.Short + ".\nThe data node that makes the backups does the reading. Interrupting the command doesn't cancel the verification."
	return c
}
