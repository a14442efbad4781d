package control

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// failoverController makes sure that one group has a working primary. It lives for one Raft term of the metadata
// leader. Package rpc/group makes the decisions; this type supplies the network and the clock.
//
// To replace a primary, the controller asks the in-sync members to promise that they accept no more entries of the
// current epoch. Each promise carries the end of the member's log. The controller then proposes the most up-to-date
// member to Raft as the primary of a new epoch (failover.go). A switchover is the planned form, in which the primary
// promises first and the target catches up (switchover.go).
//
// One goroutine (run) reads the newest record and performs the most urgent step. It is woken by a change of the
// metadata, a node's heartbeat, a broken connection, a lease request, or the expiry of the primary's lease. Each node's
// liveness stream has its own goroutine (liveness.go), and the primary's requests arrive on gRPC's goroutines
// (lease_and_insync_rpcs.go). All these goroutines share the state under mu, which is never held during a wait.
//
// A promise can't be withdrawn. So the controller asks for promises only when the epoch must end, and then keeps trying
// until a new epoch has begun, even if the primary stays the same. A new metadata leader doesn't know about a failover
// in progress, and doesn't need to: heartbeats show which epochs the nodes reject, and a pending switchover is stored
// in the metadata.
type failoverController struct {
	id                uint32 // The group's id.
	cluster           string // The cluster's id.
	log               *slog.Logger
	dialer            dialer
	counts            *causeCounts
	began             time.Time // Origin of the clock readings that are passed to rpc/group.
	state             func() *raftfsm.State
	changed           func() <-chan struct{} // The channel closes at the next change. Get it before reading the state.
	propose           func(context.Context, raftfsm.Command) (raftfsm.Result, error)
	findBrokenLinks   func() brokenLinks
	switchoverMax     time.Duration // How long a switchover waits for its target to become ready.
	scale             rpc.TimeoutScale
	failoverOnRefusal bool // See Config.FailoverOnRefusal.

	wg    sync.WaitGroup // The goroutines of the liveness streams.
	woken chan struct{}  // Wakes run. It buffers one signal.
	links linkWatch

	mu sync.Mutex // Guards all fields below.

	// watch is what this leader knows about the current epoch: when it last granted a lease, which members have promised, and whether
	// it has proposed a successor.
	//
	// Granting a lease and choosing a successor both read and update it under mu. So no lease is granted once a successor may have been
	// proposed. It is valid for one epoch only, and refreshFailoverConfig replaces it when the metadata shows another. A new watch assumes
	// that a lease was granted just now, because the previous metadata leader may have granted one.
	watch group.Watch

	// promiseCount counts the promises that this controller has received, over all epochs. Only its changes matter.
	//
	// A refused connection shows that a node's process was gone at some moment during the attempt to connect. If a promise arrived during
	// that attempt, the order of the two is unknown: the primary may have restarted and obtained a lease before the member promised. So
	// streamLiveness notes the count before it connects, and streamEnded updates watch only if the count is still the same.
	promiseCount uint64

	// armRevision is the revision of the group's record in the state Arming, once the primary has named it in a lease request.
	//
	// While failover is off, a primary serves without a lease. Replacing it is safe only after it has learned that it needs one. So
	// enabling failover takes two changes, and finishEnablingFailover proposes the second only while this is the record's current
	// revision. After any other change of the record, the primary must acknowledge the new revision.
	armRevision uint64

	// nodes has an entry for each node of the group, by node id, as of the last step. Requests of data nodes may see a newer record, so
	// they must expect a missing entry.
	nodes map[string]*liveness

	// stuck tells operators why the group has no working primary and can't get one. It is "" otherwise, and is cleared in each new epoch.
	stuck string

	// forcible is the node with the best log so far, while a failover waits because all members that have promised have restarted.
	//
	// A restarted node may be running on an older copy of its disk, so another member must vouch for its log. If that member is lost,
	// only an operator can end the wait, by a forced failover. Like stuck, it is cleared in each new epoch.
	forcible string

	// epochChangedAt is when this controller saw the current epoch begin. It is zero for the epoch that the controller found at its start,
	// which counts as old enough for a switchover (see epochAgeMin).
	epochChangedAt time.Time

	health      primaryHealth
	progress    failoverProgress
	switchovers switchoverState
}

