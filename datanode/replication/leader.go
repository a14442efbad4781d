package replication

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/internal/replica/lag"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/broadcast"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

const (
	// commitWaitMax is how long a reply waits for the replicas before it fails with store.ErrMaybe (outcome unknown).
	commitWaitMax = 10 * time.Second
	// silentAfter is how long a replica may send no acknowledgement before the primary asks to remove it from the
	// in-sync set. A replica likewise stops forwarding writes to a primary that has been silent for this long.
	silentAfter = time.Second
	// connectWaitMax is how long a new primary waits for its replicas to connect before it refuses writes that need
	// them.
	connectWaitMax  = 2 * time.Second
	leaderTick      = 50 * time.Millisecond
	soleLeaderTick  = 250 * time.Millisecond
	metadataTimeout = 2 * time.Second // Timeout of a call to the metadata service.
)

// leaderState is the state of this node as the primary of one epoch, in a group with an in-sync set. It feeds the
// replicas' acknowledgements and lease grants into group.Primary, the protocol's state machine. That state machine
// determines which replies may be sent. leaderState is the store's CommitWaiter.
type leaderState struct {
	m     *Member
	store *store.Store
	self  group.Member
	epoch uint64
	clock func() time.Duration
	began time.Duration
	stop  context.CancelFunc
	// unconfirmed means that the epoch was resumed from a stored view in which this node was alone, and which may be outdated.
	unconfirmed bool
	resign      chan struct{} // Signals resignOnRequest.
	resigned    chan struct{} // Closed once resignOnRequest has stopped the writes, or the term has ended otherwise.

	mu sync.Mutex
	p  group.Primary
	// The time of each member's last acknowledgement, or of the first check if there was none.
	lastAck        map[group.Member]time.Duration
	pendingDurable []uint64 // Indexes of `durable` entries that some member has yet to fsync, ascending.
	lastDurable    uint64   // Index of the last `durable` entry.
	lag            lag.Tracker
	ended          atomic.Bool      // Set under mu.
	revoked        bool             // The lease no longer counts.
	changed        broadcast.Signal // Wakes the waiting replies.

	// Copies of the state in p, for reading without the lock. opensAt is when this primary may begin to answer, and
	// leaseEnd is when its lease expires. Both are readings of clock.
	opensAt, leaseEnd atomic.Int64
	grantedUntil      atomic.Int64  // Like leaseEnd, but not 0 while the primary holds its replies back.
	written, synced   atomic.Uint64 // The highest indexes that all awaited replicas have written and fsynced.
	// The in-sync set is below its minimum size, so `replicated` and `durable` writes aren't acknowledged.
	tooFew        atomic.Bool
	acceptsWrites atomic.Bool
	needsSync     atomic.Bool // A reply, or the addition of a member, waits for the replicas' fsync.
	progress      leaderProgress
}

func newLeaderState(m *Member, s *store.Store, p group.Primary) *leaderState {
	r := &leaderState{m: m, store: s, self: p.Self, epoch: p.Epoch, stop: func() {}, clock: m.votes.clock, began: m.votes.clock(), p: p, lastAck: make(map[group.Member]time.Duration)}
	r.resign = make(chan struct{}, 1)
	r.resigned = make(chan struct{})
	r.lag.Scale = m.cfg.TimeoutScale
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recomputeCommitIndex()
	return r
}

