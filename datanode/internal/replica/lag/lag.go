// Package lag judges a primary's replicas by their progress.
//
// A replica behind a narrow link or on a slow disk keeps answering, while every guaranteed write waits for it. A fixed limit on its lag
// would also hit healthy replicas, after a huge entry or under overload. So members are compared with each other: one lags if it lacks
// an entry that min-insync members have had for two seconds. The same goes for the fsyncs that the primary has requested.
//
// A weak replica catches up in every quiet moment, and each return would stall writes again. After a removal it must therefore keep up
// for a probation time, which doubles with each removal. That is waived while the group needs the replica.
//
// If all replicas are slow, none can be removed. Writes that don't wait for them would then bury those that do under a growing
// backlog, so the Tracker also says how far to slow them down.
//
// Standbys are left out of these comparisons: a slow one must not slow down writes, and a fast one can't replace a member.
package lag

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/group"
)

const (
	lagMax = 2 * time.Second

	// distantGapMax is how far a replica in another region may trail when the primary begins to wait for it.
	distantGapMax = 500 * time.Millisecond

	probationMin = 10 * time.Second
	probationMax = 10 * time.Minute
	forgiveAfter = time.Hour
	// silencesFree is how often a member may be removed for silence without probation. Most silences have a passing cause.
	silencesFree = 4

	// backlogMax is how far the fastest min-insync members may fall behind before other writes are slowed down.
	backlogMax = time.Second
	// progressWithin ends the slowdown if the replicas make no progress at all, since it wouldn't help then.
	progressWithin = 5 * time.Second
)

// Tracker follows the progress of one epoch's members. It is not safe for concurrent use. The zero value is ready to use.
type Tracker struct {
	Scale rpc.TimeoutScale

	now           time.Duration // The sum of the steps that Advance was given, so a pause of the process doesn't count.
	appended      timeline      // The primary's own log.
	quorumWritten timeline
	quorumSynced  timeline // Only up to the requested index.
	replicas      map[string]*replica
}

// replica is the recent conduct of one node.
type replica struct {
	awaited   bool // The primary waited for it at the last step.
	silent    bool // At its last fault it was silent, and not just slow.
	faulty    bool // It has had a fault within the last lagMax.
	faultAt   time.Duration
	removedAt time.Duration
	silences  int
	probation time.Duration
}

// Advance moves the Tracker's time forward by step, and returns p with its lagging replicas marked. syncRequested is the highest index
// whose fsync the primary has asked for.
func (t *Tracker) Advance(step time.Duration, p group.Primary, syncRequested uint64) group.Primary {
	t.now += step
	t.recordProgress(p, syncRequested)
	working := 1 // The members of the in-sync set that keep up, beginning with the primary.
	for _, peer := range p.Peers {
		if !peer.Silent && !t.isBehind(peer) && slices.Contains(p.Known.InSync, peer.Member) {
			working++
		}
	}
	for _, peer := range p.Peers {
		lagging := t.isBehind(peer)
		if !p.Known.IsStale(peer.Member) {
			onProbation := t.observe(peer, isAwaited(p, peer.Member))
			lagging = lagging || onProbation && working >= max(2, p.Known.MinInSync)
		}
		p = p.SetLagging(peer.Member, lagging)
	}
	return p
}

// AdmitDistant begins to add the replicas that trail the primary by little more than a round trip between regions. Call it after Advance.
func (t *Tracker) AdmitDistant(p group.Primary) group.Primary {
	for _, peer := range p.Peers {
		if t.AgeAfter(peer.Written) <= t.Scale.Scale(distantGapMax) {
			p = p.AwaitDistant(peer)
		}
	}
	return p
}

func (t *Tracker) recordProgress(p group.Primary, syncRequested uint64) {
	t.appended.record(t.now, p.Last)
	written, synced := []uint64{p.Last}, []uint64{p.Synced}
	for _, peer := range p.Peers {
		isStandby := p.Known.IsStandby(peer.Member.Node) && !isAwaited(p, peer.Member)
		if !peer.Silent && !isStandby {
			written = append(written, peer.Written)
			synced = append(synced, peer.Synced)
		}
	}
	quorum := max(1, p.Known.MinInSync)
	if len(written) > 2 { // Compare the replicas with each other, even if the primary alone is enough.
		quorum = max(2, quorum)
	}
	slowest := len(written) - quorum
	if slowest < 0 {
		return
	}
	for _, ask := range p.Asked {
		syncRequested = max(syncRequested, ask.Needs)
	}
	slices.Sort(written)
	slices.Sort(synced)
	t.quorumWritten.record(t.now, written[slowest])
	t.quorumSynced.record(t.now, min(synced[slowest], syncRequested))
}

func (t *Tracker) isBehind(peer group.Peer) bool {
	behind := max(t.quorumWritten.aheadFor(t.now, peer.Written), t.quorumSynced.aheadFor(t.now, peer.Synced))
	return behind >= t.Scale.Scale(lagMax)
}

func isAwaited(p group.Primary, m group.Member) bool {
	return slices.Contains(p.Known.InSync, m) || slices.ContainsFunc(p.Asked, func(ask group.Ask) bool { return ask.Member == m })
}

// observe updates a replica's record of faults and removals.
func (t *Tracker) observe(peer group.Peer, awaited bool) (onProbation bool) {
	if t.replicas == nil {
		t.replicas = map[string]*replica{}
	}
	r := t.replicas[peer.Member.Node]
	if r == nil {
		r = &replica{}
		t.replicas[peer.Member.Node] = r
	}
	if peer.Silent || t.isBehind(peer) {
		r.silent = peer.Silent || r.faulty && r.silent // A replica that returns is behind at first.
		r.faulty = true
		r.faultAt = t.now
	} else if t.now-r.faultAt > lagMax {
		r.faulty = false
	}
	if r.awaited && !awaited && r.faulty {
		r.countRemoval(t.now)
	}
	r.awaited = awaited
	return !awaited && t.now-r.faultAt < r.probation
}

func (r *replica) countRemoval(now time.Duration) {
	if now-r.removedAt > forgiveAfter {
		r.silences = 0
		r.probation = 0
	}
	r.removedAt = now
	if r.silent && r.silences < silencesFree {
		r.silences++
		return
	}
	r.probation = min(max(probationMin, 2*r.probation), probationMax)
}

// Forgive forgets a node's removals. It is for a node that has restarted, perhaps after a repair.
func (t *Tracker) Forgive(node string) { delete(t.replicas, node) }

// AgeAfter returns the age of the entry that follows index in the primary's log, or 0 if there is none.
func (t *Tracker) AgeAfter(index uint64) time.Duration { return t.appended.aheadFor(t.now, index) }

// ExcessBacklog returns by how much the fastest min-insync members are too far behind the primary. It is 0 if they have stopped.
func (t *Tracker) ExcessBacklog() time.Duration {
	progress := t.quorumWritten.latest()
	if t.now-progress.at > t.Scale.Scale(progressWithin) {
		return 0
	}
	return max(0, t.AgeAfter(progress.index)-t.Scale.Scale(backlogMax))
}
