package replication

import (
	"context"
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
	clock func() time.Duration // The monotonic clock of all times in this struct. It is never 0.
	began time.Duration        // When this leaderState was created.
	stop  context.CancelFunc
	// unconfirmed means that the epoch was resumed from a stored view in which this node was alone. That view may be
	// outdated, and the disk may be an older copy. Such a primary accepts no followers, and requests an election once
	// the record lists another node. The field is set before the leaderState is published.
	unconfirmed bool
	resign      chan struct{} // Signals resignOnRequest.
	resigned    chan struct{} // Closed once resignOnRequest has stopped the writes, or the term has ended otherwise.

	// mu guards the fields up to changed. It is also held while the state is written to disk (see persist).
	mu sync.Mutex
	// protocol is the protocol's state. If a change of it affects what a restarted process must know, it is persisted first
	// and assigned afterwards. A change that affects replies must be followed by recomputeCommitIndex, because replies
	// only read the copies below.
	protocol group.Primary
	// The time of each member's last acknowledgement, or of the first check if there was none.
	lastAck map[group.Member]time.Duration
	// pendingDurable has the indexes of the `durable` entries that some member has yet to fsync, ascending. The commit
	// index stops before the first of them, even if later entries are written everywhere. Appending adds an index
	// before its entry is in the log, and recomputeCommitIndex removes it.
	pendingDurable []uint64
	lastDurable    uint64 // Index of the last `durable` entry.
	lag            lag.Tracker
	// ended is set, under mu, when this node stops leading the epoch. Replies then no longer wait: those that may not
	// be sent yet fail with store.ErrMaybe.
	ended atomic.Bool
	// revoked means that the lease no longer counts, although it has not expired. endAfterDrain sets it if the disk is
	// so slow that a failover goes on without this node.
	revoked bool
	changed broadcast.Signal // Wakes the waiting replies.

	// The following fields are copies of the state in protocol. Every reply reads some of them, so they are atomic and are
	// read without mu. They are written under mu, mostly by recomputeCommitIndex.

	opensAt atomic.Int64 // When this primary may begin to answer.
	// leaseEnd is when reads and asynchronous writes may no longer be answered. That is normally the end of the lease.
	// It is 0 once the lease is revoked, and while persist holds the replies back.
	leaseEnd     atomic.Int64
	grantedUntil atomic.Int64 // The end of the lease, even while leaseEnd is 0.
	// written and synced are the highest indexes that all awaited replicas have written and fsynced. They leave out
	// this node's own log, which the store checks itself. With no replica to wait for they are math.MaxUint64, so a new
	// entry is committed without any update here. They can fall when the primary begins to wait for another replica.
	written, synced atomic.Uint64
	// The in-sync set is below its minimum size, so `replicated` and `durable` writes aren't acknowledged.
	tooFew        atomic.Bool
	acceptsWrites atomic.Bool // At least min_insync members respond, so it is worth executing such writes.
	needsSync     atomic.Bool // A reply, or the addition of a member, waits for the replicas' fsync.

	progress leaderProgress
}

func newLeaderState(m *Member, s *store.Store, p group.Primary) *leaderState {
	r := &leaderState{
		m: m, store: s, self: p.Self, epoch: p.Epoch, stop: func() {}, clock: m.votes.clock, began: m.votes.clock(),
		protocol: p, lastAck: make(map[group.Member]time.Duration),
	}
	r.resign = make(chan struct{}, 1)
	r.resigned = make(chan struct{})
	r.lag.Scale = m.cfg.TimeoutScale
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recomputeCommitIndex()
	return r
}

// recomputeCommitIndex derives the commit index and the atomic fields from r.protocol, and wakes the waiting replies. The caller holds
// r.mu.
func (r *leaderState) recomputeCommitIndex() {
	log := r.store.Log().State()
	r.protocol = r.protocol.RecordLocalWrite(log.Last, log.SyncedIndex)
	written, synced := r.protocol.ReplicatedIndexes()
	fsynced, _ := slices.BinarySearch(r.pendingDurable, synced+1)
	r.pendingDurable = append(r.pendingDurable[:0], r.pendingDurable[fsynced:]...)
	firstDurable := uint64(0) // The first `durable` entry that isn't fsynced everywhere, or 0.
	switch {
	case synced < r.protocol.Began: // Any entry from before this leaderState began may be `durable`.
		firstDurable = synced + 1
	case len(r.pendingDurable) > 0:
		firstDurable = r.pendingDurable[0]
	}
	r.store.Log().Commit(min(log.Last, group.Commits(written, synced, firstDurable)))

	written, synced = r.protocol.ReplicaOnlyIndexes()
	r.written.Store(written)
	r.synced.Store(synced)
	r.tooFew.Store(len(r.protocol.Known.InSync) < r.protocol.Known.MinInSync)
	r.acceptsWrites.Store(r.protocol.HasWriteQuorum())
	r.needsSync.Store(len(r.pendingDurable) > 0 || len(r.protocol.Asked) > 0)
	r.opensAt.Store(int64(r.protocol.Opens))
	r.grantedUntil.Store(int64(r.protocol.LeaseEnd()))
	if r.revoked {
		r.leaseEnd.Store(0)
	} else {
		r.leaseEnd.Store(int64(r.protocol.LeaseEnd()))
	}
	r.changed.Wake()
}

// Takes implements store.CommitWaiter. now reports whether enough replicas respond to acknowledge a replicated write.
// soon reports whether this primary is so new that its replicas may still be about to connect.
func (r *leaderState) Takes() (now, soon bool) {
	now = r.acceptsWrites.Load()
	if r.tooFew.Load() {
		return now, false
	}
	servingFrom := max(r.began, time.Duration(r.opensAt.Load()))
	return now, r.clock() < servingFrom+r.m.cfg.TimeoutScale.Scale(connectWaitMax)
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
	now := int64(r.clock())
	level := d &^ store.Seen
	isRead := d&store.Seen != 0
	switch {
	case now < r.opensAt.Load():
		return false
	case isRead || level < store.Replicated:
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
	timeout := time.NewTimer(r.m.cfg.TimeoutScale.Scale(commitWaitMax))
	defer timeout.Stop()
	for {
		r.mu.Lock()
		changed := r.changed.Next() // Taken before the check below, so that no change is missed.
		ended := r.ended.Load()
		r.mu.Unlock()
		switch {
		case r.Kept(index, d):
			return nil
		case ended:
			return store.ErrMaybe
		}
		select {
		case <-changed:
		case <-timeout.C:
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
func (r *leaderState) recordAck(member group.Member, ack *atollpb.SinkAck) (advanced bool) {
	if ack.GetEpoch() != r.epoch || member == (group.Member{}) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastAck[member] = r.clock()
	r.protocol = r.protocol.RecordAck(member, ack.GetWrittenIndex(), ack.GetSyncedIndex(), time.Duration(ack.GetAsked()))
	before := r.written.Load()
	r.recomputeCommitIndex()
	return r.written.Load() > before
}

// updateRecord installs a newer revision of the group's record, which holds the in-sync set of this epoch.
func (r *leaderState) updateRecord(record group.Record) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := r.protocol.UpdateRecord(record)
	if next.Known.Revision == r.protocol.Known.Revision {
		return nil
	}
	if err := r.persist(next); err != nil {
		return err
	}
	r.protocol = next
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
	return r.protocol.NoteEarlierLeasesExpired(r.clock()).Settled
}