// recomputeCommitIndex derives the commit index and the atomic fields from r.p, and wakes the waiting replies. The caller holds
// r.mu.
func (r *leaderState) recomputeCommitIndex() {
	log := r.store.Log().State()
	r.p = r.p.RecordLocalWrite(log.Last, log.SyncedIndex)
	written, synced := r.p.ReplicatedIndexes()
	i, _ := slices.BinarySearch(r.pendingDurable, synced+1)
	r.pendingDurable = append(r.pendingDurable[:0], r.pendingDurable[i:]...)
	first := uint64(0)
	switch {
	case synced < r.p.Began: // Any entry from before this leaderState began may be `durable`.
		first = synced + 1
	case len(r.pendingDurable) > 0:
		first = r.pendingDurable[0]
	}
	r.store.Log().Commit(min(log.Last, group.Commits(written, synced, first)))

	written, synced = r.p.ReplicaOnlyIndexes()
	r.written.Store(written)
	r.synced.Store(synced)
	r.tooFew.Store(len(r.p.Known.InSync) < r.p.Known.MinInSync)
	r.acceptsWrites.Store(r.p.HasWriteQuorum())
	r.needsSync.Store(len(r.pendingDurable) > 0 || len(r.p.Asked) > 0)
	r.opensAt.Store(int64(r.p.Opens))
	r.grantedUntil.Store(int64(r.p.LeaseEnd()))
	if r.revoked {
		r.leaseEnd.Store(0)
	} else {
		r.leaseEnd.Store(int64(r.p.LeaseEnd()))
	}
	r.changed.Wake()
}

// Takes implements store.CommitWaiter. now reports whether enough replicas respond to acknowledge a replicated write.
// soon reports whether this primary is so new that its replicas may still be about to connect.
func (r *leaderState) Takes() (now, soon bool) {
	return r.acceptsWrites.Load(), !r.tooFew.Load() && r.clock() < max(r.began, time.Duration(r.opensAt.Load()))+r.m.cfg.TimeoutScale.Scale(connectWaitMax)
}

// Appending implements store.CommitWaiter. It records that the entry at index is `durable`, so the replicas must fsync
// it.
func (r *leaderState) Appending(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pendingDurable = append(r.pendingDurable, index)
	r.lastDurable = index
	r.needsSync.Store(true)
}

// Kept implements store.CommitWaiter. It reports whether a reply that depends on the entry at index may be sent now.
//
// Reads and asynchronous writes need a valid lease. A `replicated` or `durable` write needs no lease. The next primary
// will be one of the replicas that must acknowledge the entry, and that replica stops acknowledging this epoch before
// it takes over.
func (r *leaderState) Kept(index uint64, d store.Durability) bool {
	now, level, seen := int64(r.clock()), d&^store.Seen, d&store.Seen != 0
	switch {
	case now < r.opensAt.Load():
		return false
	case seen || level < store.Replicated:
		if now >= r.leaseEnd.Load() {
			return false
		}
	case r.tooFew.Load():
		return false
	}
	switch {
	case index == 0 || level < store.Replicated:
		return true
	case level == store.Durable:
		return index <= r.synced.Load()
	}
	return index <= r.written.Load()
}

// Keep implements store.CommitWaiter. It waits until a reply that depends on the entry at index may be sent. It returns
// store.ErrMaybe (outcome unknown) if commitWaitMax passes or this node stops leading first.
func (r *leaderState) Keep(index uint64, d store.Durability) error {
	if r.Kept(index, d) {
		return nil
	}
	if d&^store.Seen >= store.Replicated {
		r.noteAwaited()
	}
	over := time.NewTimer(r.m.cfg.TimeoutScale.Scale(commitWaitMax))
	defer over.Stop()
	for {
		r.mu.Lock()
		changed, ended := r.changed.Next(), r.ended.Load()
		r.mu.Unlock()
		switch {
		case r.Kept(index, d):
			return nil
		case ended:
			return store.ErrMaybe
		}
		select {
		case <-changed:
		case <-over.C:
			return store.ErrMaybe
		}
	}
}

// noteAwaited records that a reply waits for the replicas.
func (r *leaderState) noteAwaited() {
	r.progress.awaitedAt.Store(int64(r.clock()))
	r.m.pacing.noteAwaited()
}

