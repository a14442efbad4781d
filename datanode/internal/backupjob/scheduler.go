package backupjob

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/access/awsrole"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/metakey"
	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

const (
	// How long a node stays assigned to make backups, unless the metadata leader renews the assignment.
	assignmentTTL  = 30 * time.Second
	pollInterval   = time.Second
	backupRetry    = 30 * time.Second // The first backoff after a failed backup.
	backupRetryMax = time.Hour
	backupErrMax   = 512
)

// Config holds the node's own backup settings. Unlike the schedule, they are not part of the cluster's metadata.
type Config struct {
	AccessKey, SecretKey string        // Credentials for S3-compatible storage.
	Key                  string        // Encryption key. If it is empty, backups aren't encrypted.
	RateBytes            int64         // Limit for uploads and downloads in bytes per second, or 0 for no limit.
	LogEvery             time.Duration // Interval between uploads of new log entries.

	// Machine is the computer that makes or downloads the backups. A data node sets it to its own.
	Machine machine.Machine

	// Role, if not nil, supplies the credentials in place of AccessKey and SecretKey.
	Role *awsrole.Source
}

// Scheduler makes, verifies and prunes its group's backups while the metadata leader assigns that work to this node.
type Scheduler struct {
	cfg          Config
	node         Node
	verification verification
	lastSnapshot knownSnapshot // Used only by the goroutine that makes backups.

	mu          sync.Mutex
	repo        *backup.Repo
	destination string // The backup destination that repo refers to.
	state       *atollpb.BackupState

	assignedUntil  time.Time        // When this node's assignment to make backups expires.
	requests       uint64           // Number of requests for an immediate backup so far.
	requestsServed uint64           // Number of requests that a finished backup has satisfied.
	progress       *backup.Progress // Progress of the running backup, or nil.

	logSchedule *atollpb.BackupSchedule // The schedule at the last attempt to upload the log.
	logError    string                  // Why the log upload failed at logErrorMs. It is reported until an upload succeeds.
	logErrorMs  int64
}

// Node holds the parts of the data node that a Scheduler uses.
type Node struct {
	ID        string
	Identity  *membership.Identity
	Views     *tenant.Views
	Member    *replication.Member
	Retention *retention.Clock
	Log       *slog.Logger

	// ReadMetaSnapshot is the method of membership.Client.
	ReadMetaSnapshot func(ctx context.Context, clusterID string, receive func(atollpb.MetaSnapshot_ReadEncryptedClient) error) error
}

// NewScheduler returns a Scheduler. The caller must call Close.
func NewScheduler(c Config, n Node) *Scheduler {
	return &Scheduler{cfg: c, node: n, state: &atollpb.BackupState{}}
}

// Close cancels a running verification and waits for it.
func (b *Scheduler) Close() { b.verification.Close() }

// Run makes backups until ctx ends. The log is uploaded on a separate goroutine, because a backup may take long.
func (b *Scheduler) Run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() { b.shipLog(ctx) })
	b.makeBackups(ctx)
}

// assignedSchedule returns the cluster's backup schedule. It returns nil if there is no schedule, or this node isn't
// assigned to make backups.
func (b *Scheduler) assignedSchedule() *atollpb.BackupSchedule {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Now().After(b.assignedUntil) {
		return nil
	}
	return b.schedule()
}

// schedule returns the backup schedule in the current view, or nil if there is none.
func (b *Scheduler) schedule() *atollpb.BackupSchedule {
	if v := b.node.Views.Current(); v != nil {
		return v.Cluster().GetBackups()
	}
	return nil
}

// openRepo returns the repository at the schedule's backup destination. Opening a new destination resets the reported
// state.
func (b *Scheduler) openRepo(s *atollpb.BackupSchedule) (*backup.Repo, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.repo != nil && b.destination == s.Place {
		return b.repo, nil
	}
	repo, err := openRepo(b.cfg, s.Place, b.node.Member.GroupID())
	if err != nil {
		return nil, err
	}
	repo.Cluster = b.node.Identity.ClusterID()
	repo.Retention = b.node.Retention
	b.repo, b.destination = repo, s.Place
	b.state.LastMs, b.state.LogMs, b.state.Error, b.state.ErrorMs, b.logError = 0, 0, "", 0, ""
	b.state.PruneError = ""
	b.state.TakenOver = false
	return b.repo, nil
}

