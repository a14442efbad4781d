package restore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/job"
	"github.com/atolldb/atoll/datanode/internal/save"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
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

// formatNeeded is the first cluster format version in which every node can replace a namespace's data atomically.
const formatNeeded = 2

// Jobs runs a node's restores, one at a time.
type Jobs struct {
	cfg     Config
	runner  job.Runner               // Its mutex also guards the fields below.
	last    *atollpb.RestoreResponse // Never nil. It is replaced, never modified.
	running string                   // The source of the runner's latest job, which may be one that sends rows to another group.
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
	return &Jobs{cfg: c, last: new(atollpb.RestoreResponse)}
}

// Close cancels the running job and waits for it.
func (j *Jobs) Close() { j.runner.Close() }

var errStopped = errors.New("an operator stopped the restore")

// HandleRequest handles an operator's request to check, start, show or stop a restore. s is the store that this node serves as
// the primary. It returns gRPC status errors.
func (j *Jobs) HandleRequest(ctx context.Context, s *store.Store, r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
	switch r.GetOp() {
	case atollpb.RestoreOp_RESTORE_OP_SHOW:
	case atollpb.RestoreOp_RESTORE_OP_STOP:
		j.runner.Lock()
		defer j.runner.Unlock()
		if r.GetId() == "" || r.GetId() != j.last.GetId() {
			return nil, status.Error(codes.NotFound, "this node has no record of that restore")
		}
		if j.last.GetState() == atollpb.RestoreState_RESTORE_STATE_RUNNING {
			j.runner.Cancel(errStopped)
		}
		return j.last, nil
	case atollpb.RestoreOp_RESTORE_OP_BEGIN, atollpb.RestoreOp_RESTORE_OP_CHECK:
		return j.checkOrStart(ctx, s, r)
	default:
		return nil, status.Error(codes.InvalidArgument, "the requested operation is unknown")
	}
	return j.status(), nil
}

func (j *Jobs) status() *atollpb.RestoreResponse {
	j.runner.Lock()
	defer j.runner.Unlock()
	return j.last
}

// checkOrStart validates a request, and starts the job unless the request is only a check.
func (j *Jobs) checkOrStart(ctx context.Context, s *store.Store, r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
	out := new(atollpb.RestoreResponse)
	err := j.withValidatedJob(ctx, s, r, func(o *restoreJob) error {
		if r.GetOp() == atollpb.RestoreOp_RESTORE_OP_CHECK {
			return o.close()
		}
		out = &atollpb.RestoreResponse{
			Id: rand.Text(), State: atollpb.RestoreState_RESTORE_STATE_RUNNING, Source: r.GetSource(), TargetId: r.GetTargetId(), AtMs: r.GetAtMs(),
			Only: r.GetOnly(), Step: "begin", BeganMs: j.cfg.Now().UnixMilli(),
		}
		j.last, j.running = out, r.GetSource()
		j.cfg.Logger.Info("restore began", "id", out.GetId(), "namespace", r.GetSource(), "at", o.at.UTC(), "source_group", o.sourceGroup(), "into_id", r.GetTargetId(),
			"only", r.GetOnly(), "token_id", r.GetTokenId())
		j.runner.Start(func(ctx context.Context) error { return o.withSourceStore(ctx, o.restoreFrom) }, j.recordResult)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// withValidatedJob validates a request, and then calls use with the runner locked and ready. use must start or close the job.
func (j *Jobs) withValidatedJob(ctx context.Context, s *store.Store, r *atollpb.RestoreRequest, use func(*restoreJob) error) error {
	view, err := j.cfg.Views.Wait(ctx, r.GetRevision())
	if err != nil {
		return status.FromContextError(err).Err()
	}
	if view.FormatVersion() < formatNeeded {
		return status.Error(codes.FailedPrecondition, "this restore needs a newer release than some nodes of the cluster run: upgrade them first")
	}
	j.runner.Lock()
	defer j.runner.Unlock()
	switch err := j.runner.CheckReady(); {
	case errors.Is(err, job.ErrClosed):
		return status.Error(codes.Unavailable, "the node is shutting down")
	case err != nil:
		return status.Errorf(codes.Aborted, "a restore of %s is already running, and a group runs only one at a time: wait for it to finish", j.running)
	}
	o := &restoreJob{jobs: j, store: s, group: j.cfg.Group(), view: view, request: r}
	if r.GetAtMs() != 0 {
		o.at = time.UnixMilli(r.GetAtMs())
	}
	if err := o.resolveRequest(ctx); err != nil {
		return err
	}
	return use(o)
}

// updateStatus replaces the job's status with a copy that f has modified.
func (j *Jobs) updateStatus(f func(r *atollpb.RestoreResponse)) {
	j.runner.Lock()
	defer j.runner.Unlock()
	j.updateStatusLocked(f)
}

func (j *Jobs) updateStatusLocked(f func(r *atollpb.RestoreResponse)) {
	j.last = proto.CloneOf(j.last)
	f(j.last)
}

// recordResult records the result of the job. The runner calls it with the mutex held.
func (j *Jobs) recordResult(err error) {
	j.updateStatusLocked(func(r *atollpb.RestoreResponse) {
		r.EndedMs = j.cfg.Now().UnixMilli()
		took := time.Duration(r.EndedMs-r.GetBeganMs()) * time.Millisecond
		if r.State = atollpb.RestoreState_RESTORE_STATE_DONE; err == nil {
			j.cfg.Logger.Info("restore done", "id", r.GetId(), "namespace", r.GetSource(), "keys", r.GetKeys(), "refused", r.GetRefused(), "took", took)
			return
		}
		r.State, r.Why = atollpb.RestoreState_RESTORE_STATE_FAILED, err.Error()
		switch {
		case errors.Is(err, store.ErrMaybe):
			r.Why = "the outcome is unknown, so check whether the data was restored: " + r.GetWhy()
		case r.GetOnly() == "":
			r.Why = "the namespace was not changed: " + r.GetWhy()
		default:
			r.Why = fmt.Sprintf("%d keys were restored before the failure, and repeating the command starts over: %s", r.GetKeys(), r.GetWhy())
		}
		j.cfg.Logger.Error("restore failed", "id", r.GetId(), "namespace", r.GetSource(), "step", r.GetStep(), "took", took, "err", err)
	})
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