// recordAck records a follower's acknowledgement, unless it belongs to another epoch. advanced reports whether all awaited
// replicas have written more of the log than before.
func (r *leaderState) recordAck(m group.Member, a *atollpb.SinkAck) (advanced bool) {
	if a.GetEpoch() != r.epoch || m == (group.Member{}) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastAck[m] = r.clock()
	r.p = r.p.RecordAck(m, a.GetWrittenIndex(), a.GetSyncedIndex(), time.Duration(a.GetAsked()))
	before := r.written.Load()
	r.recomputeCommitIndex()
	return r.written.Load() > before
}

// updateRecord installs a newer revision of the group's record, which holds the in-sync set of this epoch.
func (r *leaderState) updateRecord(record group.Record) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := r.p.UpdateRecord(record)
	if next.Known.Revision == r.p.Known.Revision {
		return nil
	}
	if err := r.persist(next); err != nil {
		return err
	}
	r.p = next
	r.recomputeCommitIndex()
	return nil
}

// end stops renewing the lease, and wakes the waiting replies. Replies whose entries aren't committed fail with
// store.ErrMaybe (outcome unknown).
func (r *leaderState) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop()
	r.ended.Store(true)
	r.changed.Wake()
}

// hasEnded reports whether end has been called.
func (r *leaderState) hasEnded() bool { return r.ended.Load() }