func (b *Scheduler) updateState(f func(s *atollpb.BackupState)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(b.state)
}

// updateStateFor is like updateState, but does nothing if another destination has been opened since repo.
func (b *Scheduler) updateStateFor(repo *backup.Repo, f func(s *atollpb.BackupState)) {
	b.updateState(func(s *atollpb.BackupState) {
		if b.repo == repo {
			f(s)
		}
	})
}

// reportFailure logs an error. It also records the error in the reported state, unless the backup destination has changed in
// the meantime.
func (b *Scheduler) reportFailure(destination, what string, err error) {
	b.node.Log.Error(what, "err", err)
	b.updateState(func(s *atollpb.BackupState) {
		if destination == b.schedule().GetPlace() {
			s.Error, s.ErrorMs = backupErrorText(err), time.Now().UnixMilli()
		}
	})
}

// recordLogUploadError logs and records an error of the log upload. The error is kept apart from backup errors, so that a
// successful backup doesn't clear it.
func (b *Scheduler) recordLogUploadError(destination string, err error) {
	b.node.Log.Error("can't store the log", "err", err)
	b.mu.Lock()
	defer b.mu.Unlock()
	if destination == b.schedule().GetPlace() {
		b.logError, b.logErrorMs = backupErrorText(fmt.Errorf("store the log: %w", err)), time.Now().UnixMilli()
	}
}

// backupErrorText returns an error as one line for status. Joined errors often have the same cause, which is then given once.
func backupErrorText(err error) string {
	lines := strings.Split(err.Error(), "\n")
	text := lines[0]
	for _, line := range lines[1:] {
		if !strings.HasSuffix(text, line) {
			text += "; " + line
		}
	}
	return strings.ToValidUTF8(text[:min(len(text), backupErrMax)], "")
}

// State returns the backup state for the node's reports, or nil if this node has never worked on backups.
func (b *Scheduler) State() *atollpb.BackupState {
	b.verification.Lock()
	defer b.verification.Unlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	s := proto.CloneOf(b.state)
	if schedule := b.schedule(); schedule != nil && schedule.Place != b.destination { // These times are of a former destination.
		s.LastMs, s.LogMs = 0, 0
		s.TakenOver = false
	}
	b.verification.addTo(s)
	if s.Tends = time.Now().Before(b.assignedUntil); b.progress != nil {
		s.Running, s.Files, s.FilesDone, s.Bytes = true, uint64(b.progress.Files.Load()), uint64(b.progress.FilesDone.Load()), uint64(b.progress.Bytes.Load())
	}
	// A requested backup counts as running before it starts, so that the client waits for a backup that is newer than
	// its request.
	s.Running = s.Running || s.Tends && b.requests > b.requestsServed
	if s.Error == "" && b.logError != "" && b.logErrorMs >= s.LogMs {
		s.Error, s.ErrorMs = b.logError, b.logErrorMs
	}
	if proto.Equal(s, &atollpb.BackupState{}) {
		return nil
	}
	return s
}

// backupLoop is the state of makeBackups between polls.
type backupLoop struct {
	backoff         retry.Backoff
	next            time.Time // Before this time, only a request starts a backup.
	failedRecipient string    // The metadata key of the last attempt, if only its snapshot failed.

	// failed is set while a failed attempt is reported. It may only have been a check of the destination, so the next good one ends that.
	// After a requested backup has failed, the destination must also have a newer backup.
	failed          bool
	requestFailedAt time.Time
}

// makeBackups makes a backup whenever one is due or requested, until ctx ends.
func (b *Scheduler) makeBackups(ctx context.Context) {
	loop := &backupLoop{backoff: retry.Backoff{Min: backupRetry, Max: backupRetryMax}}
	for range retry.Ticks(ctx, pollInterval) {
		b.pollBackups(ctx, loop)
	}
}

