package control

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// failoverController sees to it that one group has a primary, for one term of the metadata leader. The decisions are rpc/group's; this has the network and the clock.
//
// One goroutine acts (run): it takes the newest record, and does the first thing that is to be done. It waits for nothing but events: a change of the
// state, a word of a node, the end of a connection, a question of the primary, and the moment at which a silent primary's lease has ended. The nodes'
// connections have a goroutine each (attend.go), and questions come from the servers' goroutines (asks.go). All of them meet in mu, which nobody holds while
// waiting.
//
// What must hold: a promise is asked for only in an epoch that has to end, since there is no way back; whatever is begun goes on until a new epoch has begun,
// be it the same primary's. A new leader needs no memory of what the one before was about: the nodes tell which epochs they obey, and the state has
// the planned promotion.
type failoverController struct {
	id           uint32
	cluster      string
	log          *slog.Logger
	dialer       dialer
	counts       *causeCounts
	began        time.Time // the zero of rpc/group's times
	state        func() *raftfsm.State
	changed      func() <-chan struct{} // closes at the next change of the state: take it before the state
	propose      func(context.Context, raftfsm.Command) (raftfsm.Result, error)
	promotionMax time.Duration // for the target of a promotion to be ready
	scale        rpc.TimeoutScale
	wg           sync.WaitGroup

	woken chan struct{} // holds one

	mu                    sync.Mutex
	watch                 group.Watch
	promiseCount          uint64 // promises, so far
	armRevision           uint64 // the revision of the record by which the primary knows that it needs a lease
	nodes                 map[string]*liveness
	last                  *atollpb.GroupState_Failover
	lastEpoch             uint64 // the epoch that it ends
	noticedAt             time.Time
	stuck                 string
	plannedRevision       uint64            // the revision of the promotion under way
	plannedAt             time.Time         // the keeper has seen it
	failed                map[uint64]string // promotions that came to nothing, by their revisions, and why
	autoSwitchoverAt      time.Time         // no hand-over that nobody has asked for before
	autoSwitchoverBackoff retry.Backoff     // after the next one that fails
}

const (
	idleStepInterval         = time.Second           // without an event
	stallMin                 = time.Second           // late: the process stood still
	failoverBackoffMin       = 20 * time.Millisecond // between attempts at a failover
	failoverBackoffMax       = time.Second
	autoSwitchoverBackoffMin = time.Second // between hand-overs that nobody has asked for and that fail
	autoSwitchoverBackoffMax = 30 * time.Second
	failedMax                = 16
)

func (fc *failoverController) now() time.Duration { return time.Since(fc.began) + 1 } // 0 is never

// init makes what a new keeper has.
func (fc *failoverController) init() {
	fc.began, fc.woken, fc.nodes, fc.failed = time.Now(), make(chan struct{}, 1), map[string]*liveness{}, map[uint64]string{}
	fc.autoSwitchoverBackoff = retry.Backoff{Min: autoSwitchoverBackoffMin, Max: autoSwitchoverBackoffMax}
}

// wake has the keeper look again.
func (fc *failoverController) wake() {
	select {
	case fc.woken <- struct{}{}:
	default:
	}
}

// run acts until the context ends.
func (fc *failoverController) run(ctx context.Context) {
	defer fc.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	backoff := retry.Backoff{Min: failoverBackoffMin, Max: failoverBackoffMax}
	for ctx.Err() == nil {
		changed := fc.changed()
		wait, busy := fc.step(ctx)
		if busy { // what was tried didn't help yet, and some events come again and again
			retry.Sleep(ctx, failoverBackoffMin)
			wait = backoff.Next()
		} else {
			backoff.Reset()
		}
		began, timer := time.Now(), time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-changed:
		case <-fc.woken:
		case <-timer.C:
		}
		timer.Stop()
		if time.Since(began) > wait+stallMin {
			fc.resetSilence()
		}
	}
}

// resetSilence has the primary's silence count from now on: this process stood still, and heard no question of anybody.
func (fc *failoverController) resetSilence() {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	fc.watch.Leased = fc.now()
	fc.log.Warn("the metadata leader stood still, and counts the primary's silence anew")
}

// record returns the group as it is now, after the watch has learnt its epoch.
func (fc *failoverController) record() (*atollpb.Group, group.Record, bool) {
	g := fc.state().Group(fc.id)
	r, ok := group.RecordOf(g)
	if !ok {
		return g, r, false
	}
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if fc.watch.Epoch != r.Epoch {
		fc.watch, fc.stuck = r.Watch(fc.now()), ""
	}
	return g, r, true
}

// step does the first thing that is to be done. busy says that it is still to be done; else the next one is due after wait, or an event.
func (fc *failoverController) step(ctx context.Context) (wait time.Duration, busy bool) {
	g, r, ok := fc.record()
	if !ok {
		return idleStepInterval, false
	}
	fc.watchNodes(ctx, r)
	if fc.arm(ctx, r) {
		return 0, false
	}
	if p := g.Promotion; p != nil {
		if acted, busy := fc.stepSwitchover(ctx, r, p); acted {
			return 0, busy
		}
	}
	cause, reason := fc.cause(r)
	if cause != "" {
		return 0, !fc.failOver(ctx, r, cause, reason)
	}
	fc.checkPrimaryContact(r)
	if g.Promotion == nil {
		fc.beginAutoSwitchover(ctx, r)
	}
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if r.Failover == group.On && !r.Alone() {
		return min(idleStepInterval, max(0, r.FailoverAfter-(fc.now()-fc.watch.Leased))), false
	}
	return idleStepInterval, false
}

// arm has failover begin, once the primary knows the record by which it needs a lease.
func (fc *failoverController) arm(ctx context.Context, r group.Record) bool {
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

func (fc *failoverController) proposeChange(ctx context.Context, c group.Change) (raftfsm.Result, error) {
	return fc.propose(ctx, &raftfsm.ChangeGroup{GroupID: fc.id, Change: c})
}

// describe returns what this leader knows of the group.
func (fc *failoverController) describe(s *GroupState) {
	_, r, ok := fc.record()
	if !ok {
		return
	}
	fc.mu.Lock()
	defer fc.mu.Unlock()
	s.Stuck = fc.stuck
	if fc.last != nil {
		s.Last = proto.Clone(fc.last).(*atollpb.GroupState_Failover)
	}
	for _, n := range r.Nodes {
		m := &atollpb.MemberState{NodeId: n.Node}
		if a := fc.nodes[n.Node]; a != nil {
			a.describe(m)
		}
		for _, p := range fc.watch.Promises {
			m.Promised = m.Promised || p.Member.Node == n.Node
		}
		s.Members = append(s.Members, m)
	}
}