// run renews the lease and requests changes of the in-sync set from the metadata service, until ctx ends.
func (r *leaderState) run(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	asking, leasing := make(chan struct{}, 1), make(chan struct{}, 1)
	interval := leaderTick
	tick := time.NewTicker(interval)
	defer tick.Stop()
	leased := time.Duration(math.MinInt64)
	for {
		if err := r.markSilentReplicas(); err != nil {
			r.m.cfg.Logger.Error("can't persist the primary's state", "err", err)
		}
		r.trackProgress(interval)
		now := r.clock()
		r.mu.Lock()
		every := max(leaderTick, r.p.Known.TargetFailoverAfter()/6)
		known := r.p.Known.Revision
		next := leaderTick
		if len(r.p.Peers) == 0 && len(r.p.Known.InSync) <= 1 { // Without replicas to watch, only the lease needs the ticks.
			next = max(leaderTick, min(every/2, soleLeaderTick))
		}
		r.mu.Unlock()
		if next != interval {
			interval = next
			tick.Reset(interval)
		}
		if now >= leased+every || leased < 0 {
			select {
			case leasing <- struct{}{}:
				leased = now
				calls.Go(func() {
					defer func() { <-leasing }()
					r.renewLease(ctx, known)
				})
			default: // The previous lease request is still in flight.
			}
		}
		select {
		case asking <- struct{}{}:
			if change, ok := r.nextInSyncChange(); ok {
				calls.Go(func() {
					defer func() { <-asking }()
					r.requestInSyncChange(ctx, change)
				})
			} else {
				<-asking
			}
		default:
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// markSilentReplicas marks the replicas that have been silent for silentAfter. Once the previous primary's lease has expired,
// it also persists that fact, so that a restarted process need not wait out the lease again.
func (r *leaderState) markSilentReplicas() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.clock()
	miss := func(m group.Member) {
		last, known := r.lastAck[m]
		if !known {
			r.lastAck[m] = now
		} else if now-last > r.m.cfg.TimeoutScale.Scale(silentAfter) {
			r.p = r.p.MarkUnresponsive(m)
		}
	}
	for _, m := range r.p.Known.InSync {
		if m != r.self {
			miss(m)
		}
	}
	for _, peer := range r.p.Peers {
		miss(peer.Member)
	}
	next := r.p.NoteEarlierLeasesExpired(now)
	if next.Settled != r.p.Settled {
		if err := r.persist(next); err != nil {
			return err
		}
	}
	r.p = next
	r.recomputeCommitIndex()
	return nil
}

// nextInSyncChange returns the next change of the in-sync set to request, if there is one. It first persists the pending
// additions, so that a restarted primary still waits for those members.
func (r *leaderState) nextInSyncChange() (group.Change, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next, change, ask := r.p.NextInSyncChange()
	if !slices.Equal(next.Asked, r.p.Asked) {
		if err := r.persist(next); err != nil {
			r.m.cfg.Logger.Error("can't persist the primary's state", "err", err)
			return change, false
		}
	}
	r.p = next
	r.recomputeCommitIndex()
	return change, ask && !r.ended.Load()
}

func (r *leaderState) renewLease(ctx context.Context, known uint64) {
	ctx, cancel := context.WithTimeout(ctx, r.m.cfg.TimeoutScale.Scale(metadataTimeout))
	defer cancel()
	asked := r.clock()
	confirmed, err := r.m.cfg.Lease(ctx, &atollpb.LeaseRequest{GroupId: r.m.GroupID(), Primary: r.self.Proto(), Epoch: r.epoch, RecordRevision: known})
	if err != nil || !confirmed {
		return // The replicas can also grant the lease, so this is no failure.
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.p = r.p.RenewLease(asked)
	r.recomputeCommitIndex()
}

func (r *leaderState) requestInSyncChange(ctx context.Context, c group.Change) {
	ctx, cancel := context.WithTimeout(ctx, r.m.cfg.TimeoutScale.Scale(metadataTimeout))
	defer cancel()
	kind := atollpb.GroupChangeKind_GROUP_CHANGE_KIND_ADD
	if c.Kind == group.Remove {
		kind = atollpb.GroupChangeKind_GROUP_CHANGE_KIND_REMOVE
	}
	reply, err := r.m.cfg.ChangeGroup(ctx, &atollpb.ChangeGroupRequest{
		GroupId: r.m.GroupID(), Primary: r.self.Proto(), Epoch: r.epoch, Kind: kind, RecordRevision: c.Revision, Member: c.Member.Proto(),
	})
	switch {
	case err != nil:
		r.m.cfg.Logger.Debug("the in-sync set can't be changed yet", "node_id", c.Member.Node, "change", kind.String(), "err", err)
	case reply.GetRefused() != "":
		r.m.cfg.Logger.Debug("the in-sync set stays as it is", "node_id", c.Member.Node, "change", kind.String(), "reason", reply.GetRefused())
	default:
		r.m.cfg.Logger.Info("changed the in-sync set", "node_id", c.Member.Node, "change", kind.String(), "revision", reply.GetRevision())
		// Wait for the view with the new in-sync set, or the next tick would request the same change.
		v, err := r.m.cfg.Views.Wait(ctx, reply.GetRevision())
		if err == nil && v != nil {
			if record, ok := group.RecordOf(v.Group(r.m.GroupID())); ok {
				if err := r.updateRecord(record); err != nil {
					r.m.cfg.Logger.Error("can't persist the primary's state", "err", err)
				}
			}
		}
	}
}

// beginLeaseRequest returns the timestamp for a lease request to a follower, or 0 if this node isn't the primary.
// needsSync reports whether the primary is waiting for followers to fsync. The call also brings the log's commit index up
// to date.
func (m *Member) beginLeaseRequest() (asked int64, needsSync bool) {
	r := m.leader.Load()
	if r == nil {
		return 0, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended.Load() {
		return 0, false
	}
	r.recomputeCommitIndex()
	return int64(r.clock()), r.needsSync.Load()
}

// tryBeginLeaseRequest is like beginLeaseRequest, but takes no lock, and leaves the commit index as it is.
func (m *Member) tryBeginLeaseRequest() (asked int64, needsSync, leads bool) {
	r := m.leader.Load()
	if r == nil {
		return 0, false, false
	}
	asked = int64(r.clock()) // Read the clock first, so that no request is from after the end.
	return asked, r.needsSync.Load(), !r.ended.Load()
}

// hasBegunServing reports whether this node is the primary of the epoch and may have begun to answer clients in it.
func (m *Member) hasBegunServing(epoch uint64) bool {
	r := m.leader.Load()
	if r == nil || r.epoch != epoch {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.p.NoteEarlierLeasesExpired(r.clock()).Settled
}
