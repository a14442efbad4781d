package move

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// sourceAbortWait is how long the target waits, after the stream has ended, before it asks for the abort itself.
const sourceAbortWait = 200 * time.Millisecond

// errBroken marks the end of a stream after which the target knows exactly which batches it has written.
var errBroken = errors.New("the connection from the move's source group was interrupted")

// receiver is the target's side of a transfer. It outlives its stream if the source may resume.
type receiver struct {
	transfer
	incoming  placement.Copy
	resumable bool
	isChild   bool // Of a split.

	// mu is held while a frame is handled. A broken stream may still deliver frames after its successor has begun.
	mu      sync.Mutex
	streams int    // The number of the latest stream. Only that one may write.
	written uint64 // The number of the last batch that was written, if resumable.
	failed  error  // Set after an error that may have left a batch written or not.
}

// Receive serves the target's side of one stream of a transfer.
func (w *Worker) Receive(stream atollpb.Transfer_MoveServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	h := first.GetHello()
	if h == nil {
		return status.Error(codes.InvalidArgument, "the first message of a move's stream must be a hello message")
	}
	to := recipient.Header{WireVersion: h.GetWireVersion(), ClusterID: h.GetClusterId(), ToNodeID: h.GetToNodeId()}
	if err := to.Check(w.cfg.ClusterID(), w.cfg.NodeID); err != nil {
		return err
	}
	find := w.beginReceiving
	if h.GetResume() {
		find = w.resumeReceiving
	}
	r, err := find(stream.Context(), h)
	if err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	defer w.trackTransfer(&r.transfer)()
	switch err = r.receive(stream); {
	case err == nil:
		return nil
	case r.resumable && errors.Is(err, errBroken): // If the source is dead, the metadata leader aborts the move.
		return status.Error(codes.Unavailable, err.Error())
	}
	// The source asks for the abort too, but it may be dead.
	if r.isMoveInProgress() && !r.awaitAbortBySource(stream.Context()) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(stream.Context()), w.cfg.TimeoutScale.Scale(sealTimeout))
		defer cancel()
		r.abort(ctx, fmt.Errorf("node %s of the target group: %w", w.cfg.NodeID, err))
	}
	return status.Error(codes.Aborted, err.Error())
}

// beginReceiving checks that this node is the target of the move, and replaces any older copy by an empty, incoming one.
func (w *Worker) beginReceiving(ctx context.Context, h *atollpb.MoveHello) (*receiver, error) {
	v, err := w.cfg.Views.Wait(ctx, h.GetMoveId())
	if err != nil {
		return nil, err
	}
	p, id := w.primaryState(v), placement.ShardID(h.GetNamespaceId())
	if p.store == nil {
		return nil, errors.New("this node is not the primary")
	}
	a, _ := p.placementOf(id)
	if a.History != h.GetMetadataHistoryId() {
		return nil, errors.New("the move belongs to a different metadata history, as after a restore of the metadata")
	}
	c := p.copyState(id)
	incoming, err := placement.Begin(a, p.epoch, h.GetMoveId(), c)
	if err == nil {
		err = whenConfirmed(ctx, func() error { return p.setCopyState(id, a.Revision, c, incoming) })
	}
	if err != nil {
		return nil, err
	}
	r := &receiver{transfer: w.newTransfer(p, id, h.GetMoveId(), a.History), incoming: incoming, resumable: h.GetResumable()}
	r.isChild = a.Placement.GetState() == placement.Pending
	if r.resumable {
		r.withLock(func() { w.receiving[id] = r })
	}
	return r, nil
}

// resumeReceiving returns the transfer that this process has begun for the move.
func (w *Worker) resumeReceiving(_ context.Context, h *atollpb.MoveHello) (*receiver, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.receiving[placement.ShardID(h.GetNamespaceId())]
	if r == nil || r.move != h.GetMoveId() || r.lineageID != h.GetMetadataHistoryId() {
		return nil, errors.New("the target node has restarted, or the move has ended, so the transfer has to start again")
	}
	return r, nil
}

// isMoveInProgress reports whether the node's newest view shows the move as open.
func (t *transfer) isMoveInProgress() bool {
	a, _ := primary{view: t.worker.cfg.Views.Current()}.placementOf(t.shard)
	return a.History == t.lineageID && a.Placement.GetMove().GetId() == t.move
}

// awaitAbortBySource gives a source that has closed the stream the time to abort the move with its own reason, such as a timeout.
// It reports whether the move has ended.
func (t *transfer) awaitAbortBySource(stream context.Context) bool {
	if stream.Err() == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(stream), sourceAbortWait)
	defer cancel()
	for range t.worker.cfg.Views.Updates(ctx) {
		if !t.isMoveInProgress() {
			return true
		}
	}
	return false
}

