package restore

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	frameBytes        = 128 << 10 // A frame exceeds this size by at most one row.
	sendProgressEvery = 250 * time.Millisecond
)

// StreamSourceRows streams a namespace's data of a past time to a primary that is restoring it. s is the store
// that this node serves as the primary, or nil on a replica. Sending counts as this node's one restore, because it needs the same temporary
// store. It returns gRPC status errors.
func (j *Jobs) StreamSourceRows(s *store.Store, r *atollpb.RestoreRequest, stream grpc.ServerStreamingServer[atollpb.PastFrame]) error {
	if s == nil && r.GetAtMs() == 0 {
		return status.Error(codes.FailedPrecondition, "this node is not the primary, so it has only past data")
	}
	if r.GetOp() == atollpb.RestoreOp_RESTORE_OP_SHOW {
		return j.offerSource(r, stream)
	}
	if r.GetOp() != atollpb.RestoreOp_RESTORE_OP_CHECK || r.GetSourceGroup() != j.cfg.Group() || r.GetSourceBackups() || r.GetTargetId() == 0 {
		return status.Errorf(codes.InvalidArgument, "invalid request: expected a request for point-in-time data of group %d", j.cfg.Group())
	}
	// The job hands its frames to this goroutine, so that a receiver that has stopped reading can't block Close.
	frames := make(chan *atollpb.PastFrame)
	o, result, err := j.startForPeer(stream.Context(), s, r, func(o *restoreJob, ctx context.Context) error {
		j.cfg.Logger.Info("sending a namespace's past to another node", "namespace", r.GetSource(), "at", o.at.UTC(), "into_id", r.GetTargetId(), "token_id", r.GetTokenId())
		return o.withSourceStore(ctx, func(ctx context.Context, rows *store.Store) error { return o.sendRows(ctx, rows, frames) })
	})
	for tick := time.Tick(sendProgressEvery); err == nil; {
		select {
		case f := <-frames:
			tick, err = nil, stream.Send(f)
		case <-tick:
			err = stream.Send(&atollpb.PastFrame{Progress: o.status.get()})
		case err := <-result:
			if isOwnerPart(r) && errors.Is(err, errInterrupted) {
				return errGroupBusy
			}
			if err != nil {
				return statusError(err)
			}
			return nil
		}
	}
	return err
}

// sendRows sends the header, and then the rows of the requested keys.
func (o *restoreJob) sendRows(ctx context.Context, rows *store.Store, frames chan<- *atollpb.PastFrame) (err error) {
	defer recoverTx(&err)
	functions, err := o.functionsToCopy(rows)
	if err != nil {
		return err
	}
	had := rows.Shard(o.source).Counters()
	frame, size := &atollpb.PastFrame{Header: &atollpb.PastHeader{
		NamespaceId: uint64(o.source), Keys: uint64(had.Keys), Bytes: o.bytesToRestore(rows), Versions: rows.Applied().Versions, Functions: functions,
	}}, 0
	limiter := rate.NewLimiter(rate.Inf, frameBytes)
	if bound := o.jobs.cfg.BytesPerSecond; bound > 0 {
		limiter.SetLimit(rate.Limit(bound))
	}
	flush := func() error {
		for ; size > 0; size -= min(size, frameBytes) {
			if err := limiter.WaitN(ctx, min(size, frameBytes)); err != nil {
				return err
			}
		}
		select {
		case frames <- frame:
			frame = new(atollpb.PastFrame)
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err := flush(); err != nil {
		return err
	}
	pattern := []byte(o.request.GetOnly())
	err = o.eachSourceRow(ctx, rows, func(db int, row, value []byte) error {
		if !o.selects(pattern, store.KeyOfRow(row)) {
			return nil
		}
		frame.Rows = append(frame.Rows, &atollpb.PastRow{Db: uint32(db), Key: bytes.Clone(row), Value: bytes.Clone(value)})
		if size += len(row) + len(value); size < frameBytes {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}
