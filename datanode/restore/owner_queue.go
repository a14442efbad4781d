package restore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A node runs one restore at a time, because each needs a temporary copy of the store. Operators are refused while
// another operator's restore runs. Owners of namespaces don't know of each other, so their restores wait in a queue,
// in the order of their arrival, with at most one for each namespace.
//
// An operator never waits behind them. An operator's request cancels the owner's running restore, which keeps its place
// in the queue and starts over later. That is safe, because a restore either changes nothing before its last step, or
// only overwrites keys with the values that it will write again.
//
// The queue is in memory. Like a running restore, it is lost when the primary changes or restarts.

const (
	// ownerQueueMax limits the restores that are queued or running. It only keeps their list within one message. A namespace has one
	// at most, so no tenant can yield, and a newcomer must find room to wait for its turn.
	ownerQueueMax = 1024
	ownerEndedMax = 64 // The restores that are remembered after they have ended.
	stepQueued    = "wait for other restores"
	// Each restore opens a second store. A full one also leaves the replaced data on the disk, outside the namespace's limits.
	ownerRestoreEvery = time.Hour
	ownerRestoreBurst = 5
	// operatorBeginWait is how long the queue waits after an operator's check, for the request that begins the restore.
	operatorBeginWait = 5 * time.Second
)

var errInterrupted = errors.New("an operator's restore has interrupted it")

// ownerQueue holds the restores that owners have asked for. The runner's mutex guards it.
type ownerQueue struct {
	entries []*ownerRestore // Oldest first, and at most one for each namespace.
	// jobEnded is nil unless the runner works for an owner. That includes sending rows to another group.
	jobEnded         chan struct{}
	waitingOperators int         // Requests that wait for jobEnded.
	resume           *time.Timer // Not nil while the queue waits for operatorBeginWait.
}

// ownerRestore is one entry of the queue.
type ownerRestore struct {
	request *atollpb.RestoreRequest
	status  *restoreStatus
	store   *store.Store // The primary's store. Nil once the restore has ended.
	epoch   uint64       // The group's epoch when the restore was queued.
	byToken bool         // The request's TokenId is that of a token, and not a person's name.
	cause   error        // Why the restore was canceled, or has failed.
	// rules are the ownerRules when the restore was queued. A person's request doesn't say which of them has allowed it.
	rules    []uint64
	revision uint64 // The view's revision at that time.
	// allowance limits the restores of the namespace, and passes to its next entry. charged is set once this one has counted.
	allowance *rate.Limiter
	charged   bool
	// earlierKeys is the most keys that an interrupted attempt has written.
	earlierKeys uint64
}

func (e *ownerRestore) state() atollpb.RestoreState { return e.status.get().GetState() }
func (e *ownerRestore) ended() bool                 { return e.store == nil }

// visibleTo reports whether the sender of a request may see and stop the restore.
func (e *ownerRestore) visibleTo(r *atollpb.RestoreRequest) bool {
	return !r.GetByOwner() || r.GetTargetId() == e.request.GetTargetId()
}

// describe returns the restore's status for the sender of a request.
func (e *ownerRestore) describe(r *atollpb.RestoreRequest) *atollpb.RestoreResponse {
	out := e.status.get()
	if r.GetByOwner() && out.GetState() == atollpb.RestoreState_RESTORE_STATE_FAILED {
		out.Why = describeEffect(out, e.cause) + ": " + errorForOwner(e.cause).Error()
	}
	return out
}

// latest returns the namespace's entry, or nil.
func (q *ownerQueue) latest(namespace uint64) *ownerRestore {
	for _, e := range q.entries {
		if e.request.GetTargetId() == namespace {
			return e
		}
	}
	return nil
}

