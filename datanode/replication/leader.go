package replication

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

const (
	// commitWaitMax is how long a reply waits for the members before it says that nobody knows.
	commitWaitMax = 10 * time.Second
	// silentAfter is how long a member may acknowledge nothing before the primary asks to go on without it.
	silentAfter = time.Second // and a replica passes nothing on to a primary that has said nothing for so long
	// connectWaitMax is how long the members may take to come to a new primary before it refuses writes that need them.
	connectWaitMax  = 2 * time.Second
	leaderTick      = 50 * time.Millisecond
	metadataTimeout = 2 * time.Second // of the metadata service
)

// leaderState is this node's time as the primary of one epoch, in a group with a record. It asks rpc/group what may be answered, and tells it what happens. It is
// the store's CommitWaiter.
type leaderState struct {
	m     *Member
	store *store.Store
	self  group.Member
	epoch uint64
	clock func() time.Duration
	began time.Duration
	stop  context.CancelFunc

	mu             sync.Mutex
	p              group.Primary
	lastAck        map[group.Member]time.Duration // when each member has acknowledged last, or the leader state began
	pendingDurable []uint64                       // entries that members have yet to fsync, ascending
	ended          bool
	changed        chan struct{} // closed when members have more, or the leader state ends; nil while nobody waits

	// What Kept reads without the lock. Times are of clock.
	opensAt, leaseEnd atomic.Int64
	written, synced   atomic.Uint64 // that all others have
	tooFew            atomic.Bool   // members in the set: a guaranteed write isn't acknowledged
	acceptsWrites     atomic.Bool
}

func newLeaderState(m *Member, s *store.Store, p group.Primary) *leaderState {
	r := &leaderState{m: m, store: s, self: p.Self, epoch: p.Epoch, stop: func() {}, clock: m.votes.clock, began: m.votes.clock(), p: p, lastAck: make(map[group.Member]time.Duration)}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recompute()
	return r
}

// recompute has everybody know what follows from what is known. The lock is held.
func (r *leaderState) recompute() {
	log := r.store.Log().State()
	r.p = r.p.Wrote(log.Last, log.SyncedIndex)
	written, synced := r.p.Held()
	i, _ := slices.BinarySearch(r.pendingDurable, synced+1)
	r.pendingDurable = append(r.pendingDurable[:0], r.pendingDurable[i:]...)
	first := uint64(0)
	switch {
	case synced < r.p.Began: // nobody knows which of the entries of before are `durable`
		first = synced + 1
	case len(r.pendingDurable) > 0:
		first = r.pendingDurable[0]
	}
	r.store.Log().Commit(min(log.Last, group.Commits(written, synced, first)))

	written, synced = r.p.Others()
	r.written.Store(written)
	r.synced.Store(synced)
	r.tooFew.Store(len(r.p.Known.InSync) < r.p.Known.MinInSync)
	r.acceptsWrites.Store(r.p.Takes())
	r.opensAt.Store(int64(r.p.Opens))
	r.leaseEnd.Store(int64(r.p.Until()))
	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
}

// Takes is store.CommitWaiter. The others learn of a new primary from their own views, and have to connect first.
func (r *leaderState) Takes() (now, soon bool) {
	return r.acceptsWrites.Load(), !r.tooFew.Load() && r.clock() < max(r.began, time.Duration(r.opensAt.Load()))+r.m.cfg.TimeoutScale.Of(connectWaitMax)
}

// Appending is store.CommitWaiter.
func (r *leaderState) Appending(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pendingDurable = append(r.pendingDurable, index)
}

// Kept is store.CommitWaiter. A guaranteed write needs no lease: the next primary is among those who must have the entry, and has promised to take nothing more.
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

// Keep is store.CommitWaiter.
func (r *leaderState) Keep(index uint64, d store.Durability) error {
	if r.Kept(index, d) {
		return nil
	}
	over := time.NewTimer(r.m.cfg.TimeoutScale.Of(commitWaitMax))
	defer over.Stop()
	for {
		r.mu.Lock()
		if r.changed == nil {
			r.changed = make(chan struct{})
		}
		changed, ended := r.changed, r.ended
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

// acknowledged notes what a follower has.
func (r *leaderState) acknowledged(m group.Member, a *atollpb.SinkAck) {
	if a.GetEpoch() != r.epoch || m == (group.Member{}) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastAck[m] = r.clock()
	r.p = r.p.Heard(m, a.GetWrittenIndex(), a.GetSyncedIndex(), time.Duration(a.GetAsked()))
	r.recompute()
}

// updateRecord takes a newer record of the epoch.
func (r *leaderState) updateRecord(record group.Record) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := r.p.Learn(record)
	if next.Known.Revision == r.p.Known.Revision {
		return nil
	}
	if err := r.m.writeLeaderNote(next.Note()); err != nil {
		return err
	}
	r.p = next
	r.recompute()
	return nil
}

// end has whoever waits give up, unless the group has what they wait for.
func (r *leaderState) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stop(); r.ended {
		return
	}
	r.ended = true
	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
}

// hasEnded reports whether the leader state has ended.
func (r *leaderState) hasEnded() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ended
}

