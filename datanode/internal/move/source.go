package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

const (
	connectTimeout = 5 * time.Second // For the target to answer the first frame.
	sealTimeout    = 5 * time.Second // From the seal to the switch. Clients wait for up to twice as long.

	// The source seals once a round of catching up takes at most roundGoal. If roundsStalled rounds haven't become
	// shorter, it accepts a round of up to roundMax, and otherwise gives up.
	roundGoal     = 50 * time.Millisecond
	roundMax      = time.Second
	roundsStalled = 3
	// behindMax is how long the log may lag while the rows are copied. A namespace that grows faster than its rows are
	// copied would otherwise be copied for ever.
	behindMax = 5 * time.Minute
)

// errBehind means that the namespace changes faster than the move can transfer it.
var errBehind = errors.New("the target can't catch up (raise the move's rate, or lower the namespace's writes)")

// sender is the source's side of a transfer.
//
// It copies the rows, and then catches up in rounds. A round sends the log that was written during the round before,
// and ends when the target's in-sync members have fsynced it. What follows the seal is one more such round, so the
// duration of a round predicts the clients' pause, whatever the size of the namespace.
type sender struct {
	transfer
	cancel  context.CancelFunc
	limiter *rate.Limiter // Nil if the rate isn't bounded.
	export  *store.Export
	stream  atollpb.Transfer_MoveClient
}

// startSending starts the open move of a namespace. The sender stays listed until the view shows the end of the move,
// so that a failed attempt isn't started again.
func (w *Worker) startSending(ctx context.Context, id uint64, a placement.Admission) {
	s := &sender{transfer: transfer{worker: w, primary: w.primary, namespace: id, move: a.Placement.Move.Id, history: a.History}}
	s.expected = uint64(max(w.primary.store.Usage(id).Bytes, 0))
	if bound := cmp.Or(a.Placement.GetRequest().GetBytesPerSecond(), uint64(w.cfg.BytesPerSecond)); bound > 0 {
		s.limiter = rate.NewLimiter(rate.Limit(bound), int(min(bound/10+1, math.MaxInt32)))
	}
	ctx, s.cancel = context.WithCancel(ctx)
	w.sending[id] = s
	w.senders.Go(func() {
		defer w.track(&s.transfer)()
		// Close the stream only after the abort. Otherwise the target may report the broken stream as the reason first.
		attempt, fail := context.WithCancelCause(ctx)
		defer fail(nil)
		if err := s.run(attempt, fail, a.Placement.Move.Target); ctx.Err() == nil {
			s.abort(ctx, cmp.Or(context.Cause(attempt), err))
		}
	})
}

func (w *Worker) stopSending(id uint64) {
	w.sending[id].cancel()
	delete(w.sending, id)
}

