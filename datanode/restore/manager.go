package restore

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Config holds the dependencies of Jobs. Every field must be set, except Group, BytesPerSecond and the deprecated ones.
type Config struct {
	Past func(ctx context.Context, at time.Time) (*save.PointInTime, error)
	// Backups covers the times that the node's local snapshots and log don't.
	Backups Backups
	// Empty returns a temporary store for the rows that another group sends.
	Empty func() (*save.PointInTime, *store.Store, error)
	// Conn returns a shared connection to a cluster address.
	Conn func(address string) (grpc.ClientConnInterface, error)
	// BytesPerSecond bounds the rate at which rows are sent to another group. 0 means no bound.
	BytesPerSecond int64
	// Stored and Download are used if Backups is nil.
	//
	// Deprecated: They reach only the backups of the node's own group. Set Backups.
	Stored   func(ctx context.Context, at time.Time) (bool, error)
	Download func(ctx context.Context, at time.Time, progress func(done, total uint64)) (*save.PointInTime, error)
	// Fetch is used if Download is nil.
	//
	// Deprecated: Fetch can't report the total size. Set Backups.
	Fetch func(ctx context.Context, at time.Time, progress func(bytes uint64)) (*save.PointInTime, error)
	Views *tenant.Views
	Group func() uint32 // Returns the ID of the node's group. If nil, that is the first group.
	Keys  KeyWriter
	// Write and Copy are used if Keys is nil.
	//
	// Deprecated: They report a refusal only as text. Set Keys.
	Write  func(ctx context.Context, v *atollpb.LostValue) (atollpb.PutBackResult, string)
	Copy   func(ctx context.Context, namespace uint64, from datatype.Space, key []byte) (refused string)
	Now    func() time.Time
	Logger *slog.Logger
}

// Backups gives access to the backups of all groups.
type Backups interface {
	// HasBackupBefore reports whether a group has a backup from which a restore to the given time can start.
	HasBackupBefore(ctx context.Context, group uint32, at time.Time) (bool, error)
	// FetchPointInTime downloads that backup, and reports its progress in bytes.
	FetchPointInTime(ctx context.Context, group uint32, at time.Time, progress func(done, total uint64)) (*save.PointInTime, error)
}

// Jobs runs a node's restores, one at a time. Those of namespaces' owners wait in a queue (owner_queue.go).
type Jobs struct {
	cfg     Config
	runner  job.Runner     // Its mutex also guards the fields below.
	last    *restoreStatus // Of the operators' latest restore. Never nil.
	running string         // The source of the runner's latest job, which may be one that sends rows to another group.
	owners  ownerQueue

	target  atomic.Uint64        // The namespace that the running job is for, or 0.
	parts   atomic.Pointer[Jobs] // Runs this node's parts while the running job is their coordinator.
	partsOf string               // In such a Jobs, the partID of the coordinator's restore.
}

// New returns the jobs of a node. Close ends them.
func New(c Config) *Jobs {
	if c.Group == nil {
		c.Group = func() uint32 { return placement.FirstGroup }
	}
	if c.Backups == nil {
		c.Backups = ownBackups{c}
	}
	if c.Keys == nil {
		c.Keys = textKeyWriter{c}
	}
	return &Jobs{cfg: c, last: new(restoreStatus)}
}

// Close cancels the running job and waits for it.
func (j *Jobs) Close() {
	j.runner.Close()
	j.runner.Lock()
	defer j.runner.Unlock()
	j.releaseOwnerQueue()
}

var (
	errStopped      = errors.New("an operator stopped the restore")
	errUnknown      = status.Error(codes.NotFound, "this node has no record of that restore")
	errShuttingDown = status.Error(codes.Unavailable, "the node is shutting down")
)

// HandleRequest handles a request to check, start, show or stop a restore. s is the store that this node serves as
// the primary. It returns gRPC status errors.
func (j *Jobs) HandleRequest(ctx context.Context, s *store.Store, r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
	switch r.GetOp() {
	case atollpb.RestoreOp_RESTORE_OP_SHOW:
		return j.show(r), nil
	case atollpb.RestoreOp_RESTORE_OP_STOP:
		return j.stop(r)
	case atollpb.RestoreOp_RESTORE_OP_BEGIN, atollpb.RestoreOp_RESTORE_OP_CHECK:
		if r.GetByOwner() {
			return j.checkOrEnqueue(ctx, s, r)
		}
		return j.checkOrStart(ctx, s, r)
	}
	return nil, status.Error(codes.InvalidArgument, "the requested operation is unknown")
}

// show returns the operators' latest restore, together with the owners' restores. An owner gets only its own.
func (j *Jobs) show(r *atollpb.RestoreRequest) *atollpb.RestoreResponse {
	j.runner.Lock()
	defer j.runner.Unlock()
	out := new(atollpb.RestoreResponse)
	if !r.GetByOwner() {
		out = j.last.get()
	}
	for _, entry := range j.owners.entries {
		if entry.visibleTo(r) {
			out.OfOwners = append(out.OfOwners, entry.describe(r))
		}
	}
	return out
}

func (j *Jobs) stop(r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
	j.runner.Lock()
	defer j.runner.Unlock()
	for _, entry := range j.owners.entries {
		if entry.visibleTo(r) && entry.status.get().GetId() == r.GetId() {
			j.cancelOwnerRestore(entry, errOwnerRestoreStopped)
			return entry.describe(r), nil
		}
	}
	last := j.last.get()
	if r.GetByOwner() || r.GetId() == "" || r.GetId() != last.GetId() {
		return nil, errUnknown
	}
	if last.GetState() == atollpb.RestoreState_RESTORE_STATE_RUNNING {
		j.runner.Cancel(errStopped)
	}
	return last, nil
}

