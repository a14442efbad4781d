package replication

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

const (
	// throttleBytes is the size of a write that is delayed by the whole excess of the replicas' backlog. Others wait in proportion, so
	// small writes hardly notice.
	throttleBytes = 64 << 10
	throttleMin   = time.Millisecond
	throttleMax   = 5 * time.Second
	// throttleWithin is how long after the last wait of a guaranteed reply other writes may be delayed.
	throttleWithin = time.Minute
	// trailingMax is how far a member may be behind, and still catch up within the second that a switchover gives it.
	trailingMax = 800 * time.Millisecond
)

// leaderProgress publishes how well a primary's entries commit. It is read without leaderState.mu, which is held during disk writes.
type leaderProgress struct {
	awaitedAt atomic.Int64 // When a reply last began to wait for the replicas, or 0.
	// excessBacklog is by how much the replicas' backlog is too long, as a time.Duration. Guaranteed writes queue
	// behind the other writes in the one log, so WriteDelay slows those down in proportion. It is 0 unless a guaranteed
	// reply has waited within throttleWithin.
	excessBacklog atomic.Int64
	uncommitted   atomic.Pointer[uncommittedEntry]
	trailing      atomic.Pointer[[]string] // The in-sync nodes that are more than trailingMax behind.
}

// uncommittedEntry describes the oldest entry that is not committed.
type uncommittedEntry struct {
	age     time.Duration
	awaited []string
}

// trackProgress marks the lagging replicas, and updates r.progress. It runs once in each tick.
func (r *leaderState) trackProgress(tick time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recomputeCommitIndex()
	r.protocol = r.lag.Advance(tick, r.protocol, max(r.lastDurable, r.protocol.Began))
	if r.m.standbys.InUse() {
		r.protocol = r.lag.AdmitDistant(r.protocol)
		r.recomputeCommitIndex()
	}

	var excess time.Duration
	awaitedAt := time.Duration(r.progress.awaitedAt.Load())
	recentlyAwaited := awaitedAt != 0 && r.clock()-awaitedAt < throttleWithin
	if recentlyAwaited && r.protocol.HasWriteQuorum() {
		excess = r.lag.ExcessBacklog()
	}
	r.progress.excessBacklog.Store(int64(excess))

	committed := r.store.Log().Committed()
	var oldest *uncommittedEntry
	if age := r.lag.AgeAfter(committed); age > 0 {
		oldest = &uncommittedEntry{age, r.membersLacking(committed + 1)}
	}
	r.progress.uncommitted.Store(oldest)

	var trailing []string
	for _, peer := range r.protocol.Peers {
		if r.lag.AgeAfter(peer.Written) > r.m.cfg.TimeoutScale.Scale(trailingMax) && slices.Contains(r.protocol.Known.InSync, peer.Member) {
			trailing = append(trailing, peer.Member.Node)
		}
	}
	r.progress.trailing.Store(&trailing)
}

// trailingMembers returns the in-sync nodes that are too far behind for a switchover. It returns nil on a replica.
func (m *Member) trailingMembers() []string {
	r := m.leader.Load()
	if r == nil {
		return nil
	}
	if trailing := r.progress.trailing.Load(); trailing != nil {
		return *trailing
	}
	return nil
}

// membersLacking returns the in-sync nodes that have not written an entry, or else those that have not fsynced it. The caller holds r.mu.
func (r *leaderState) membersLacking(index uint64) []string {
	peers := append([]group.Peer{{Member: r.self, Written: r.protocol.Last, Synced: r.protocol.Synced}}, r.protocol.Peers...)
	var unwritten, unsynced []string
	for _, m := range r.protocol.Known.InSync {
		i := slices.IndexFunc(peers, func(peer group.Peer) bool { return peer.Member == m })
		switch {
		case i < 0 || peers[i].Written < index:
			unwritten = append(unwritten, m.Node)
		case peers[i].Synced < index:
			unsynced = append(unsynced, m.Node)
		}
	}
	if len(unwritten) > 0 {
		return unwritten
	}
	return unsynced
}

// forgive forgets that a replica has lagged, because it has restarted. It may then rejoin the in-sync set without a probation.
func (r *leaderState) forgive(node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lag.Forgive(node)
}

// CommitWait returns the age of the primary's oldest uncommitted entry, and the nodes that lack it. It returns 0 on a replica.
func (m *Member) CommitWait() (age time.Duration, awaited []string) {
	r := m.leader.Load()
	if r == nil {
		return 0, nil
	}
	oldest := r.progress.uncommitted.Load()
	if oldest == nil {
		return 0, nil
	}
	return oldest.age, oldest.awaited
}

// WriteDelay implements store.Options.WriteDelay. It is 0 unless guaranteed writes wait behind the backlog of all replicas.
func (m *Member) WriteDelay(bytes int) time.Duration {
	r := m.leader.Load()
	if r == nil {
		return 0
	}
	delay := time.Duration(r.progress.excessBacklog.Load()) / throttleBytes * time.Duration(bytes)
	if delay < throttleMin {
		return 0
	}
	return min(delay, throttleMax)
}
