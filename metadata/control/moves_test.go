package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// moveRig runs a moveScheduler against a state machine with four groups. Group N has the single node nN.
type moveRig struct {
	t         *testing.T
	fsm       *raftfsm.FSM
	scheduler *moveScheduler
	reports   []Report
	now       time.Time
}

func newMoveRig(t *testing.T) *moveRig {
	fsm, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	r := &moveRig{t: t, fsm: fsm, now: time.Unix(1e9, 0)}
	r.elect()
	key := make([]byte, raftfsm.HashBytes)
	r.apply(&raftfsm.InitCluster{
		ClusterID: "c1", MetadataHistoryID: "m1", TokenKey: key, AdminToken: raftfsm.NewToken{ID: "root", Hash: key, Role: atollpb.Role_ROLE_ADMIN},
		MetadataNode: raftfsm.MetadataNode{ID: "m1", Incarnation: "i1", ClusterAddr: "h:1"}, FormatVersion: rpc.FormatNewest,
	})
	for g := uint32(1); g <= 4; g++ {
		if g > 1 {
			r.apply(&raftfsm.CreateGroup{ID: g})
		}
		id := fmt.Sprint("n", g)
		r.apply(&raftfsm.RegisterNode{NodeID: id, Incarnation: "i1", RESPAddr: id + ":1", ClusterAddr: id + ":2", NewHistoryID: "h" + id, FormatVersion: rpc.FormatNewest, Boot: "b", Group: g})
		r.reports = append(r.reports, Report{Live: true, NodeReport: &atollpb.NodeReport{NodeId: id, State: atollpb.NodeState_NODE_STATE_SERVING}})
	}
	return r
}

// elect replaces the scheduler, as a new metadata leader does.
func (r *moveRig) elect() {
	r.scheduler = &moveScheduler{stallMax: moveStallMax, blockedMax: moveBlockedMax}
}

func (r *moveRig) apply(c raftfsm.Command) raftfsm.Result {
	r.t.Helper()
	data, err := r.fsm.Encode(raftfsm.Proposal{Command: c})
	if err != nil {
		r.t.Fatal(err)
	}
	out, err := r.fsm.Apply(r.fsm.State().AppliedIndex()+1, data)
	if err != nil || out.Err() != nil {
		r.t.Fatalf("%T: %v, %v", c, err, out.Err())
	}
	return out.Result
}

func (r *moveRig) request(from, to uint32) uint64 {
	id := r.apply(&raftfsm.CreateNamespace{Name: fmt.Sprint("ns", r.fsm.State().AppliedIndex()), Group: from}).NamespaceID
	r.apply(&raftfsm.RequestMoves{Moves: []raftfsm.MoveOrder{{NamespaceID: id, Target: to}}})
	return id
}

// after lets time pass, and runs the scheduler until it proposes nothing more.
func (r *moveRig) after(d time.Duration) {
	r.t.Helper()
	r.now = r.now.Add(d)
	for {
		commands := r.scheduler.planCommands(r.fsm.State(), func([]uint64) []Report { return r.reports }, r.now)
		if len(commands) == 0 {
			return
		}
		for _, c := range commands {
			r.apply(c)
		}
	}
}

func (r *moveRig) want(id uint64, state atollpb.MoveState, attempts uint32, reason string) {
	r.t.Helper()
	if got := r.fsm.State().Namespace(id).Placement.Request; got.State != state || got.Attempts != attempts || !strings.Contains(got.Error, reason) {
		r.t.Fatalf("the move is %v, want %v after %d attempts, with %q", got, state, attempts, reason)
	}
}

func TestMovesAreBoundedPerGroup(t *testing.T) {
	r := newMoveRig(t)
	first, _, third, elsewhere := r.request(1, 2), r.request(1, 2), r.request(1, 3), r.request(3, 4)
	r.after(0)
	r.elect()
	r.after(0)
	if running := slices.Collect(r.fsm.State().ShardsByMoveState(placement.Running)); len(running) != 3 {
		t.Fatalf("%d moves run", len(running))
	}
	r.want(third, placement.Queued, 0, "")
	r.want(elsewhere, placement.Running, 1, "")
	r.apply(&raftfsm.CancelMoves{NamespaceIDs: []uint64{first}})
	r.after(0)
	r.want(third, placement.Running, 1, "")
}

func TestStalledMoveIsRetriedWithBackoffAndFails(t *testing.T) {
	r := newMoveRig(t)
	id := r.request(1, 2)
	r.after(0)
	for copied := range uint64(3) {
		r.reports[1].Moves = []*atollpb.MoveProgress{{NamespaceId: id, MoveId: r.fsm.State().Namespace(id).Placement.Move.Id, BytesCopied: copied + 1}}
		r.after(moveStallMax - time.Second)
		r.want(id, placement.Running, 1, "")
	}
	for attempt := uint32(1); attempt < placement.AttemptsMax; attempt++ {
		r.after(moveStallMax + time.Second)
		r.after(min(moveBackoffMin<<(attempt-1), moveBackoffMax) - time.Millisecond)
		r.want(id, placement.Queued, attempt, "no progress")
		r.after(time.Millisecond)
		r.want(id, placement.Running, attempt+1, "")
	}
	r.after(moveStallMax + time.Second)
	r.want(id, placement.Failed, placement.AttemptsMax, "no progress")
}

func TestMoveToADeadPrimaryIsAbortedAndFails(t *testing.T) {
	r := newMoveRig(t)
	id := r.request(1, 2)
	r.after(0)
	r.reports[1].Live = false
	r.after(0)
	r.after(time.Second)
	r.after(moveBlockedMax)
	r.want(id, placement.Queued, 1, "group 2 has stopped reporting")
	r.after(time.Second)
	r.want(id, placement.Failed, 1, `node "n2", is not serving`)
}

func TestQueuedMoveToAFullGroupFails(t *testing.T) {
	r := newMoveRig(t)
	first, second := r.request(1, 2), r.request(1, 2)
	r.reports[0].NamespaceUses = []*atollpb.NamespaceUse{{NamespaceId: first, Bytes: 400}, {NamespaceId: second, Bytes: 400}}
	r.reports[1].Disk = &atollpb.DiskUse{CapacityBytes: 5000, FreeBytes: 1000}
	r.after(0)
	r.want(first, placement.Running, 1, "")
	r.want(second, placement.Queued, 0, "")

	// The space of an aborted attempt may come back, so its move waits for a while.
	r.reports[1].Disk.FreeBytes = 500
	r.apply(&raftfsm.AbortMove{MoveRef: raftfsm.MoveRefOf(r.fsm.State().Namespace(first))})
	r.after(0)
	r.want(second, placement.Failed, 0, "group 2 is full")
	r.after(time.Second)
	r.want(first, placement.Queued, 1, "")
	r.after(moveBlockedMax + time.Second)
	r.want(first, placement.Failed, 1, "group 2 is full")
}
