package restore

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// renewEvery is how often a participant keeps the store from deleting staged rows as abandoned.
const renewEvery = time.Minute

// participant carries out one group's parts of a restore, and holds what they have staged.
type participant struct {
	ctx   context.Context
	jobs  *Jobs
	store *store.Store
	close func()

	mu     sync.Mutex
	staged []*restoreJob
}

func newParticipant(ctx context.Context, j *Jobs, s *store.Store) *participant {
	p := &participant{ctx: ctx, jobs: j, store: s}
	p.close = retry.Every(ctx, renewEvery, func() { _ = p.check() }) // The coordinator's check reports a lasting error.
	return p
}

// step is a stepFunc.
func (p *participant) step(r *atollpb.RestoreRequest, report func(*atollpb.RestoreResponse) error) error {
	switch op := r.GetOp(); {
	case op == atollpb.RestoreOp_RESTORE_OP_BEGIN && r.GetTargetId() != 0 && r.GetPart() != nil && slotsOf(r.GetPart()).Len() > 0:
		return p.runPartWithRetries(r, report)
	case op == atollpb.RestoreOp_RESTORE_OP_CHECK:
		return p.check()
	case op == atollpb.RestoreOp_RESTORE_OP_COMMIT:
		return p.commit(&store.SharedFlush{Number: r.GetFlush(), Slots: hashslot.Count})
	}
	return status.Error(codes.InvalidArgument, "the requested operation is unknown")
}

func (p *participant) runPart(r *atollpb.RestoreRequest, report func(*atollpb.RestoreResponse) error) error {
	ctx, cancel := context.WithCancelCause(p.ctx)
	defer cancel(nil)
	o, result, err := p.jobs.startForPeer(ctx, p.store, r, (*restoreJob).run)
	if err != nil {
		return err
	}
	stopReports := retry.Every(ctx, sendProgressEvery, func() {
		if err := report(o.status.get()); err != nil {
			cancel(err)
		}
	})
	err = <-result
	stopReports()
	if err = errors.Join(context.Cause(ctx), err, report(o.status.get())); err != nil || r.GetOnly() != "" {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	o.pointInTime = nil // It is closed, but still refers to the temporary store's memory.
	p.staged = append(p.staged, o)
	return nil
}

// check returns an error if it is known that the staged rows can't be committed.
func (p *participant) check() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	view := p.jobs.cfg.Views.Current()
	for _, o := range p.staged {
		if view.Group(o.group).GetEpoch() != o.view.Group(o.group).GetEpoch() {
			return errors.New("the group's primary has changed")
		}
		if err := errors.Join(o.checkTarget(view.Namespace(o.target.ID)), o.staged.flush()); err != nil {
			return err
		}
	}
	return nil
}

func (p *participant) commit(flush *store.SharedFlush) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	staged := p.staged
	p.staged = nil
	for _, o := range staged {
		if err := o.commitStaged(o.staged, flush); err != nil {
			return err
		}
	}
	return nil
}

// ServeParts carries out the steps that the coordinator of a restore sends, of which r is the first. s is the store that
// this node serves as the primary. Rows that are still staged when the stream ends are abandoned.
func (j *Jobs) ServeParts(s *store.Store, r *atollpb.RestoreRequest, stream atollpb.PastData_RestorePartsServer) (err error) {
	p := newParticipant(stream.Context(), j, s)
	defer p.close()
	if r.GetByOwner() {
		defer j.resumeOwnerQueue()
	}
	report := func(progress *atollpb.RestoreResponse) error {
		return stream.Send(&atollpb.PartFrame{Progress: progress})
	}
	for err == nil {
		end := new(atollpb.PartFrame)
		if err := p.step(r, report); err != nil {
			end.Error, end.ErrorForOwner = status.Convert(err).Message(), errorForOwner(err).Error()
		}
		if err = stream.Send(end); err == nil {
			r, err = stream.Recv()
		}
	}
	return err
}

// partError is the failure of a step in another group. It wraps what an owner may know.
type partError struct{ frame *atollpb.PartFrame }

func (e partError) Error() string { return e.frame.GetError() }
func (e partError) Unwrap() error { return &ownerError{codes.Aborted, e.frame.GetErrorForOwner()} }

// remoteSteps returns the stepFunc of another group. Its first call opens a stream, which lasts until ctx ends.
func (o *restoreJob) remoteSteps(ctx context.Context, group uint32) stepFunc {
	var stream atollpb.PastData_RestorePartsClient
	return func(r *atollpb.RestoreRequest, report func(*atollpb.RestoreResponse) error) error {
		if stream == nil {
			client, err := o.dialPrimary(group, r)
			if err != nil {
				return err
			}
			if stream, err = client.RestoreParts(ctx); err != nil {
				return err
			}
		}
		if err := stream.Send(r); err != nil && !errors.Is(err, io.EOF) { // After EOF, Recv has the reason.
			return err
		}
		for {
			switch frame, err := stream.Recv(); {
			case err != nil:
				return errors.New(status.Convert(err).Message())
			case frame.GetError() != "":
				return partError{frame}
			case frame.GetProgress() == nil:
				return nil
			case report != nil:
				if err := report(frame.GetProgress()); err != nil {
					return err
				}
			}
		}
	}
}
