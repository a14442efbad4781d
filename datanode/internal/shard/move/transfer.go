package move

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// straysMax limits the stray copies in one report. The others are reported as operators resolve these.
const straysMax = 1024

// transfer is one primary's side of one attempt to move or split a shard.
type transfer struct {
	worker    *Worker
	primary   primary // Its view shows the move as open.
	shard     placement.ShardID
	move      uint64
	lineageID string
	log       *slog.Logger

	// Guarded by Worker.mu.
	phase            atollpb.MovePhase
	copied, expected uint64 // In bytes.
	lagBytes         uint64
	sealedAt         time.Time

	// Only the source sets these. They are guarded by Worker.mu too.
	bytesPerSecond uint64    // The bound on the rate, or 0.
	behindAt       time.Time // Since when the copy hasn't gained on the shard's writes. It may be zero, or in the future.
	outgrownAt     time.Time // Since when the shard has grown faster than its rows are sent, or zero.
	disconnectedAt time.Time // Zero unless the stream is being replaced.
}

func (w *Worker) newTransfer(p primary, shard placement.ShardID, move uint64, lineageID string) transfer {
	return transfer{
		worker: w, primary: p, shard: shard, move: move, lineageID: lineageID, phase: atollpb.MovePhase_MOVE_PHASE_COPYING,
		log: w.logger(p.view, shard).With("move", move),
	}
}

// since returns the time that has passed since t, or 0 if t is zero or in the future.
func since(t time.Time) time.Duration {
	if t.IsZero() {
		return 0
	}
	return max(time.Since(t), 0)
}

// trackTransfer lists a transfer in the node's reports until the result is called.
func (w *Worker) trackTransfer(t *transfer) (untrack func()) {
	t.withLock(func() { w.transfers[t]++ })
	return func() {
		t.withLock(func() {
			if w.transfers[t]--; w.transfers[t] == 0 {
				delete(w.transfers, t)
			}
			w.ended = append(w.ended, t.shard)
		})
		select {
		case w.transferEnded <- struct{}{}:
		default:
		}
	}
}

// withLock calls f under the lock that guards the transfer's progress.
func (t *transfer) withLock(f func()) {
	t.worker.mu.Lock()
	defer t.worker.mu.Unlock()
	f()
}

// whenConfirmed calls write until it doesn't fail for lack of a lease, or ctx ends. A new primary waits for its
// predecessor's lease to end, and that must not use up a move's attempts.
func whenConfirmed(ctx context.Context, write func() error) error {
	for backoff := (retry.Backoff{Min: 5 * time.Millisecond, Max: 100 * time.Millisecond}); ; {
		if err := write(); !errors.Is(err, store.ErrPrimaryUnconfirmed) || !backoff.Wait(ctx) {
			return err
		}
	}
}

// keyName matches a key in the store's errors. Viewers can read why a move has ended, but may not see keys.
var keyName = regexp.MustCompile(`key "(\\.|[^"\\])*"( and \d+ bytes more)?`)

// abort asks the metadata service to end the attempt. Unless the cause is permanent, the controller decides whether to try again.
func (t *transfer) abort(ctx context.Context, cause error) {
	t.log.Warn("giving up this attempt to move a namespace", "err", cause)
	change := atollpb.MoveChange_MOVE_CHANGE_ABORT
	if isPermanent(cause) {
		change = atollpb.MoveChange_MOVE_CHANGE_FAIL
	}
	reason := keyName.ReplaceAllString(cause.Error(), "a key (named in the primary's log)")
	err := t.requestWithRetry(ctx, &atollpb.ChangeMoveRequest{Change: change, Reason: strings.ToValidUTF8(reason, "?")})
	if err != nil && ctx.Err() == nil {
		t.log.Info("the move was not aborted", "err", err)
	}
}

// requestWithRetry sends a request about the move until the metadata service answers, or ctx ends.
func (t *transfer) requestWithRetry(ctx context.Context, r *atollpb.ChangeMoveRequest) error {
	r.NamespaceId, r.MoveId = uint64(t.shard), t.move
	for backoff := (retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}); ; {
		err := t.worker.sendChangeMoveRequest(ctx, t.primary, r)
		if _, refused := errors.AsType[refusal](err); err == nil || refused || !backoff.Wait(ctx) {
			return err
		}
	}
}

// requestSwitch asks the metadata service to complete the move.
func (t *transfer) requestSwitch(ctx context.Context, sealedAt time.Time) error {
	t.withLock(func() { t.phase, t.sealedAt = atollpb.MovePhase_MOVE_PHASE_ARRIVED, sealedAt })
	t.log.Info("the copy of a namespace is complete; asking for the switch")
	return t.requestWithRetry(ctx, &atollpb.ChangeMoveRequest{Change: atollpb.MoveChange_MOVE_CHANGE_SWITCH, PauseMs: time.Since(sealedAt).Milliseconds()})
}

// recordIfStray records whether the group's copy of a shard disagrees with the view. Only Run calls it.
//
// A transfer may have changed the copy under a newer view than the worker's. So the copy is compared with the view that was
// current while it was read.
func (w *Worker) recordIfStray(id placement.ShardID) {
	p, c := w.primary, w.primary.copyState(id)
	for v := w.cfg.Views.Current(); v != p.view; v = w.cfg.Views.Current() {
		p.view, c = v, p.copyState(id)
	}
	a, ok := p.placementOf(id)
	_, ns := p.view.Shard(id)
	w.mu.Lock()
	defer w.mu.Unlock()
	if ok && placement.Stray(a, c) || ns == nil && placement.Orphan(c) {
		w.strays[id] = c.Report(id, uint64(max(p.usage(id).Keys, 0)))
	} else {
		delete(w.strays, id)
	}
}

// Report returns the progress of this node's transfers, and its copies that disagree with the view. Both lists are
// sorted by shard. pending is true until the worker has checked all copies in the present epoch and lineage.
func (w *Worker) Report() (moves []*atollpb.MoveProgress, strays []*atollpb.CopyReport, pending bool) {
	now := w.primaryState(w.cfg.Views.Current())
	w.mu.Lock()
	defer w.mu.Unlock()
	was := w.checked
	pending = now.store != nil && (now.store != was.store || now.epoch != was.epoch ||
		now.view.Cluster().GetMetadataHistoryId() != was.view.Cluster().GetMetadataHistoryId())
	for t := range w.transfers {
		moves = append(moves, &atollpb.MoveProgress{
			NamespaceId: uint64(t.shard), MoveId: t.move, Phase: t.phase, BytesCopied: t.copied, BytesExpected: t.expected, LagBytes: t.lagBytes,
			PauseMs: since(t.sealedAt).Milliseconds(), BytesPerSecond: t.bytesPerSecond,
			BehindMs: max(since(t.behindAt), since(t.outgrownAt)).Milliseconds(), DisconnectedMs: since(t.disconnectedAt).Milliseconds(),
		})
	}
	slices.SortFunc(moves, func(a, b *atollpb.MoveProgress) int { return cmp.Compare(a.NamespaceId, b.NamespaceId) })
	ids := slices.Sorted(maps.Keys(w.strays))
	for _, id := range ids[:min(len(ids), straysMax)] {
		strays = append(strays, w.strays[id])
	}
	return moves, strays, pending
}