// checkOrStart validates an operator's request, and starts the job unless the request is only a check.
func (j *Jobs) checkOrStart(ctx context.Context, s *store.Store, r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
	out := new(atollpb.RestoreResponse)
	err := j.withValidatedJob(ctx, s, r, func(o *restoreJob) error {
		if r.GetOp() == atollpb.RestoreOp_RESTORE_OP_CHECK {
			out.SourceId = uint64(o.source)
			j.holdOwnerQueue()
			return o.close()
		}
		if entry := j.owners.latest(r.GetTargetId()); entry != nil { // It would overwrite what this restore writes.
			j.cancelOwnerRestore(entry, errSuperseded)
		}
		o.status = j.newStatus(r, atollpb.RestoreState_RESTORE_STATE_RUNNING)
		j.last, out = o.status, o.status.get()
		j.start(r, o.run, func(err error) { j.recordResult(o.status, err) })
		return nil
	})
	if needs, ok := errors.AsType[needsPartsError](err); ok && r.GetOp() == atollpb.RestoreOp_RESTORE_OP_CHECK {
		return &atollpb.RestoreResponse{SourceRecord: needs.source}, nil
	}
	if err != nil {
		return nil, err
	}
	return out, nil
}

// start runs the job of a request, and then calls done with the runner locked. The runner must be locked and ready.
func (j *Jobs) start(r *atollpb.RestoreRequest, run func(context.Context) error, done func(error)) {
	j.running = r.GetSource()
	j.target.Store(r.GetTargetId())
	if r.GetByOwner() {
		j.owners.jobEnded = make(chan struct{})
	} else {
		j.releaseOwnerQueue()
	}
	j.runner.Start(run, func(err error) {
		j.target.Store(0)
		done(err)
		if r.GetByOwner() {
			close(j.owners.jobEnded)
			j.owners.jobEnded = nil
		}
		j.startNextOwnerRestore()
	})
}

// Writes reports whether this node is working on a restore into a namespace.
func (j *Jobs) Writes(namespace uint64) bool { return j.target.Load() == namespace }

// startForPeer validates a request of another job, and starts a job for it that ends at the latest with ctx. The restore
// is listed by the other job.
func (j *Jobs) startForPeer(ctx context.Context, s *store.Store, r *atollpb.RestoreRequest, run func(*restoreJob, context.Context) error) (*restoreJob, <-chan error, error) {
	if parts := j.parts.Load(); parts != nil && parts.partsOf == r.GetId() {
		j = parts
	}
	var started *restoreJob
	result := make(chan error, 1)
	err := j.withValidatedJob(ctx, s, r, func(o *restoreJob) error {
		started = o
		j.start(r, func(jobCtx context.Context) error {
			jobCtx, cancel := context.WithCancel(jobCtx)
			defer cancel()
			defer context.AfterFunc(ctx, cancel)()
			return run(o, jobCtx)
		}, func(err error) { result <- err })
		return nil
	})
	return started, result, err
}

// newJob returns the job of a request, once the node's view is as new as the request. It returns gRPC status errors.
func (j *Jobs) newJob(ctx context.Context, s *store.Store, r *atollpb.RestoreRequest) (*restoreJob, error) {
	view, err := j.cfg.Views.Wait(ctx, r.GetRevision())
	if err != nil {
		return nil, status.FromContextError(err).Err()
	}
	if !feature.NamespaceRestore.EnabledAt(view.FormatVersion()) {
		return nil, status.Error(codes.FailedPrecondition, "this restore needs a newer release than some nodes of the cluster run: upgrade them first")
	}
	o := &restoreJob{jobs: j, store: s, group: j.cfg.Group(), view: view, request: r, status: new(restoreStatus)}
	if r.GetAtMs() != 0 {
		o.at = time.UnixMilli(r.GetAtMs())
	}
	return o, nil
}

// withValidatedJob validates a request, and then calls use with the runner locked and ready. use must start or close the job.
func (j *Jobs) withValidatedJob(ctx context.Context, s *store.Store, r *atollpb.RestoreRequest, use func(*restoreJob) error) error {
	o, err := j.newJob(ctx, s, r)
	if err != nil {
		return err
	}
	j.runner.Lock()
	defer j.runner.Unlock()
	defer j.startNextOwnerRestore()
	if !r.GetByOwner() && j.owners.jobEnded != nil {
		if err := o.checkRequest(); err != nil { // A mistake in the request shouldn't cost the owner its progress.
			return err
		}
		if err := j.interruptOwnerJob(ctx); err != nil {
			return err
		}
	}
	if isOwnerPart(r) {
		j.yieldToPart(r)
	}
	switch err := j.runner.CheckReady(); {
	case errors.Is(err, job.ErrClosed):
		return errShuttingDown
	case err != nil && isOwnerPart(r):
		return errGroupBusy
	case err != nil:
		return status.Errorf(codes.Aborted, "a restore of %s is already running, and a group runs only one at a time: wait for it to finish", j.running)
	}
	if err := o.resolveRequest(ctx); err != nil {
		return err
	}
	return use(o)
}

// statusError converts the reason why a restore can't start to a gRPC status error.
func statusError(err error) error {
	code := codes.Unavailable
	switch {
	case errors.Is(err, save.ErrNotRestorable):
		code = codes.OutOfRange
	case errors.Is(err, save.ErrDamage):
		code = codes.DataLoss
	case errors.Is(err, store.ErrDiskFull):
		code = codes.ResourceExhausted
	}
	return status.Error(code, err.Error())
}
