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

// keeper sees to it that one group has a primary, for one term of the metadata leader. The decisions are rpc/group's; this has the network and the clock.
//
// One goroutine acts (run): it takes the newest record, and does the first thing that is to be done. It waits for nothing but events: a change of the
// state, a word of a node, the end of a connection, a question of the primary, and the moment at which a silent primary's lease has ended. The nodes'
// connections have a goroutine each (attend.go), and questions come from the servers' goroutines (asks.go). All of them meet in mu, which nobody holds while
// waiting.
//
// What must hold: a promise is asked for only in an epoch that has to end, since there is no way back; whatever is begun goes on until a new epoch has begun,
// be it the same primary's. A new leader needs no memory of what the one before was about: the nodes tell which epochs they obey, and the state has
// the planned promotion.
type keeper struct {
	id       uint32
	cluster  string
	log      *slog.Logger
	reach    reach
	tally    *tally
	began    time.Time // the zero of rpc/group's times
	state    func() *raftfsm.State
	changed  func() <-chan struct{} // closes at the next change of the state: take it before the state
	propose  func(context.Context, raftfsm.Command) (raftfsm.Result, error)
	patience time.Duration // for the target of a promotion to be ready
	scale    rpc.TimeoutScale
	wg       sync.WaitGroup

	woken chan struct{} // holds one

	mu        sync.Mutex
	watch     group.Watch
	heard     uint64 // promises, so far
	arms      uint64 // the revision of the record by which the primary knows that it needs a lease
	nodes     map[string]*attended
	last      *atollpb.GroupState_Failover
	lastOf    uint64 // the epoch that it ends
	noticed   time.Time
	stuck     string
	planned   uint64            // the revision of the promotion under way
	plannedAt time.Time         // the keeper has seen it
	failed    map[uint64]string // promotions that came to nothing, by their revisions, and why
	later     time.Time         // no hand-over that nobody has asked for before
	pause     retry.Backoff     // after the next one that fails
}

const (
	stepMax   = time.Second           // without an event
	stoodMin  = time.Second           // late: the process stood still
	againMin  = 20 * time.Millisecond // between attempts at a failover
	againMax  = time.Second
	pauseMin  = time.Second // between hand-overs that nobody has asked for and that fail
	pauseMax  = 30 * time.Second
	failedMax = 16
)

func (k *keeper) now() time.Duration { return time.Since(k.began) + 1 } // 0 is never

// begin makes what a new keeper has.
func (k *keeper) begin() {
	k.began, k.woken, k.nodes, k.failed = time.Now(), make(chan struct{}, 1), map[string]*attended{}, map[uint64]string{}
	k.pause = retry.Backoff{Min: pauseMin, Max: pauseMax}
}

// wake has the keeper look again.
func (k *keeper) wake() {
	select {
	case k.woken <- struct{}{}:
	default:
	}
}

// run acts until the context ends.
func (k *keeper) run(ctx context.Context) {
	defer k.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	backoff := retry.Backoff{Min: againMin, Max: againMax}
	for ctx.Err() == nil {
		changed := k.changed()
		wait, busy := k.step(ctx)
		if busy { // what was tried didn't help yet, and some events come again and again
			retry.Sleep(ctx, againMin)
			wait = backoff.Next()
		} else {
			backoff.Reset()
		}
		began, timer := time.Now(), time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-changed:
		case <-k.woken:
		case <-timer.C:
		}
		timer.Stop()
		if time.Since(began) > wait+stoodMin {
			k.recount()
		}
	}
}

// recount has the primary's silence count from now on: this process stood still, and heard no question of anybody.
func (k *keeper) recount() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.watch.Leased = k.now()
	k.log.Warn("the metadata leader stood still, and counts the primary's silence anew")
}

// record returns the group as it is now, after the watch has learnt its epoch.
func (k *keeper) record() (*atollpb.Group, group.Record, bool) {
	g := k.state().Group(k.id)
	r, ok := group.RecordOf(g)
	if !ok {
		return g, r, false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.watch.Epoch != r.Epoch {
		k.watch, k.stuck = r.Watch(k.now()), ""
	}
	return g, r, true
}

// step does the first thing that is to be done. busy says that it is still to be done; else the next one is due after wait, or an event.
func (k *keeper) step(ctx context.Context) (wait time.Duration, busy bool) {
	g, r, ok := k.record()
	if !ok {
		return stepMax, false
	}
	k.attendAll(ctx, r)
	if k.arm(ctx, r) {
		return 0, false
	}
	if p := g.Promotion; p != nil {
		if acted, busy := k.handOver(ctx, r, p); acted {
			return 0, busy
		}
	}
	cause, reason := k.cause(r)
	if cause != "" {
		return 0, !k.failOver(ctx, r, cause, reason)
	}
	k.notePrimary(r)
	if g.Promotion == nil {
		k.relieve(ctx, r)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if r.Failover == group.On && !r.Alone() {
		return min(stepMax, max(0, r.FailoverAfter-(k.now()-k.watch.Leased))), false
	}
	return stepMax, false
}

// arm has failover begin, once the primary knows the record by which it needs a lease.
func (k *keeper) arm(ctx context.Context, r group.Record) bool {
	k.mu.Lock()
	arms := k.arms
	k.mu.Unlock()
	if r.Failover != group.Arming || arms != r.Revision {
		return false
	}
	if _, err := k.change(ctx, group.Change{Kind: group.Arm, Revision: r.Revision}); err != nil {
		k.log.Debug("failover is not armed yet", "err", err)
		return false
	}
	k.log.Info("failover is on: the group replaces a primary that is gone or silent", "failover_after", r.FailoverAfter)
	return true
}

func (k *keeper) change(ctx context.Context, c group.Change) (raftfsm.Result, error) {
	return k.propose(ctx, &raftfsm.ChangeGroup{GroupID: k.id, Change: c})
}

// tell returns what this leader knows of the group.
func (k *keeper) tell(s *GroupState) {
	_, r, ok := k.record()
	if !ok {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	s.Stuck = k.stuck
	if k.last != nil {
		s.Last = proto.Clone(k.last).(*atollpb.GroupState_Failover)
	}
	for _, n := range r.Nodes {
		m := &atollpb.MemberState{NodeId: n.Node}
		if a := k.nodes[n.Node]; a != nil {
			a.tell(m)
		}
		for _, p := range k.watch.Promises {
			m.Promised = m.Promised || p.Member.Node == n.Node
		}
		s.Members = append(s.Members, m)
	}
}
