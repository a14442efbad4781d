package replication

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/internal/replica/readbarrier"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// receiver is the replica's end of one log stream. One goroutine appends the entries to the log, and acknowledges them. Another, the
// applier, applies them once they are committed and this node has the metadata view that they need.
//
// Reading the socket with a blocking call and applying at most every 2 ms would make replicated writes up to 9% faster, but would
// need a spare Go processor and make replicas staler.
type receiver struct {
	f      *follower
	stream sourceStream
	store  *store.Store
	// primaryEnd is the last index of the primary's log when the stream began.
	primaryEnd uint64
	ackMu      sync.Mutex // Held while an acknowledgement is made and sent, so that none overtakes a newer one.

	epoch   uint64        // The primary's epoch, or 0 if the primary doesn't track an in-sync set.
	changed chan struct{} // Signals the applier after each message.
	syncs   chan struct{} // Signals that the primary waits for an fsync of this node's log.
	// leaseGranted is the timestamp of the primary's last lease request that this node granted. It is a reading of the
	// primary's clock, which this node only echoes in its acknowledgements. It is set after the grant is recorded in
	// the voteStore, so this node knows of every lease that the primary relies on.
	leaseGranted atomic.Int64

	mu sync.Mutex // Guards the fields up to barriers.
	// needs lists the received entries that need a newer view than all entries before them in this stream, in log
	// order. Their revisions therefore ascend, and the applier only has to look at the first element. It stops before
	// that entry until this node has the view, and then removes the element.
	needs        []viewNeed
	highest      uint64 // The highest view revision that a received entry needs.
	sourceCommit uint64 // The highest commit index that the primary has sent.
	// The primary's pending request for a checksum. Applying pauses at its index until a snapshot is taken.
	comparison *atollpb.Comparison
	barriers   readbarrier.Indexes // The read barriers that have been received, and are not in force yet.

	comparer *followerComparer

	logTimeMS int64        // The primary's time that the log has reached. Only receiveMessages uses it.
	reachedMS atomic.Int64 // The copy of logTimeMS for acknowledgements.
}

// viewNeed says that the entry at index may be applied only once the node's view has reached revision.
type viewNeed struct{ index, revision uint64 }

// receive runs a receiver and its goroutines until the stream ends.
func (f *follower) receive(ctx context.Context, cancel context.CancelFunc, stream sourceStream, s *store.Store, d *atollpb.FollowDecision) error {
	in := &receiver{f: f, stream: stream, store: s, primaryEnd: d.GetLastIndex(), changed: make(chan struct{}, 1), syncs: make(chan struct{}, 1)}
	if d.GetSource() != nil {
		in.epoch = d.GetEpoch()
		in.grantLease(d.GetAsked())
		notify(in.syncs) // The primary adds this node to the in-sync set only after an fsync.
	}
	in.comparer = newFollowerComparer(in)
	if err := s.Log().BecomeFollower(); err != nil {
		return localError(err)
	}
	var errApply, errAck error
	var wg sync.WaitGroup
	acks := make(chan struct{}, 1)
	wg.Go(func() {
		defer cancel()
		errApply = in.apply(ctx, acks)
	})
	wg.Go(func() {
		defer cancel()
		errAck = in.acknowledgeChanges(ctx, acks)
	})
	wg.Go(func() { in.sync(ctx, acks) })
	var comparing sync.WaitGroup // The checksum goroutine must outlive the applying goroutine, so that it closes every snapshot.
	compareCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	comparing.Go(func() { in.comparer.run(compareCtx) })
	defer func() {
		stop()
		comparing.Wait()
	}()
	errRecv := in.receiveMessages(cancel)
	cancel()
	wg.Wait()
	for _, err := range [...]error{errApply, errRecv, errAck} {
		if err != nil && !errors.Is(err, context.Canceled) {
			return err
		}
	}
	return errRecv
}

