package move

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"golang.org/x/time/rate"
)

const (
	sealTimeout = 5 * time.Second // From the seal to the switch. Clients wait for up to twice as long.

	// The source seals once a round of catching up takes at most roundGoal. If roundsStalled rounds haven't become
	// shorter, it accepts a round of up to roundMax.
	roundGoal     = 50 * time.Millisecond
	roundMax      = time.Second
	roundsStalled = 3
)

// sender is the source's side of a transfer.
//
// It copies the rows, and then catches up in rounds. A round sends the log that was written during the round before,
// and ends when the target's in-sync members have fsynced it. What follows the seal is one more such round, so the
// duration of a round predicts the clients' pause, whatever the size of the namespace.
//
// A split takes the same steps with several targets, and each step ends when all of them have acknowledged it.
type sender struct {
	transfer
	children []placement.Shard       // Empty unless the move is a split.
	links    []*link                 // One for each child, or one for the target of a move.
	sealed   bool                    // Clients are waiting, so a broken stream ends the attempt.
	fail     context.CancelCauseFunc // Ends the attempt's context.
	cancel   context.CancelFunc
	limiter  *rate.Limiter
	export   *store.Export
	backlog  backlog
	growth   growthSample
}

// startSending starts the open move of a shard. The sender stays listed until the view shows the end of the move,
// so that a failed attempt isn't started again.
func (w *Worker) startSending(ctx context.Context, id placement.ShardID, a placement.Admission) {
	s := &sender{transfer: w.newTransfer(w.primary, id, a.Placement.Move.Id, a.History)}
	s.expected = uint64(max(w.primary.usage(id).Bytes, 0))
	for _, c := range a.Placement.Move.Children {
		child, _ := w.primary.view.Shard(placement.ShardID(c.Shard))
		s.children, s.links = append(s.children, child), append(s.links, &link{source: s, target: c.Group, shard: child.ID})
	}
	if !s.isSplit() {
		s.links = []*link{{source: s, target: a.Placement.Move.Target, shard: id}}
	}
	s.setRate(a.Placement.Request)
	ctx, s.cancel = context.WithCancel(ctx)
	w.sending[id] = s
	w.senders.Go(func() {
		defer w.trackTransfer(&s.transfer)()
		// Close the stream only after the abort. Otherwise the target may report the broken stream as the reason first.
		attempt, fail := context.WithCancelCause(ctx)
		defer fail(nil)
		s.fail = fail
		if err := s.run(attempt); ctx.Err() == nil {
			s.abort(ctx, cmp.Or(context.Cause(attempt), err))
		}
	})
}

func (w *Worker) stopSending(id placement.ShardID) {
	w.sending[id].cancel()
	delete(w.sending, id)
}

func (s *sender) isSplit() bool { return len(s.children) > 0 }

// startDeadline fails the attempt unless the timer is stopped within d.
func (s *sender) startDeadline(d time.Duration, what string) *time.Timer {
	d = s.worker.cfg.TimeoutScale.Scale(d)
	return time.AfterFunc(d, func() { s.fail(fmt.Errorf("%s within %v", what, d)) })
}

// onAllLinks takes a step on all links in parallel. In a split the first error ends the attempt at once, so that a slow
// target doesn't delay the abort.
func (s *sender) onAllLinks(step func(*link) error) error {
	var steps sync.WaitGroup
	errs := make([]error, len(s.links))
	for i, l := range s.links {
		steps.Go(func() {
			if errs[i] = step(l); errs[i] != nil && s.isSplit() {
				s.fail(errs[i])
			}
		})
	}
	steps.Wait()
	return cmp.Or(errs...)
}

// sendToAll sends a frame that isn't a batch to all targets, and waits for their acknowledgements.
func (s *sender) sendToAll(ctx context.Context, f *atollpb.MoveFrame) error {
	return s.onAllLinks(func(l *link) error { return l.sendAndAwaitAck(ctx, f) })
}

// setRate applies the bound of the move's request. A new bound gets its own time to catch up.
func (s *sender) setRate(r *atollpb.MoveRequest) {
	s.withLock(func() {
		bound := cmp.Or(r.GetBytesPerSecond(), uint64(s.worker.cfg.BytesPerSecond))
		if bound != s.bytesPerSecond {
			s.resetBehindTimer()
		}
		s.bytesPerSecond = bound
	})
}