// run asks for the lease and for changes of the in-sync set, until the leader state ends.
func (r *leaderState) run(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	asking, leasing := make(chan struct{}, 1), make(chan struct{}, 1)
	tick := time.NewTicker(leaderTick)
	defer tick.Stop()
	leased := time.Duration(math.MinInt64)
	for {
		if err := r.checkMembers(); err != nil {
			r.m.cfg.Logger.Error("note what the primary waits for", "err", err)
		}
		now := r.clock()
		r.mu.Lock()
		every := max(leaderTick, r.p.Known.FailoverAfter/6)
		known := r.p.Known.Revision
		r.mu.Unlock()
		if now >= leased+every || leased < 0 {
			select {
			case leasing <- struct{}{}:
				leased = now
				calls.Go(func() {
					defer func() { <-leasing }()
					r.renewLease(ctx, known)
				})
			default: // the last question is on its way
			}
		}
		select {
		case asking <- struct{}{}:
			if change, ok := r.nextChange(); ok {
				calls.Go(func() {
					defer func() { <-asking }()
					r.requestChange(ctx, change)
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

// checkMembers notes whom the primary no longer hears, and that it has opened.
func (r *leaderState) checkMembers() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.clock()
	miss := func(m group.Member) {
		last, known := r.lastAck[m]
		if !known {
			r.lastAck[m] = now
		} else if now-last > r.m.cfg.TimeoutScale.Of(silentAfter) {
			r.p = r.p.Miss(m)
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
	next := r.p.Settle(now)
	if next.Settled != r.p.Settled {
		if err := r.m.writeLeaderNote(next.Note()); err != nil {
			return err
		}
	}
	r.p = next
	r.recompute()
	return nil
}

// nextChange returns the change of the in-sync set that the primary asks for, once its note of that is written.
func (r *leaderState) nextChange() (group.Change, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next, change, ask := r.p.Next()
	if !slices.Equal(next.Asked, r.p.Asked) {
		if err := r.m.writeLeaderNote(next.Note()); err != nil {
			r.m.cfg.Logger.Error("note what the primary waits for", "err", err)
			return change, false
		}
	}
	r.p = next
	r.recompute()
	return change, ask && !r.ended
}

func (r *leaderState) renewLease(ctx context.Context, known uint64) {
	ctx, cancel := context.WithTimeout(ctx, r.m.cfg.TimeoutScale.Of(metadataTimeout))
	defer cancel()
	asked := r.clock()
	confirmed, err := r.m.cfg.Lease(ctx, &atollpb.LeaseRequest{GroupId: r.m.cfg.GroupID, Primary: r.self.Message(), Epoch: r.epoch, RecordRevision: known})
	if err != nil || !confirmed {
		return // the other members may confirm the epoch, too
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.p = r.p.Lease(asked)
	r.recompute()
}

func (r *leaderState) requestChange(ctx context.Context, c group.Change) {
	ctx, cancel := context.WithTimeout(ctx, r.m.cfg.TimeoutScale.Of(metadataTimeout))
	defer cancel()
	kind := atollpb.GroupChangeKind_GROUP_CHANGE_KIND_ADD
	if c.Kind == group.Remove {
		kind = atollpb.GroupChangeKind_GROUP_CHANGE_KIND_REMOVE
	}
	reply, err := r.m.cfg.ChangeGroup(ctx, &atollpb.ChangeGroupRequest{
		GroupId: r.m.cfg.GroupID, Primary: r.self.Message(), Epoch: r.epoch, Kind: kind, RecordRevision: c.Revision, Member: c.Member.Message(),
	})
	switch {
	case err != nil:
		r.m.cfg.Logger.Debug("the in-sync set can't be changed yet", "node_id", c.Member.Node, "change", kind.String(), "err", err)
	case reply.GetRefused() != "":
		r.m.cfg.Logger.Debug("the in-sync set stays as it is", "node_id", c.Member.Node, "change", kind.String(), "reason", reply.GetRefused())
	default:
		r.m.cfg.Logger.Info("changed the in-sync set", "node_id", c.Member.Node, "change", kind.String(), "revision", reply.GetRevision())
		v, err := r.m.cfg.Views.Wait(ctx, reply.GetRevision()) // else the same would be asked again
		if err == nil && v != nil {
			if record, ok := group.RecordOf(v.Group(r.m.cfg.GroupID)); ok {
				if err := r.updateRecord(record); err != nil {
					r.m.cfg.Logger.Error("note what the primary waits for", "err", err)
				}
			}
		}
	}
}

// beginLeaseRequest begins a question for a lease, if this node leads, and says whether somebody waits for what a member fsyncs. The log's commit index is the newest then.
func (m *Member) beginLeaseRequest() (asked int64, awaited bool) {
	r := m.leader.Load()
	if r == nil {
		return 0, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return 0, false
	}
	r.recompute()
	return int64(r.clock()), len(r.pendingDurable) > 0 || len(r.p.Asked) > 0
}

// hasOpened reports whether this node has led an epoch and begun to answer in it.
func (m *Member) hasOpened(epoch uint64) bool {
	r := m.leader.Load()
	if r == nil || r.epoch != epoch {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.p.Settle(r.clock()).Settled
}
