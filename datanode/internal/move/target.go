package move

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recipient"
	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// sourceAbortWait is how long the target waits, after the stream has ended, before it asks for the abort itself.
const sourceAbortWait = 200 * time.Millisecond

// Receive serves the target's side of a transfer.
func (w *Worker) Receive(stream atollpb.Transfer_MoveServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	h := first.GetHello()
	if h == nil {
		return status.Error(codes.InvalidArgument, "the first message must be a hello")
	}
	to := recipient.Header{WireVersion: h.GetWireVersion(), ClusterID: h.GetClusterId(), ToNodeID: h.GetToNodeId()}
	if err := to.Check(w.cfg.ClusterID(), w.cfg.NodeID); err != nil {
		return err
	}
	t, incoming, err := w.begin(stream.Context(), h)
	if err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	defer w.track(t)()
	if err := t.receive(stream, incoming); err != nil {
		// The source asks for the abort too, but it may be dead.
		if t.open() && !t.awaitEnd(stream.Context()) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(stream.Context()), w.cfg.TimeoutScale.Of(sealTimeout))
			defer cancel()
			t.abort(ctx, fmt.Errorf("node %s of the target group: %w", w.cfg.NodeID, err))
		}
		return status.Error(codes.Aborted, err.Error())
	}
	return nil
}

// begin checks that this node is the target of the move, and replaces any older copy by an empty, incoming one.
func (w *Worker) begin(ctx context.Context, h *atollpb.MoveHello) (t *transfer, incoming placement.Copy, err error) {
	v, err := w.cfg.Views.Wait(ctx, h.GetMoveId())
	if err != nil {
		return nil, incoming, fmt.Errorf("wait for view %d: %w", h.GetMoveId(), err)
	}
	p, id := w.asPrimary(v), h.GetNamespaceId()
	if p.store == nil {
		return nil, incoming, errors.New("this node is not the primary")
	}
	a, _ := p.admission(id)
	if a.History != h.GetMetadataHistoryId() {
		return nil, incoming, errors.New("the move belongs to another history of the metadata")
	}
	c := p.store.Copy(id)
	if incoming, err = placement.Begin(a, p.epoch, h.GetMoveId(), c); err == nil {
		err = whenConfirmed(ctx, func() error { return p.store.SetCopy(id, a.Revision, c, incoming) })
	}
	return &transfer{worker: w, primary: p, namespace: id, move: h.GetMoveId(), history: a.History}, incoming, err
}

// open reports whether the node's newest view shows the move as open.
func (t *transfer) open() bool {
	a, _ := primary{view: t.worker.cfg.Views.Current()}.admission(t.namespace)
	return a.History == t.history && a.Placement.GetMove().GetId() == t.move
}

// awaitEnd gives a source that has closed the stream the time to abort the move with its own reason, such as a timeout.
// It reports whether the move has ended.
func (t *transfer) awaitEnd(stream context.Context) bool {
	if stream.Err() == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(stream), sourceAbortWait)
	defer cancel()
	for range t.worker.cfg.Views.Updates(ctx) {
		if !t.open() {
			return true
		}
	}
	return false
}

// receive acknowledges the first frame, and handles the others until the move is switched.
func (t *transfer) receive(stream atollpb.Transfer_MoveServer, incoming placement.Copy) error {
	s, ctx := t.primary.store, stream.Context()
	for err := stream.Send(&atollpb.MoveAck{}); ; {
		if err != nil {
			return err
		}
		var f *atollpb.MoveFrame
		if f, err = stream.Recv(); err != nil {
			return fmt.Errorf("the stream from the source broke: %s", status.Convert(err).Message())
		}
		switch k := f.GetKind().(type) {
		case *atollpb.MoveFrame_Batch:
			err = whenConfirmed(ctx, func() error { return s.WriteBatch(t.namespace, t.move, k.Batch) })
			t.update(func() { t.copied += uint64(len(k.Batch)) })
		case *atollpb.MoveFrame_Sync:
			t.update(func() { t.phase = atollpb.MovePhase_MOVE_PHASE_CATCHING_UP })
			if err = whenConfirmed(ctx, func() error { return s.SyncBatches(t.namespace, t.move) }); err == nil {
				err = stream.Send(&atollpb.MoveAck{})
			}
		case *atollpb.MoveFrame_EndPauseMs:
			if err = t.arrive(ctx, incoming, time.Duration(k.EndPauseMs)*time.Millisecond); err == nil {
				_ = stream.Send(&atollpb.MoveAck{}) // The source may have seen the switch, and closed the stream.
			}
			return err
		default:
			return errors.New("the source sent an unexpected message")
		}
	}
}

// arrive completes the copy durably, and asks for the switch. paused is the time since the source's seal.
func (t *transfer) arrive(ctx context.Context, incoming placement.Copy, paused time.Duration) error {
	sealedAt := time.Now().Add(-paused)
	// An entry of a later epoch must not complete the copy: rows may have been lost in between.
	if epoch := t.primary.store.Applied().Epoch; epoch != t.primary.epoch {
		return fmt.Errorf("the group has begun epoch %d", epoch)
	}
	if err := t.primary.store.SetCopy(t.namespace, t.move, incoming, placement.Arrive(incoming)); err != nil {
		return fmt.Errorf("complete the copy: %w", err)
	}
	t.update(func() { t.phase, t.sealedAt = atollpb.MovePhase_MOVE_PHASE_ARRIVED, sealedAt })
	t.worker.cfg.Log.Info("the copy of a namespace is complete; asking for the switch", "namespace_id", t.namespace, "move", t.move)
	// Don't depend on the stream, which the source closes as soon as its own view shows the switch.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.worker.cfg.TimeoutScale.Of(sealTimeout))
	defer cancel()
	err := t.ask(ctx, &atollpb.ChangeMoveRequest{Change: atollpb.MoveChange_MOVE_CHANGE_SWITCH, PauseMs: time.Since(sealedAt).Milliseconds()})
	if err != nil {
		return fmt.Errorf("ask for the switch: %w", err)
	}
	t.worker.cfg.Log.Info("a namespace has moved to this group", "namespace_id", t.namespace, "move", t.move, "pause", time.Since(sealedAt))
	return nil
}