// receive takes over from any earlier stream, acknowledges the first frame, and handles the others until the move is
// switched.
func (r *receiver) receive(stream atollpb.Transfer_MoveServer) error {
	r.mu.Lock()
	r.streams++
	number, ack, err := r.streams, &atollpb.MoveAck{BatchesWritten: r.written}, r.failed
	r.mu.Unlock()
	for err == nil {
		var f *atollpb.MoveFrame
		if ack != nil {
			err = stream.Send(ack)
		}
		if err == nil {
			f, err = stream.Recv()
		}
		if err != nil {
			return fmt.Errorf("%w: %s", errBroken, status.Convert(err).Message())
		}
		if ack, err = r.handleFrame(stream.Context(), number, f); err == nil && isEnd(f) {
			_ = stream.Send(ack) // The source may have seen the switch, and closed the stream.
			return nil
		}
	}
	return err
}

func isEnd(f *atollpb.MoveFrame) bool {
	_, ok := f.GetKind().(*atollpb.MoveFrame_EndPauseMs)
	return ok
}

// handleFrame carries out a frame of the stream with the given number. It returns the acknowledgement, if one is due.
func (r *receiver) handleFrame(ctx context.Context, stream int, f *atollpb.MoveFrame) (ack *atollpb.MoveAck, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if stream != r.streams {
		return nil, fmt.Errorf("%w: another stream has replaced it", errBroken)
	}
	switch k := f.GetKind().(type) {
	case *atollpb.MoveFrame_Batch:
		if err = r.writeBatch(ctx, f.GetBatchNumber(), k.Batch); err == nil && !r.resumable {
			return nil, nil
		}
	case *atollpb.MoveFrame_Sync:
		r.withLock(func() { r.phase = atollpb.MovePhase_MOVE_PHASE_CATCHING_UP })
		err = r.endRound(ctx)
	case *atollpb.MoveFrame_EndPauseMs:
		err = r.completeCopy(ctx, time.Duration(k.EndPauseMs)*time.Millisecond)
	default:
		err = errors.New("the source sent an unexpected message")
	}
	if errors.Is(err, store.ErrPrimaryUnconfirmed) && ctx.Err() != nil { // The write was still waiting for the lease.
		return nil, fmt.Errorf("%w: %w", errBroken, ctx.Err())
	}
	r.failed = err
	return &atollpb.MoveAck{BatchesWritten: r.written}, err
}

func (r *receiver) writeBatch(ctx context.Context, number uint64, batch []byte) error {
	if r.resumable && number != r.written+1 {
		return fmt.Errorf("the source sent batch %d after batch %d", number, r.written)
	}
	if err := whenConfirmed(ctx, func() error { return r.primary.store.WriteMoveBatch(uint64(r.shard), r.move, batch) }); err != nil {
		return err
	}
	r.written = number
	r.withLock(func() { r.copied += uint64(len(batch)) })
	return nil
}

// endRound makes the batches so far durable. The copy is consistent at this point, and the source may seal next.
func (r *receiver) endRound(ctx context.Context) error {
	if child, ns := r.worker.cfg.Views.Current().Shard(r.shard); r.isChild {
		if err := checkShare(ns, child, r.primary.usage(r.shard)); err != nil {
			return err
		}
	}
	return whenConfirmed(ctx, func() error { return r.primary.store.SyncMoveBatches(uint64(r.shard), r.move) })
}

// completeCopy completes the copy durably. Unless it is the child of a split, whose source collects all arrivals, it then asks
// for the switch. paused is the time since the source's seal.
func (r *receiver) completeCopy(ctx context.Context, paused time.Duration) error {
	sealedAt := time.Now().Add(-paused)
	// An entry of a later epoch must not complete the copy: rows may have been lost in between.
	if epoch := r.primary.store.Applied().Epoch; epoch != r.primary.epoch {
		return fmt.Errorf("the target group's primary changed or restarted during the move (epoch %d)", epoch)
	}
	if err := r.primary.setCopyState(r.shard, r.move, r.incoming, placement.Arrive(r.incoming)); err != nil {
		return fmt.Errorf("complete the copy: %w", err)
	}
	if r.isChild {
		return nil
	}
	// Don't depend on the stream, which the source closes as soon as its own view shows the switch.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.worker.cfg.TimeoutScale.Scale(sealTimeout))
	defer cancel()
	if err := r.requestSwitch(ctx, sealedAt); err != nil {
		return fmt.Errorf("request the switch to this group: %w", err)
	}
	r.log.Info("a namespace has moved to this group", "pause", time.Since(sealedAt))
	return nil
}