// checkRoom returns an error unless a restore of the namespace can be added.
func (q *ownerQueue) checkRoom(namespace uint64, now time.Time) error {
	switch e := q.latest(namespace); {
	case e != nil && !e.ended():
		return refuseOwner(codes.Aborted, "a restore of this namespace is already queued or running: wait for it to finish, or stop it")
	case e != nil && e.allowance.TokensAt(now) < 1:
		return refuseOwner(codes.Aborted, "an owner may restore a namespace %d times in a row, and then once an hour: try again later, or ask an operator", ownerRestoreBurst)
	case len(q.entries)-q.endedCount() >= ownerQueueMax:
		return refuseOwner(codes.Aborted, "the queue of restores is full (at most %d): try again later", ownerQueueMax)
	}
	return nil
}

func (q *ownerQueue) endedCount() (n int) {
	for _, e := range q.entries {
		if e.ended() {
			n++
		}
	}
	return n
}

// add appends an entry. It forgets the namespace's previous restore, and the oldest that have ended if there are too many.
func (q *ownerQueue) add(entry *ownerRestore) {
	entry.allowance = rate.NewLimiter(rate.Every(ownerRestoreEvery), ownerRestoreBurst)
	if previous := q.latest(entry.request.GetTargetId()); previous != nil {
		entry.allowance = previous.allowance
		q.entries = slices.DeleteFunc(q.entries, func(e *ownerRestore) bool { return e == previous })
	}
	for range q.endedCount() - ownerEndedMax {
		oldest := slices.IndexFunc(q.entries, (*ownerRestore).ended)
		q.entries = slices.Delete(q.entries, oldest, oldest+1)
	}
	q.entries = append(q.entries, entry)
}

// checkOrEnqueue validates an owner's request, and adds it to the queue unless it is only a check. Finding the point in
// time needs the runner, so the owner learns only at the start of the restore whether that time is too early.
func (j *Jobs) checkOrEnqueue(ctx context.Context, s *store.Store, r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
	o, err := j.newJob(ctx, s, r)
	if err != nil {
		return nil, err
	}
	if err := o.checkRequest(); err != nil || o.isSourceOnly() {
		return new(atollpb.RestoreResponse), errorForOwner(err)
	}
	j.runner.Lock()
	defer j.runner.Unlock()
	if errors.Is(j.runner.CheckReady(), job.ErrClosed) {
		return nil, errShuttingDown
	}
	if last := j.last.get(); last.GetState() == atollpb.RestoreState_RESTORE_STATE_RUNNING && last.GetTargetId() == r.GetTargetId() {
		return nil, errSuperseded
	}
	if err := j.owners.checkRoom(r.GetTargetId(), j.cfg.Now()); err != nil || r.GetOp() == atollpb.RestoreOp_RESTORE_OP_CHECK {
		return new(atollpb.RestoreResponse), err
	}
	entry := &ownerRestore{
		request: r, status: j.newStatus(r, atollpb.RestoreState_RESTORE_STATE_QUEUED), store: s,
		epoch: o.view.Group(o.group).GetEpoch(), byToken: !strings.HasPrefix(r.GetTokenId(), adminapi.PersonPrefix), rules: ownerRules(o.view, r.GetTargetId()),
		revision: o.view.Revision(),
	}
	entry.status.update(func(r *atollpb.RestoreResponse) { r.Step = stepQueued })
	j.owners.add(entry)
	j.startNextOwnerRestore()
	return entry.describe(r), nil
}

// holdOwnerQueue keeps queued restores from starting between an operator's check and its next request, which would
// interrupt them again, or between the attempts of an older restore's part. The runner must be locked.
func (j *Jobs) holdOwnerQueue() {
	if j.owners.resume != nil {
		j.owners.resume.Reset(operatorBeginWait)
		return
	}
	j.owners.resume = time.AfterFunc(operatorBeginWait, j.resumeOwnerQueue)
}

// resumeOwnerQueue undoes holdOwnerQueue, and starts the next restore. It locks the runner.
func (j *Jobs) resumeOwnerQueue() {
	j.runner.Lock()
	defer j.runner.Unlock()
	j.releaseOwnerQueue()
	j.startNextOwnerRestore()
}

// releaseOwnerQueue undoes holdOwnerQueue. The runner must be locked.
func (j *Jobs) releaseOwnerQueue() {
	if j.owners.resume != nil {
		j.owners.resume.Stop()
		j.owners.resume = nil
	}
}

