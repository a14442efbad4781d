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
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	backupPoll        = 500 * time.Millisecond // interval between polls of a job's state
	backupOutageMax   = 30 * time.Second       // how long polls may fail before the command gives up
	backupRequestsMax = 5                      // how many times a lost request is sent
)

// errBackupDamaged is the result of a verification that has found damaged objects.
var errBackupDamaged = errors.New("the backup is damaged: make another one")

// backupJob is a backup or a verification that a data node runs in the background. The node keeps the request only in
// memory, so the request is lost in a restart or a failover.
type backupJob struct {
	group    adminapi.GroupBackups
	start    func(context.Context) (adminapi.BackupState, error)
	busy     func(now adminapi.BackupState) bool
	done     func(began, now adminapi.BackupState) (bool, error)
	progress func(now adminapi.BackupState) cli.Progress
}

// startBackupJob starts a job, and returns a function that waits for it. The jobs of all groups are started before the command
// waits for the first, so that they run concurrently.
func (a *adminCall) startBackupJob(ctx context.Context, job backupJob) (wait func() (adminapi.Backups, error)) {
	began, err := callWithTimeout(ctx, a, job.start)
	return func() (adminapi.Backups, error) {
		if err != nil {
			return adminapi.Backups{}, err
		}
		return a.awaitBackupJob(ctx, job, began)
	}
}

// awaitBackupJob polls until the node that accepted a job has finished it. It starts the job again if the request was lost.
func (a *adminCall) awaitBackupJob(ctx context.Context, job backupJob, began adminapi.BackupState) (all adminapi.Backups, err error) {
	var shown atomic.Pointer[cli.Progress]
	shown.Store(new(job.progress(began)))
	defer a.ShowProgress(ctx, func() cli.Progress { return *shown.Load() })()
	for heard, asks := time.Now(), 1; ; {
		if all, err = callWithTimeout(ctx, a, job.group.List); err == nil {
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
					return all, fmt.Errorf("the data nodes dropped the request %d times, as happens when the node in charge of backups restarts or changes: see atoll status", backupRequestsMax)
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

// runJob returns the job that makes a backup which begins after the request.
func runJob(group adminapi.GroupBackups) backupJob {
	return backupJob{
		group: group, start: group.Run,
		busy: func(s adminapi.BackupState) bool { return s.Running },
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
	}
}

// runBackups makes a backup in each group, and returns those that were made.
func (a *adminCall) runBackups(ctx context.Context, groups []uint32) ([]adminapi.Backup, error) {
	waits := map[uint32]func() (adminapi.Backups, error){}
	for _, group := range groups {
		waits[group] = a.startBackupJob(ctx, runJob(a.client.GroupBackups(group)))
	}
	return eachBackupGroup(groups, func(group uint32) (adminapi.Backup, error) {
		all, err := waits[group]()
		if err != nil {
			return adminapi.Backup{}, err
		}
		a.warnBackupError(all.State) // Archiving the log or deleting old backups may have failed.
		i := slices.IndexFunc(all.Backups, func(b adminapi.Backup) bool { return b.MadeAt.Equal(all.State.LastAt) })
		if i < 0 {
			return adminapi.Backup{}, fmt.Errorf("the backup taken at %s completed, but is no longer at the destination", units.FormatTime(all.State.LastAt))
		}
		made, err := a.showBackup(ctx, group, all.Backups[i].Name)
		if err == nil && all.Schedule.MetaKeyID != "" && made.MetaKeyID == "" {
			err = fmt.Errorf("the backup %s has the data, but lacks the metadata service's state", made.Name)
		}
		return made, err
	})
}

func backupRun(p *cli.Program) *cobra.Command {
	var group uint32
	c := untimedAdminCommand(p, "run", "Make a backup of each group now, and wait for them", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
		groups, err := a.groupsForBackupCommand(ctx, group, nil)
		if err != nil {
			return err
		}
		made, err := a.runBackups(ctx, groups)
		return errors.Join(a.printBackups(made, len(groups) > 1), err)
	})
	c.Long = c.Short + ".\nThe command fails if any group fails. Interrupting it doesn't cancel the backups."
	return withBackupGroup(&group, c)
}

// verifyJob returns the job that verifies a backup. Its final state has the result.
func verifyJob(group adminapi.GroupBackups, name string) backupJob {
	return backupJob{
		group: group,
		start: func(ctx context.Context) (adminapi.BackupState, error) { return group.Verify(ctx, name) },
		busy:  func(s adminapi.BackupState) bool { return s.Verifying != "" },
		done: func(began, s adminapi.BackupState) (bool, error) {
			// A small backup may be verified in the millisecond of the request. Nodes of earlier releases don't report AskedAt.
			earliest := cmp.Or(began.AskedAt, began.VerifiedAt.Add(time.Millisecond))
			if s.Verified != name || s.Verifying == name || s.VerifiedAt.Before(earliest) {
				return false, nil
			}
			if s.VerifyError != "" {
				return true, fmt.Errorf("the verification of backup %s could not be completed: %s", name, s.VerifyError)
			}
			return true, nil
		},
		progress: func(s adminapi.BackupState) cli.Progress {
			return filesProgress("verifying", s.VerifyFilesDone, s.VerifyFiles, s.VerifyBytesDone, s.VerifyBytesTotal)
		},
	}
}

// verifyBackups verifies the named backup in each group, and prints the results.
func (a *adminCall) verifyBackups(ctx context.Context, groups []uint32, name string) error {
	backups, waits := map[uint32]adminapi.Backup{}, map[uint32]func() (adminapi.Backups, error){}
	started, notStarted := eachBackupGroup(groups, func(group uint32) (uint32, error) {
		b, err := a.showBackup(ctx, group, name)
		if err == nil {
			backups[b.Group], waits[b.Group] = b, a.startBackupJob(ctx, verifyJob(a.client.GroupBackups(b.Group), b.Name))
		}
		return b.Group, err
	})
	t := newBackupTable(len(groups) > 1, "NAME", "FILES", "BYTES", "DAMAGED")
	states, failed := eachBackupGroup(started, func(group uint32) (adminapi.BackupState, error) {
		all, err := waits[group]()
		if b := backups[group]; err == nil {
			t.add(group, b.Name, b.Files, cli.ByteSize(b.Bytes), len(all.State.Damaged))
		}
		return all.State, err
	})
	err := errors.Join(notStarted, failed)
	if len(states) > 0 {
		err = errors.Join(err, a.print(struct {
			adminapi.BackupState
			Others []adminapi.BackupState `json:"other_groups,omitempty"`
		}{states[0], states[1:]}, t.Table))
	}
	for _, s := range states {
		for _, d := range s.Damaged {
			fmt.Fprintf(a.Stderr, "atoll: %s\n", d)
		}
		if len(s.Damaged) > 0 && t.several {
			err = errors.Join(err, fmt.Errorf("group %d: %w", s.Group, errBackupDamaged))
		} else if len(s.Damaged) > 0 {
			err = errors.Join(err, errBackupDamaged)
		}
	}
	return err
}

func backupVerify(p *cli.Program) *cobra.Command {
	var group uint32
	c := untimedAdminCommand(p, "verify [NAME]", "Read a backup (default: the newest of each group) and verify its checksums", cobra.MaximumNArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
		groups, err := a.groupsForBackupCommand(ctx, group, args)
		if err != nil {
			return err
		}
		return a.verifyBackups(ctx, groups, argOr(args, "latest"))
	})
	c.Long = c.Short + ".\nThe data node that makes the backups does the reading. Interrupting the command doesn't cancel the verification."
	return withBackupGroup(&group, c)
}