const (
	idleStepInterval         = time.Second           // Longest time between two steps when no event arrives.
	stallMin                 = time.Second           // A timer that fires this much too late means that the process was paused.
	failoverBackoffMin       = 20 * time.Millisecond // Shortest delay between two attempts at a failover.
	failoverBackoffMax       = time.Second
	autoSwitchoverBackoffMin = time.Second // Shortest delay of an automatic switchover after a failed switchover.
	autoSwitchoverBackoffMax = 30 * time.Second
)

// now returns the clock reading for rpc/group. It is never 0, which that package reads as "never".
func (fc *failoverController) now() time.Duration { return time.Since(fc.began) + 1 }

// setup initializes the internal state of a new controller.
func (fc *failoverController) setup() {
	fc.began = time.Now()
	fc.woken = make(chan struct{}, 1)
	fc.nodes = map[string]*liveness{}
	fc.switchovers.failures = map[uint64]string{}
	fc.switchovers.autoBackoff = retry.Backoff{Min: autoSwitchoverBackoffMin, Max: autoSwitchoverBackoffMax}
}

// wake makes run take another step. It doesn't block.
func (fc *failoverController) wake() {
	select {
	case fc.woken <- struct{}{}:
	default:
	}
}

// run takes steps until ctx ends or the group is removed.
func (fc *failoverController) run(ctx context.Context) {
	defer fc.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	backoff := retry.Backoff{Min: failoverBackoffMin, Max: failoverBackoffMax}
	for ctx.Err() == nil && fc.state().Group(fc.id) != nil {
		changed := fc.changed()
		wait, busy := fc.step(ctx)
		if busy { // Always wait a little before a retry, so that a stream of events can't cause a busy loop.
			retry.Sleep(ctx, failoverBackoffMin)
			wait = backoff.Next()
		} else {
			backoff.Reset()
		}
		began := time.Now()
		select {
		case <-ctx.Done():
		case <-changed:
		case <-fc.woken:
		case <-time.After(wait):
		}
		if time.Since(began) > wait+stallMin {
			fc.resetLeaseTimer()
		}
	}
}

// resetLeaseTimer restarts the primary's lease timer after this process was paused. The primary's lease requests could not
// be handled during the pause, so its silence proves nothing.
func (fc *failoverController) resetLeaseTimer() {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	fc.watch.Leased = fc.now()
	fc.log.Warn("the metadata leader was paused; restarting the primary's lease timer")
}

// refreshFailoverConfig returns the group and its failover configuration from the current metadata, or false if the group has no such
// configuration. If the epoch has changed, it resets fc.watch, the in-memory failover state. The caller must not hold
// mu.
func (fc *failoverController) refreshFailoverConfig() (*atollpb.Group, group.Record, bool) {
	fc.mu.Lock() // Before reading the state, or a delayed caller could reset fc.watch to an earlier epoch.
	defer fc.mu.Unlock()
	g := fc.state().Group(fc.id)
	r, ok := group.RecordOf(g)
	if !ok {
		return g, r, false
	}
	if fc.watch.Epoch != r.Epoch {
		if fc.watch.Epoch != 0 {
			fc.epochChangedAt = time.Now()
		}
		fc.watch = r.NewFailoverWatch(fc.now())
		fc.stuck = ""
		fc.forcible = ""
	}
	fc.watch.BeforeFormat5 = !feature.OlderDisks.EnabledAt(fc.state().Format())
	return g, r, true
}