// startNextOwnerRestore starts the oldest queued restore, if the runner is idle and no operator waits for it. The runner
// must be locked.
func (j *Jobs) startNextOwnerRestore() {
	next := slices.IndexFunc(j.owners.entries, func(e *ownerRestore) bool { return !e.ended() })
	if next < 0 || j.owners.waitingOperators > 0 || j.owners.resume != nil || j.runner.CheckReady() != nil {
		return
	}
	entry := j.owners.entries[next]
	entry.status.update(func(r *atollpb.RestoreResponse) {
		if r.GetOnly() != "" {
			entry.earlierKeys = max(entry.earlierKeys, r.GetKeys())
		}
		r.State, r.Step, r.Keys, r.Refused, r.Why = atollpb.RestoreState_RESTORE_STATE_RUNNING, "begin", 0, 0, ""
	})
	var interrupted bool
	j.start(entry.request, func(ctx context.Context) error {
		defer func() { interrupted = errors.Is(context.Cause(ctx), errInterrupted) }()
		return j.runOwnerRestore(ctx, entry)
	}, func(err error) {
		if err == nil || !interrupted || entry.cause != nil || errors.Is(err, store.ErrMaybe) {
			j.finishOwnerRestore(entry, err)
			return
		}
		j.cfg.Logger.Info("an owner's restore was interrupted for an operator's or an older one, and will start over", "namespace", entry.request.GetSource())
		entry.status.update(func(r *atollpb.RestoreResponse) {
			r.State, r.Step, r.Done, r.Most = atollpb.RestoreState_RESTORE_STATE_QUEUED, stepQueued, 0, 0
		})
	})
}

// runOwnerRestore validates the request again, because much may have changed while it was queued, and carries it out.
func (j *Jobs) runOwnerRestore(ctx context.Context, entry *ownerRestore) error {
	o, err := j.newJob(ctx, entry.store, entry.request)
	if err != nil {
		return err
	}
	o.status, o.queued = entry.status, entry
	if err := o.checkStillAllowed(); err != nil {
		return err
	}
	if err := o.resolveRequest(ctx); err != nil {
		return err
	}
	if !entry.charged {
		entry.charged = entry.allowance.AllowN(j.cfg.Now(), 1)
	}
	return o.run(ctx)
}

func (j *Jobs) finishOwnerRestore(entry *ownerRestore, err error) {
	if err != nil && entry.cause != nil && !errors.Is(err, entry.cause) {
		err = errors.Join(entry.cause, err)
	}
	if entry.store, entry.cause = nil, err; err != nil {
		entry.status.update(func(r *atollpb.RestoreResponse) { r.Keys = max(r.GetKeys(), entry.earlierKeys) })
	}
	j.recordResult(entry.status, err)
}

// cancelOwnerRestore makes a restore fail, unless it has ended or is past its last step. The runner must be locked.
func (j *Jobs) cancelOwnerRestore(entry *ownerRestore, cause error) {
	switch entry.state() {
	case atollpb.RestoreState_RESTORE_STATE_QUEUED:
		j.finishOwnerRestore(entry, cause)
	case atollpb.RestoreState_RESTORE_STATE_RUNNING:
		entry.cause = cause
		j.runner.Cancel(cause)
	}
}

// interruptOwnerJob cancels what the runner does for an owner, and waits until that has ended. The runner must be locked,
// and is unlocked during the wait. It returns gRPC status errors.
func (j *Jobs) interruptOwnerJob(ctx context.Context) error {
	j.owners.waitingOperators++
	defer func() { j.owners.waitingOperators-- }()
	for j.owners.jobEnded != nil && ctx.Err() == nil {
		ended := j.owners.jobEnded
		j.runner.Cancel(errInterrupted)
		j.runner.Unlock()
		select {
		case <-ended:
		case <-ctx.Done():
		}
		j.runner.Lock()
	}
	return status.FromContextError(ctx.Err()).Err()
}