// pollBackups makes at most one backup, and decides when to try again.
func (b *Scheduler) pollBackups(ctx context.Context, loop *backupLoop) {
	s := b.assignedSchedule()
	if s == nil {
		loop.next = time.Time{}
		return
	}
	if loop.failedRecipient != "" && loop.failedRecipient != s.MetaRecipient { // The operator has replaced or removed the key.
		loop.failedRecipient = ""
		loop.next = time.Time{}
		b.updateState(func(state *atollpb.BackupState) { state.Error, state.ErrorMs = "", 0 })
	}
	b.mu.Lock()
	requests, asked, logStarted := b.requests, b.requests > b.requestsServed, proto.Equal(b.logSchedule, s)
	b.mu.Unlock()
	// The log upload must start before the backup, so that every time after the backup can be restored.
	if !logStarted || !asked && time.Now().Before(loop.next) {
		return
	}
	made, err := b.backupIfDue(ctx, s, asked)
	untilDue := time.Until(made.Add(time.Duration(s.EveryMs) * time.Millisecond))
	switch {
	case ctx.Err() != nil:
		return
	case err != nil && preempted(err):
		loop.next = time.Now().Add(pollInterval)
		return
	case errors.Is(err, errNoMetaSnapshot): // The backoff must not delay the next backup of the data.
		loop.failedRecipient = s.MetaRecipient
		loop.failed = false
		b.reportFailure(s.Place, "the backup is incomplete", err)
		loop.next = time.Now().Add(min(untilDue, loop.backoff.Next()))
	case err != nil:
		loop.failedRecipient = ""
		loop.failed = true
		if asked {
			loop.requestFailedAt = time.Now()
		}
		b.reportFailure(s.Place, "the backup failed", err)
		loop.next = time.Now().Add(loop.backoff.Next())
	default:
		if loop.failed && !made.Before(loop.requestFailedAt) {
			loop.failed = false
			b.updateState(clearBackupError)
		}
		loop.failedRecipient = ""
		loop.backoff.Reset()
		loop.next = time.Now().Add(min(untilDue, time.Minute))
	}
	b.updateState(func(*atollpb.BackupState) { b.requestsServed = requests })
}

// clearBackupError ends the report of a failed attempt. A failure to prune stays until the next backup prunes again.
func clearBackupError(s *atollpb.BackupState) {
	if s.Error != s.PruneError {
		s.Error = ""
		s.ErrorMs = 0
	}
}

// preempted reports whether the backup's local snapshot had to give way to another snapshot, such as a BGSAVE. The
// backup should then be retried soon.
func preempted(err error) bool {
	return errors.Is(err, save.ErrBusy) || errors.Is(err, context.Canceled) || errors.Is(err, store.ErrFrozen)
}

// newestBackup checks the backup destination and returns its newest backup, or the zero Backup if it is empty. It also
// records that backup's time in the reported state. Backups dated in the future are ignored, or else setting the clock
// back would delay the next backup.
func (b *Scheduler) newestBackup(ctx context.Context, repo *backup.Repo, s *atollpb.BackupSchedule) (backup.Backup, error) {
	if err := b.checkDestinationOwner(ctx, repo, s); err != nil {
		return backup.Backup{}, err
	}
	last, ok, err := b.archiveIn(repo).newestBefore(ctx, time.Now())
	if err != nil {
		return last, err
	}
	b.updateStateFor(repo, func(state *atollpb.BackupState) {
		if state.LastMs = 0; ok {
			state.LastMs = last.Made.UnixMilli()
		}
	})
	return last, nil
}