// receiveMessages handles the primary's messages until the stream ends. It never waits for entries to be applied,
// because an entry may need a view that comes later in the stream.
func (in *receiver) receiveMessages(cancel context.CancelFunc) error {
	var decoder recordDecoder
	var views tenant.Assembler
	scale := in.f.m.cfg.TimeoutScale
	silence := time.AfterFunc(scale.Scale(silenceMax), cancel)
	defer silence.Stop()
	quiet := time.AfterFunc(scale.Scale(silentAfter), func() { in.f.m.silent.Store(&in.f.primary) })
	defer quiet.Stop()
	for {
		msg, err := in.stream.Recv()
		if err != nil {
			return fmt.Errorf("receive: %w", err)
		}
		silence.Reset(scale.Scale(silenceMax))
		quiet.Reset(scale.Scale(silentAfter))
		in.f.m.silent.Store(nil)
		in.f.m.updateStatus(func(s *Status) { s.Heard = in.f.m.cfg.Now() })
		switch kind := msg.GetKind().(type) {
		case *atollpb.SourceMessage_Log:
			err = decoder.feed(kind.Log.GetData(), in.appendAndTrackRevision)
			in.markReached()
			in.advanceCommit(kind.Log.GetCommitIndex())
			in.grantLease(kind.Log.GetAsked())
			if kind.Log.GetSync() {
				notify(in.syncs)
			}
		case *atollpb.SourceMessage_Heartbeat:
			if in.store == in.f.m.current.Load() && in.store.Log().State().Last >= kind.Heartbeat.GetLastIndex() {
				in.f.m.updateStatus(func(s *Status) { s.CaughtUp = s.Heard })
			}
			in.f.m.recordReplicaList(kind.Heartbeat.GetRoster())
			in.receiveProgress(kind.Heartbeat)
			in.receiveBarriers(kind.Heartbeat.GetBarriers())
			in.handleComparison(kind.Heartbeat)
			in.grantLease(kind.Heartbeat.GetAsked())
			in.advanceCommit(kind.Heartbeat.GetCommitIndex())
			if in.store.FirstCorruption() != nil && in.store == in.f.m.current.Load() {
				return errAgain // The next stream replaces the damaged store by a full sync.
			}
			if !in.f.direct && in.f.m.hasDirectLog() {
				return errAgain // The cluster's format version has been raised.
			}
		case *atollpb.SourceMessage_View:
			err = in.f.m.installView(&views, kind.View)
		default:
			err = fmt.Errorf("%w: unexpected message %T", errWire, kind)
		}
		if err != nil {
			return err
		}
		if err := in.acknowledge(); err != nil {
			return err
		}
		notify(in.changed) // A client may be waiting for the acknowledgement, so the applier comes second.
	}
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// installView adds a frame of the view that the primary sends. Once the view is complete, it is persisted and then made
// current.
func (m *Member) installView(a *tenant.Assembler, frame *atollpb.ViewFrame) error {
	change, err := a.Add(frame)
	if err != nil || change == nil {
		return err
	}
	_, err = m.cfg.Views.Install(change)
	if errors.Is(err, tenant.ErrGap) {
		return nil // The metadata service has delivered a newer view meanwhile.
	}
	if m.cfg.Views.DiskError() != nil {
		return fmt.Errorf("%w: %w", errLocal, err)
	}
	return err
}

// appendAndTrackRevision appends one record to the log, and records which view revision the entry needs.
func (in *receiver) appendAndTrackRevision(rec []byte) error {
	body := rec[replog.RecordHeader:]
	if !replog.BodyWhole(body) {
		return fmt.Errorf("%w: an entry has an invalid size of %d bytes", errWire, len(body))
	}
	err := in.append(rec)
	switch {
	case err == nil:
	case errors.Is(err, errFenced):
		return err
	case errors.Is(err, store.ErrLost):
		in.f.m.setState(atollpb.NodeState_NODE_STATE_READ_ONLY, err.Error())
		return err
	case errors.Is(err, store.ErrDiskFull):
		in.f.m.setState(atollpb.NodeState_NODE_STATE_READ_ONLY, "the disk is full")
		return err
	case errors.Is(err, replog.ErrOrder):
		return fmt.Errorf("%w: %w", errWire, err)
	default:
		return localError(err)
	}
	in.logTimeMS = replog.BodyTimeMS(body)
	revision := replog.BodyMinRevision(body)
	in.mu.Lock()
	defer in.mu.Unlock()
	if revision > in.highest {
		in.highest = revision
		in.needs = append(in.needs, viewNeed{replog.BodyIndex(body), revision})
	}
	return nil
}

// append adds a record to the log. It returns errFenced if this node has fenced the primary's epoch.
func (in *receiver) append(rec []byte) error {
	if in.epoch == 0 {
		return in.store.AppendFromPrimary(rec)
	}
	return in.f.m.votes.runUnlessFenced(in.epoch, func() error { return in.store.AppendFromPrimary(rec) })
}

// grantLease extends the primary's lease, unless this node has fenced the primary's epoch. asked is the timestamp of
// the primary's request. The next acknowledgement carries the grant to the primary.
func (in *receiver) grantLease(asked int64) {
	if asked > in.leaseGranted.Load() && in.f.m.votes.grantLease(in.epoch) {
		in.leaseGranted.Store(asked)
	}
}

// sync fsyncs the log whenever the primary asks for it, and then triggers an acknowledgement. Requests that arrive
// during an fsync share the next one.
func (in *receiver) sync(ctx context.Context, acks chan<- struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-in.syncs:
		}
		if err := in.store.SyncLog(); err != nil {
			return // The store is closed, or the process is about to exit.
		}
		notify(acks)
	}
}