// rateLimit returns the bound on the rate in bytes per second, or 0 if there is none.
func (s *sender) rateLimit() (bytesPerSecond uint64) {
	s.withLock(func() { bytesPerSecond = s.bytesPerSecond })
	return bytesPerSecond
}

// run transfers the namespace, and waits until ctx ends because the view shows the switch. A timeout ends ctx too.
func (s *sender) run(ctx context.Context) (err error) {
	if _, _, err := s.prepareSeal(); err != nil {
		return err
	}
	if s.isSplit() { // The export would find an index only after it has copied the keys.
		if err := s.primary.store.Shard(s.shard).CheckSplit(); err != nil {
			return err
		}
	}
	if err := s.onAllLinks(func(l *link) error { return l.connect(ctx) }); err != nil {
		return err
	}
	var first []byte
	if s.export, first, err = store.NewExport(s.primary.store.Shard(s.shard), s.children); err != nil {
		return fmt.Errorf("start the export: %w", err)
	}
	defer s.export.Close()
	if s.isSplit() {
		s.log.Info("splitting a shard", "children", len(s.children), "bytes", s.expected)
	} else {
		s.log.Info("sending a namespace to another group", "target", s.links[0].target, "bytes", s.expected)
	}
	if err := s.copyRows(ctx, first); err != nil {
		return err
	}
	if err := whenConfirmed(ctx, s.checkLease); err != nil {
		return err
	}
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	defer s.startDeadline(sealTimeout, "the namespace was paused for the switch to the target group, but the switch didn't finish").Stop()
	if err := s.finish(ctx); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

// checkLease returns the error that a seal would get now for lack of a lease.
func (s *sender) checkLease() error {
	if !s.primary.store.IsDurable(0, store.Async) {
		return store.ErrPrimaryUnconfirmed
	}
	return nil
}

// prepareSeal returns the group's copy, and that copy with this move's seal. It fails if the move can't go on.
func (s *sender) prepareSeal() (c, sealed placement.Copy, err error) {
	a, _ := s.primary.placementOf(s.shard)
	c = s.primary.copyState(s.shard)
	sealed, err = placement.Seal(a, s.primary.epoch, s.move, c)
	return c, sealed, cmp.Or(err, s.checkNoRestore())
}

// copyRows sends the first batch and then all rows. It sends the log along with them, so that a long copy doesn't need
// a long log.
func (s *sender) copyRows(ctx context.Context, batch []byte) (err error) {
	logShare := store.ExportBatchBytes * len(s.links) // A batch of rows grows with the targets too.
	for batch != nil {
		if err := s.sendBatch(ctx, batch); err != nil {
			return err
		}
		s.sampleNamespaceGrowth(len(batch))
		switch sent, err := s.sendLog(ctx, logShare); {
		case err != nil:
			return err
		case sent < logShare:
			s.clearBehind()
		default:
			s.markBehind(time.Now())
		}
		if batch, err = s.export.NextRowBatch(); err != nil {
			return fmt.Errorf("read the rows: %w", err)
		}
	}
	return nil
}

// sendLog sends the namespace's changes up to the entry that is the last one now, but stops after most bytes.
func (s *sender) sendLog(ctx context.Context, most int) (sent int, err error) {
	for last := s.primary.store.Applied().Index; !s.export.Reached(last) && sent < most; {
		batch, err := s.export.NextLogBatch()
		if err != nil {
			return sent, fmt.Errorf("read the log: %w", err)
		}
		if err := s.sendBatch(ctx, batch); err != nil {
			return sent, err
		}
		sent += len(batch)
		if s.backlog.recordSize(s.export.Backlog()) {
			s.withLock(s.resetBehindTimer)
		}
	}
	return sent, nil
}

// catchUp returns once the target is so close that the source may seal.
func (s *sender) catchUp(ctx context.Context) error {
	s.withLock(func() { s.phase, s.outgrownAt = atollpb.MovePhase_MOVE_PHASE_CATCHING_UP, time.Time{} })
	s.log.Info("sent the rows of a namespace; catching up with its log")
	longest := s.worker.cfg.TimeoutScale.Scale(roundMax)
	for r := (rounds{longest: longest}); ; {
		began, bound := time.Now(), s.rateLimit()
		s.markBehind(began.Add(max(r.shortest, longest)))
		sent, err := s.sendLog(ctx, math.MaxInt)
		if err == nil {
			err = s.sendToAll(ctx, &atollpb.MoveFrame{Kind: &atollpb.MoveFrame_Sync{Sync: true}})
		}
		if err != nil {
			return err
		}
		s.withLock(func() { s.lagBytes = uint64(sent) })
		if s.rateLimit() != bound { // Rounds at different rates can't be compared.
			r = rounds{longest: longest}
		}
		seal, gained := r.recordRound(sent, time.Since(began))
		if seal || gained {
			s.clearBehind()
		}
		if err := s.checkBehindTimeout(); seal || err != nil {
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

// recordRound records a round. It reports whether to seal now, and whether the round was shorter than all earlier ones.
func (r *rounds) recordRound(sentBytes int, took time.Duration) (seal, gained bool) {
	first := r.shortest == 0
	if gained = took < r.shortest-r.shortest/10; first || gained {
		r.shortest, r.stalled = took, 0
	} else {
		r.stalled++
	}
	// The first round also waits for the rows to be fsynced, and clients may have written much in that time.
	steady := !first && sentBytes <= store.ExportBatchBytes || r.stalled >= roundsStalled
	return took <= roundGoal || steady && took <= r.longest, gained
}

// finish seals the copy, sends the rest of the log, and waits until the switch has been requested. The target of a
// move does that itself. In a split, only the source knows when all children have arrived.
func (s *sender) finish(ctx context.Context) error {
	began := time.Now()
	s.sealed = true
	c, sealed, err := s.prepareSeal()
	if err = cmp.Or(err, ctx.Err()); err == nil {
		err = s.primary.setCopyState(s.shard, s.primary.view.Revision(), c, sealed)
	}
	if err != nil {
		return fmt.Errorf("pause the namespace for the switch to the target group: %w", err)
	}
	s.withLock(func() { s.phase, s.sealedAt, s.lagBytes = atollpb.MovePhase_MOVE_PHASE_SEALED, began, 0 })
	s.log.Info("sealed a namespace; its commands wait for the switch")
	if _, err := s.sendLog(ctx, math.MaxInt); err != nil {
		return err
	}
	err = s.sendToAll(ctx, &atollpb.MoveFrame{Kind: &atollpb.MoveFrame_EndPauseMs{EndPauseMs: time.Since(began).Milliseconds()}})
	if err != nil || !s.isSplit() {
		return err
	}
	if err = s.requestSwitch(ctx, began); err == nil {
		s.log.Info("a shard has been split", "pause", time.Since(began))
	}
	return err
}

// sendBatch sends a batch, which may be nil, at the move's rate. The progress advances during the wait, so that a slow
// move doesn't look stuck.
func (s *sender) sendBatch(ctx context.Context, batch []byte) error {
	if batch == nil {
		return ctx.Err()
	}
	for rest := len(batch); rest > 0; {
		n, err := s.awaitRate(ctx, rest)
		if err = cmp.Or(err, s.checkBehindTimeout()); err != nil {
			return err
		}
		s.withLock(func() { s.copied += uint64(n) })
		rest -= n
	}
	return s.export.Divide(batch, func(target int, part []byte) error { return s.links[target].sendBatch(ctx, part) })
}

// awaitRate waits until the rate allows some of the given bytes, and returns their number. The wait is short, so that a
// new rate takes effect at once. After the seal clients are waiting, and the rate has no bound.
func (s *sender) awaitRate(ctx context.Context, bytes int) (int, error) {
	bound := s.rateLimit()
	if bound == 0 || s.sealed {
		return bytes, nil
	}
	if s.limiter == nil || s.limiter.Limit() != rate.Limit(bound) {
		s.limiter = rate.NewLimiter(rate.Limit(bound), int(min(bound/10+1, math.MaxInt32)))
	}
	bytes = min(bytes, s.limiter.Burst())
	return bytes, s.limiter.WaitN(ctx, bytes)
}
