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
	id           uint32
	cluster      string
	log          *slog.Logger
	dialer       dialer
	counts       *causeCounts
	began        time.Time // Origin of the clock readings that are passed to rpc/group.
	state        func() *raftfsm.State
	changed      func() <-chan struct{} // The channel closes at the next change. Get it before reading the state.
	propose      func(context.Context, raftfsm.Command) (raftfsm.Result, error)
	promotionMax time.Duration // How long a switchover waits for its target to become ready.
	scale        rpc.TimeoutScale
	wg           sync.WaitGroup

	failoverOnRefusal bool
	findBrokenLinks   func() brokenLinks
	links             linkWatch

	woken chan struct{} // Wakes run. It buffers one signal.

	mu    sync.Mutex
	watch group.Watch
	// Number of members' promises to reject the old primary. A change shows that a promise arrived during a probe.
	promiseCount uint64
	// Revision at which failover was enabled (state Arming), once the primary has acknowledged it in a lease request.
	armRevision           uint64
	nodes                 map[string]*liveness
	last                  *atollpb.GroupState_Failover
	lastEpoch             uint64 // The epoch that the latest failover (the field last) is ending or has ended.
	noticedAt             time.Time
	stuck                 string
	forcible              string // See GroupState.Forcible.
	health                primaryHealth
	epochChangedAt        time.Time         // When the epoch began; zero if that was before this controller's first step.
	plannedRevision       uint64            // Revision at which the pending switchover began.
	plannedAt             time.Time         // When this controller first saw the pending switchover.
	failed                map[uint64]string // Why recent switchovers failed, keyed by the revision at which they began.
	failedTarget          string            // The target of the last switchover that failed.
	autoSwitchoverAt      time.Time         // No automatic switchover begins before this time.
	autoSwitchoverBackoff retry.Backoff     // Delays automatic switchovers after a failed switchover.
}

const (
	idleStepInterval         = time.Second           // Longest time between two steps when no event arrives.
	stallMin                 = time.Second           // A timer that fires this much too late means that the process was paused.
	failoverBackoffMin       = 20 * time.Millisecond // Shortest delay between two attempts at a failover.
	failoverBackoffMax       = time.Second
	autoSwitchoverBackoffMin = time.Second // Shortest delay of an automatic switchover after a failed switchover.
	autoSwitchoverBackoffMax = 30 * time.Second
	failedMax                = 16
)

// now returns the clock reading for rpc/group. It is never 0, which that package reads as "never".
func (fc *failoverController) now() time.Duration { return time.Since(fc.began) + 1 }

// setup initializes the internal state of a new controller.
func (fc *failoverController) setup() {
	fc.began, fc.woken, fc.nodes, fc.failed = time.Now(), make(chan struct{}, 1), map[string]*liveness{}, map[uint64]string{}
	fc.autoSwitchoverBackoff = retry.Backoff{Min: autoSwitchoverBackoffMin, Max: autoSwitchoverBackoffMax}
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
		fc.watch, fc.stuck = r.NewFailoverWatch(fc.now()), ""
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
	if p := g.Promotion; p != nil {
		if acted, busy := fc.stepSwitchover(ctx, r, p); acted {
			return 0, busy
		}
	}
	fc.deposeIfUseless(r)
	cause, reason := fc.failoverCause(r)
	if cause != "" {
		return 0, !fc.failOver(ctx, r, cause, reason)
	}
	fc.markStuckIfPrimaryLost(r)
	if g.Promotion == nil {
		fc.beginAutoSwitchover(ctx, r)
	}
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if r.Failover == group.On && !r.PrimaryIsAlone() {
		return min(idleStepInterval, max(0, r.FailoverAfter-(fc.now()-fc.watch.Leased))), false
	}
	return idleStepInterval, false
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

func (fc *failoverController) proposeChange(ctx context.Context, c group.Change) (raftfsm.Result, error) {
	return fc.propose(ctx, &raftfsm.ChangeGroup{GroupID: fc.id, Change: c})
}

// fillGroupState fills in s with this leader's knowledge of the group.
func (fc *failoverController) fillGroupState(s *GroupState) {
	_, r, ok := fc.refreshFailoverConfig()
	if !ok {
		return
	}
	fc.mu.Lock()
	defer fc.mu.Unlock()
	s.Stuck = fc.stuck
	s.Forcible = fc.forcible
	if fc.last != nil {
		s.Last = proto.CloneOf(fc.last)
	}
	for _, n := range r.Nodes {
		m := &atollpb.MemberState{NodeId: n.Node}
		if a := fc.nodes[n.Node]; a != nil {
			a.fillMemberState(m)
		}
		m.NotCurrent = fc.whyNotCurrent(r, n.Member)
		for _, p := range fc.watch.Promises {
			m.Promised = m.Promised || p.Member.Node == n.Node
		}
		s.Members = append(s.Members, m)
	}
}