// run transfers the namespace, and waits until ctx ends because the view shows the switch. At a timeout it calls fail,
// which ends ctx too.
func (s *sender) run(ctx context.Context, fail context.CancelCauseFunc, target uint32) (err error) {
	deadline := func(d time.Duration, what string) *time.Timer {
		d = s.worker.cfg.TimeoutScale.Of(d)
		return time.AfterFunc(d, func() { fail(fmt.Errorf("%s within %v", what, d)) })
	}
	if _, _, err := s.decideSeal(); err != nil {
		return err
	}
	connecting := deadline(connectTimeout, fmt.Sprintf("the primary of group %d didn't answer", target))
	err = s.connect(ctx, target)
	if connecting.Stop(); err != nil {
		return err
	}
	var first []byte
	if s.export, first, err = s.primary.store.Export(s.namespace); err != nil {
		return fmt.Errorf("start the export: %w", err)
	}
	defer s.export.Close()
	s.worker.cfg.Log.Info("sending a namespace to another group", "namespace_id", s.namespace, "move", s.move, "target", target, "bytes", s.expected)
	if err := s.copyRows(ctx, first); err != nil {
		return err
	}
	if err := whenConfirmed(ctx, s.holdsLease); err != nil {
		return err
	}
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	defer deadline(sealTimeout, "the namespace was sealed, but not switched").Stop()
	if err := s.finish(ctx); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

// holdsLease returns the error that a seal would get now for lack of a lease.
func (s *sender) holdsLease() error {
	if !s.primary.store.IsSettled(0, store.Async) {
		return store.ErrPrimaryUnconfirmed
	}
	return nil
}

// decideSeal returns the group's copy, and that copy with this move's seal. It fails if the move can't go on.
func (s *sender) decideSeal() (c, sealed placement.Copy, err error) {
	a, _ := s.primary.admission(s.namespace)
	c = s.primary.store.Copy(s.namespace)
	sealed, err = placement.Seal(a, s.primary.epoch, s.move, c)
	return c, sealed, err
}

// connect opens the stream to the target's primary, and waits until that has begun an empty copy.
func (s *sender) connect(ctx context.Context, target uint32) error {
	v, cfg := s.primary.view, &s.worker.cfg
	node := v.Node(v.Group(target).GetPrimary())
	if node == nil {
		return fmt.Errorf("group %d has no primary", target)
	}
	conn, err := cfg.Conn(node.GetClusterAddr())
	if err == nil {
		s.stream, err = atollpb.NewTransferClient(conn).Move(ctx, grpc.WaitForReady(true))
	}
	if err != nil {
		return fmt.Errorf("connect to node %s: %w", node.GetId(), err)
	}
	return s.call(&atollpb.MoveFrame{Kind: &atollpb.MoveFrame_Hello{Hello: &atollpb.MoveHello{
		ClusterId: cfg.ClusterID(), ToNodeId: node.GetId(), WireVersion: rpc.WireVersion, MetadataHistoryId: s.history,
		NamespaceId: s.namespace, MoveId: s.move,
	}}})
}

// copyRows sends the first batch and then all rows. It sends the log along with them, so that a long copy doesn't need
// a long log.
func (s *sender) copyRows(ctx context.Context, batch []byte) (err error) {
	for reached := time.Now(); batch != nil; {
		if err := s.sendBatch(ctx, batch); err != nil {
			return err
		}
		switch sent, err := s.sendLog(ctx, store.ExportBatchBytes); {
		case err != nil:
			return err
		case sent < store.ExportBatchBytes:
			reached = time.Now()
		case time.Since(reached) > behindMax:
			return fmt.Errorf("%w: for %v, changes have taken half of the transfer and still piled up", errBehind, behindMax)
		}
		if batch, err = s.export.Rows(); err != nil {
			return fmt.Errorf("read the rows: %w", err)
		}
	}
	return nil
}

// sendLog sends the namespace's changes up to the entry that is the last one now, but stops after most bytes.
func (s *sender) sendLog(ctx context.Context, most int) (sent int, err error) {
	for last := s.primary.store.Applied().Index; !s.export.Reached(last) && sent < most; {
		batch, err := s.export.Log()
		if err != nil {
			return sent, fmt.Errorf("read the log: %w", err)
		}
		if err := s.sendBatch(ctx, batch); err != nil {
			return sent, err
		}
		sent += len(batch)
	}
	return sent, nil
}

// catchUp returns once the target is so close that the source may seal.
func (s *sender) catchUp(ctx context.Context) error {
	s.update(func() { s.phase = atollpb.MovePhase_MOVE_PHASE_CATCHING_UP })
	s.worker.cfg.Log.Info("sent the rows of a namespace; catching up with its log", "namespace_id", s.namespace, "move", s.move)
	for r := (rounds{longest: s.worker.cfg.TimeoutScale.Of(roundMax)}); ; {
		began := time.Now()
		sent, err := s.sendLog(ctx, math.MaxInt)
		if err == nil {
			err = s.call(&atollpb.MoveFrame{Kind: &atollpb.MoveFrame_Sync{Sync: true}})
		}
		if err != nil {
			return err
		}
		s.update(func() { s.lagBytes = uint64(sent) })
		if seal, err := r.next(sent, time.Since(began)); seal || err != nil {
			return err
		}
	}
}

// rounds decides when to stop catching up.
type rounds struct {
	longest  time.Duration // The longest round after which the source may seal.
	shortest time.Duration // Of the rounds so far, or 0 before the first.
	stalled  int
}

// next records a round, and reports whether to seal now. It fails if the target isn't getting closer.
func (r *rounds) next(sentBytes int, took time.Duration) (seal bool, err error) {
	first := r.shortest == 0
	if first || took < r.shortest-r.shortest/10 {
		r.shortest, r.stalled = took, 0
	} else {
		r.stalled++
	}
	// The first round also waits for the rows to be fsynced, and clients may have written much in that time.
	short := took <= roundGoal || !first && sentBytes <= store.ExportBatchBytes && took <= r.longest
	switch {
	case short || r.stalled >= roundsStalled && took <= r.longest:
		return true, nil
	case r.stalled >= roundsStalled:
		return false, fmt.Errorf("%w: the last %d bytes of changes took %v", errBehind, sentBytes, took.Round(time.Millisecond))
	}
	return false, nil
}

// finish seals the copy, sends the rest of the log, and waits until the target has asked for the switch.
func (s *sender) finish(ctx context.Context) error {
	began := time.Now()
	s.limiter = nil // Clients are waiting.
	c, sealed, err := s.decideSeal()
	if err = cmp.Or(err, ctx.Err()); err == nil {
		err = s.primary.store.SetCopy(s.namespace, s.primary.view.Revision(), c, sealed)
	}
	if err != nil {
		return fmt.Errorf("seal the namespace: %w", err)
	}
	s.update(func() { s.phase, s.sealedAt, s.lagBytes = atollpb.MovePhase_MOVE_PHASE_SEALED, began, 0 })
	s.worker.cfg.Log.Info("sealed a namespace; its commands wait for the switch", "namespace_id", s.namespace, "move", s.move)
	if _, err := s.sendLog(ctx, math.MaxInt); err != nil {
		return err
	}
	return s.call(&atollpb.MoveFrame{Kind: &atollpb.MoveFrame_EndPauseMs{EndPauseMs: time.Since(began).Milliseconds()}})
}

// sendBatch sends a batch, which may be nil, at the move's rate. The progress advances during the wait, so that a slow
// move doesn't look stuck.
func (s *sender) sendBatch(ctx context.Context, batch []byte) error {
	if batch == nil {
		return ctx.Err()
	}
	for rest := len(batch); rest > 0; {
		n := rest
		if s.limiter != nil {
			n = min(n, s.limiter.Burst())
			if err := s.limiter.WaitN(ctx, n); err != nil {
				return err
			}
		}
		s.update(func() { s.copied += uint64(n) })
		rest -= n
	}
	return s.send(&atollpb.MoveFrame{Kind: &atollpb.MoveFrame_Batch{Batch: batch}})
}

// call sends a frame and waits for its acknowledgement.
func (s *sender) call(f *atollpb.MoveFrame) error {
	if err := s.send(f); err != nil {
		return err
	}
	_, err := s.stream.Recv()
	return targetError(err)
}

func (s *sender) send(f *atollpb.MoveFrame) error {
	err := s.stream.Send(f)
	if errors.Is(err, io.EOF) { // The stream has ended, and only Recv says why.
		_, reason := s.stream.Recv()
		err = cmp.Or(reason, err)
	}
	return targetError(err)
}

func targetError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the target's primary: %s", status.Convert(err).Message())
}