// backupIfDue makes a backup if one was requested, or if the newest backup is too old, has another encryption key or lacks the
// metadata snapshot. It then prunes old backups. It returns the time of the newest backup, also with errNoMetaSnapshot.
func (b *Scheduler) backupIfDue(ctx context.Context, s *atollpb.BackupSchedule, asked bool) (made time.Time, err error) {
	repo, err := b.openRepo(s)
	if err != nil {
		return made, err
	}
	last, err := b.newestBackup(ctx, repo, s)
	if err != nil {
		return made, err
	}
	// An encryption key change forces a backup. Otherwise no single key could read both the last backup and the log
	// that follows.
	newKey := last.KeyID != "" && last.KeyID != repo.Key.ID()
	plan := backupPlan{
		metaKeyID: metakey.ID(s.MetaRecipient),
		dataIsDue: asked || newKey || time.Since(last.Made) >= time.Duration(s.EveryMs)*time.Millisecond,
	}
	if !plan.dataIsDue && !b.lacksMetaSnapshot(ctx, repo, last, plan.metaKeyID) {
		return last.Made, nil
	}
	p := new(backup.Progress)
	b.mu.Lock()
	b.progress = p
	b.mu.Unlock()
	defer func() {
		b.mu.Lock()
		b.progress = nil
		b.mu.Unlock()
	}()
	uploaded, err := b.backup(ctx, repo, plan, p)
	if !uploaded.Made.IsZero() {
		last = uploaded
	}
	if err != nil {
		return last.Made, err // Nothing is pruned, so backups without the metadata snapshot never displace those that have it.
	}
	b.updateStateFor(repo, func(state *atollpb.BackupState) {
		state.LastMs, state.Error, state.ErrorMs = last.Made.UnixMilli(), "", 0
	})
	repo.Incarnations = nil
	for node := range b.node.Views.Current().Nodes() {
		repo.Incarnations = append(repo.Incarnations, node.Incarnation)
	}
	gone, err := repo.Prune(ctx, backup.Keep{Last: int(s.KeepLast), Daily: int(s.KeepDaily), Weekly: int(s.KeepWeekly)})
	if len(gone) > 0 {
		b.node.Log.Info("removed old backups", "names", gone)
	}
	pruneError := ""
	if err != nil && ctx.Err() == nil {
		pruneError = backupErrorText(err)
	}
	b.updateStateFor(repo, func(state *atollpb.BackupState) { state.PruneError = pruneError })
	if pruneError != "" {
		b.reportFailure(s.Place, "can't prune old backups", err)
	}
	return last.Made, nil
}

// backup takes a temporary local snapshot and uploads it. Data that is due is uploaded even if the metadata snapshot can't be had, but
// the result is an error then.
func (b *Scheduler) backup(ctx context.Context, repo *backup.Repo, plan backupPlan, p *backup.Progress) (made backup.Backup, err error) {
	began := time.Now()
	temp, err := b.node.Member.SaveTemporary(ctx)
	if err != nil {
		return made, err
	}
	defer func() { err = errors.Join(err, temp.Release()) }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// The save pins files that could otherwise be deleted, so cancel the backup when the disk runs low.
	stopWatch := retry.Every(ctx, pollInterval, func() {
		if b.node.Member.LowOnSpace() {
			cancel(store.ErrDiskFull)
		}
	})
	defer stopWatch()
	snapshotErr := b.addMetaSnapshot(ctx, repo, temp.Dir, plan.metaKeyID)
	continueWithout := plan.dataIsDue && errors.Is(snapshotErr, errNoMetaSnapshot)
	if snapshotErr != nil && !continueWithout {
		return made, snapshotErr
	}
	m, made, err := repo.CreateBackup(ctx, temp.Dir, backup.Store{NodeID: b.node.ID, Incarnation: b.node.Identity.Incarnation(), Generation: temp.Generation}, backup.At{
		MadeMs: temp.Made.UnixMilli(), ClusterID: temp.ClusterID, History: temp.History, Epoch: temp.Epoch, Index: temp.Index,
	}, p)
	if errors.Is(context.Cause(ctx), store.ErrDiskFull) {
		return made, fmt.Errorf("%w: the backup was canceled to free the space of its temporary save", store.ErrDiskFull)
	}
	if err != nil {
		return made, err
	}
	made.Made = temp.Made
	b.node.Log.Info("made a backup", "name", made.Name, "index", made.Index, "files", len(m.Files), "bytes", m.Bytes, "new_bytes", m.NewBytes, "took", time.Since(began))
	return made, snapshotErr
}