// handleComparison processes the part of a heartbeat that checks this replica's data: a request to checksum a key
// range, or the primary's own checksum.
func (in *receiver) handleComparison(h *atollpb.SourceHeartbeat) {
	if h.GetCompare() != nil {
		in.mu.Lock()
		in.comparison = h.GetCompare()
		in.mu.Unlock()
		in.comparer.lastRequest = h.GetCompare()
	}
	request := in.comparer.lastRequest
	result := h.GetCompared()
	if result != nil && result.GetId() == request.GetId() {
		select {
		case in.comparer.primaryResults <- rangeDigest{request, result}:
		default: // The comparer has not consumed the previous result yet, so drop this one.
		}
	}
}

func (in *receiver) advanceCommit(commit uint64) {
	in.store.Log().Commit(commit)
	if in.store == in.f.m.current.Load() {
		in.f.m.clearUncommitted(commit)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.sourceCommit = max(in.sourceCommit, commit)
}

// applyLimit returns the highest index that may be applied: the entries up to it are committed, are in this node's log, and
// need no newer view than this node has. neededRevision is the view revision that blocks the next entry, or 0.
func (in *receiver) applyLimit() (index, neededRevision uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	log := in.store.Log().State()
	index = log.Committed
	// During a full sync, the checkpoint may contain rows of all entries up to ToIndex, so apply those entries even if
	// they are uncommitted. No client reads the downloaded store yet.
	staged := in.f.staged
	if staged != nil && staged.store == in.store {
		index = max(index, staged.header.GetToIndex())
	}
	index = min(index, log.Last)
	if in.comparison != nil {
		index = min(index, in.comparison.GetIndex())
	}
	have := in.f.m.cfg.Views.Revision()
	for len(in.needs) > 0 && ViewBeforeData(have, in.needs[0].revision) {
		in.needs = in.needs[1:]
	}
	if len(in.needs) > 0 && in.needs[0].index <= index {
		return in.needs[0].index - 1, in.needs[0].revision
	}
	return index, 0
}

// apply applies the entries in order, each only after this node's view has reached the entry's minimum revision
// (guarantee P1). During a full sync, it also switches the node to the downloaded store once that store has caught up.
func (in *receiver) apply(ctx context.Context, acks chan<- struct{}) error {
	reader, err := in.store.Log().NewReader(in.store.Applied().Index + 1)
	if err != nil {
		return localError(err)
	}
	for {
		viewChanged := in.f.m.cfg.Views.Changed()
		if in.store == in.f.m.current.Load() {
			in.f.m.barriers.Lift(in.store.Applied().Index)
		}
		in.snapshotIfRequested()
		index, neededRevision := in.applyLimit()
		if index > in.store.Applied().Index {
			err := in.store.ApplyTo(ctx, reader, index)
			if errors.Is(err, store.ErrDiskFull) {
				return err // Not fatal: the next stream retries.
			}
			if err != nil {
				return localError(err)
			}
			if index == in.store.Log().State().Last { // Otherwise another message will follow, and is acknowledged anyway.
				notify(acks)
			}
			continue
		}
		in.mu.Lock()
		committed := in.sourceCommit
		in.mu.Unlock()
		if err := in.f.installStaged(ctx, committed); err != nil {
			return err
		}
		if neededRevision == 0 {
			viewChanged = nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-in.changed:
		case <-viewChanged:
		}
	}
}

// acknowledgeChanges acknowledges what changes between the primary's messages, at least every heartbeatEvery.
func (in *receiver) acknowledgeChanges(ctx context.Context, acks <-chan struct{}) error {
	beat := time.NewTicker(heartbeatEvery)
	defer beat.Stop()
	for {
		changed := in.f.m.cfg.Views.Changed()
		if err := in.acknowledge(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-acks:
		case <-changed: // Report a new view at once, so that the primary doesn't send it too.
		case <-beat.C:
		}
	}
}

// acknowledge sends this node's progress to the primary.
func (in *receiver) acknowledge() error {
	in.ackMu.Lock()
	defer in.ackMu.Unlock()
	log := in.store.Log().State()
	ack := &atollpb.SinkAck{Asked: in.leaseGranted.Load(), WrittenIndex: log.Last, SyncedIndex: log.SyncedIndex, AppliedIndex: in.store.Applied().Index}
	// Entries of an unfinished full sync don't count for commits, because a restart may discard them.
	ack.Staged = in.store != in.f.m.current.Load()
	if !ack.Staged {
		if log.Last >= in.primaryEnd {
			in.f.m.votes.recordCaughtUp(in.epoch)
		}
		ack.Epoch = in.epoch
		ack.Barriers = in.confirmBarriers()
	}
	ack.Loading = in.f.m.Store() == nil || in.f.m.BlockedReason() != nil
	ack.ReachedMs = in.reachedMS.Load()
	ack.Stopping = in.f.m.isStopping()
	ack.ViewRevision = in.f.m.cfg.Views.Revision()
	err := in.stream.Send(&atollpb.SinkMessage{Kind: &atollpb.SinkMessage_Ack{Ack: ack}})
	if err != nil && !errors.Is(err, io.EOF) { // After io.EOF, Recv returns the primary's last messages, and then the reason.
		return fmt.Errorf("acknowledge: %w", err)
	}
	return nil
}