// step performs the most urgent action for the group. busy means that the action is unfinished and must be retried with
// backoff. Otherwise the next step is due after wait, or at the next event.
func (fc *failoverController) step(ctx context.Context) (wait time.Duration, busy bool) {
	g, r, ok := fc.refreshFailoverConfig()
	fc.watchNodes(ctx, r) // Without a record, this closes the stream to the group's last node.
	if !ok {
		return idleStepInterval, false
	}
	if fc.haltForWitness(ctx, r) {
		return idleStepInterval, false
	}
	if fc.finishEnablingFailover(ctx, r) || fc.finishLowering(ctx, r) {
		return 0, false
	}
	if g.Promotion != nil {
		acted, busy := fc.stepSwitchover(ctx, r, g.Promotion)
		if acted {
			return 0, busy
		}
	}
	fc.deposeIfUseless(r)
	cause, reason := fc.failoverCause(r)
	if cause != "" {
		ended := fc.failOver(ctx, r, cause, reason)
		return 0, !ended
	}
	fc.markStuckIfPrimaryLost(r)
	if g.Promotion == nil {
		fc.beginAutoSwitchover(ctx, r)
	}
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if r.Failover == group.On && !r.PrimaryIsAlone() {
		return min(idleStepInterval, fc.untilLeaseExpires(r)), false
	}
	return idleStepInterval, false
}

// untilLeaseExpires returns the time until the primary's last lease expires, or 0 if it has expired. The caller must hold mu.
func (fc *failoverController) untilLeaseExpires(r group.Record) time.Duration {
	age := fc.now() - fc.watch.Leased
	return max(0, r.FailoverAfter-age)
}

// finishEnablingFailover finishes enabling automatic failover (from the state Arming to On), once the primary has acknowledged that it now
// needs a lease. It reports whether the change was committed.
func (fc *failoverController) finishEnablingFailover(ctx context.Context, r group.Record) bool {
	fc.mu.Lock()
	armRevision := fc.armRevision
	fc.mu.Unlock()
	if r.Failover != group.Arming || armRevision != r.Revision {
		return false
	}
	if _, err := fc.proposeChange(ctx, group.Change{Kind: group.Arm, Revision: r.Revision}); err != nil {
		fc.log.Debug("failover is not armed yet", "err", err)
		return false
	}
	fc.log.Info("failover is on: the group replaces a primary that is gone or silent", "failover_after", r.FailoverAfter)
	return true
}

// finishLowering puts a lower failover_after into effect once all longer leases have expired. It reports whether the change was
// committed.
func (fc *failoverController) finishLowering(ctx context.Context, r group.Record) bool {
	fc.mu.Lock()
	wait, ok := fc.watch.LoweringWait(r, fc.now())
	fc.mu.Unlock()
	if !ok || wait > 0 {
		return false
	}
	if _, err := fc.proposeChange(ctx, group.Change{Kind: group.FinishLowering, Revision: r.Revision}); err != nil {
		fc.log.Debug("failover_after is not lowered yet", "err", err)
		return false
	}
	fc.log.Info("lowered failover_after", "from", r.FailoverAfter, "to", r.Lowering.To)
	return true
}

func (fc *failoverController) proposeChange(ctx context.Context, change group.Change) (raftfsm.Result, error) {
	return fc.propose(ctx, &raftfsm.ChangeGroup{GroupID: fc.id, Change: change})
}

// fillGroupState fills in state with this leader's knowledge of the group.
func (fc *failoverController) fillGroupState(state *GroupState) {
	_, r, ok := fc.refreshFailoverConfig()
	if !ok {
		return
	}
	fc.mu.Lock()
	defer fc.mu.Unlock()
	state.Stuck = fc.stuck
	state.Forcible = fc.forcible
	if fc.progress.report != nil {
		state.Last = proto.CloneOf(fc.progress.report)
	}
	for _, n := range r.Nodes {
		member := &atollpb.MemberState{NodeId: n.Node}
		if live := fc.nodes[n.Node]; live != nil {
			live.fillMemberState(member)
		}
		member.NotCurrent = fc.whyNotCurrent(r, n.Member)
		member.Promised = fc.nodeHasPromised(n.Node)
		state.Members = append(state.Members, member)
	}
}
