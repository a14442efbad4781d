package control

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/group"
)

// rig is a group whose data nodes are fakes behind real gRPC in memory, and a state machine without Raft.
type rig struct {
	t     *testing.T
	fsm   *raftfsm.FSM
	nodes map[string]*fake
	tally causeCounts
	scale rpc.TimeoutScale

	failoverOnRefusal bool

	mu    sync.Mutex
	index uint64
	steps int    // number of requests for promises, and of proposals
	cut   int    // the leader ends at this step; 0: never
	after bool   // that step still takes effect
	end   func() // stops the current leader
}

// fake is a data node as far as the metadata leader sees it.
type fake struct {
	atollpb.UnimplementedReplicationServer
	rig      *rig
	member   group.Member
	mu       sync.Mutex
	log      group.Log
	vote     group.Vote
	stopping bool
	stalled  bool
	diskFull bool
	unfit    string
	trailing []string
	unheard  int           // number of replies to requests for promises that will be lost
	short    bool          // its log never reaches the primary's end
	delay    time.Duration // before it answers a request for a promise
	told     chan struct{} // closed when the node's status changes
	frozen   chan struct{} // closed: the machine is cut off
	server   *grpc.Server
	listener *bufconn.Listener
}

// simulate runs body on a simulated network and in simulated time. The test must not be parallel, and body can't have subtests.
func simulate(t *testing.T, body func(*testing.T)) {
	t.Helper()
	now := time.Now()
	bubbletest.Run(t, func(t *testing.T) {
		time.Sleep(time.Until(now)) // A bubble begins in the year 2000.
		hosttest.Begin(t)
		body(t)
	})
}

// inRig runs a test on a group of three in-sync nodes, with node a as the primary and failover enabled.
func inRig(t *testing.T, f func(*rig)) {
	bubbletest.Run(t, func(t *testing.T) {
		fsm, err := raftfsm.New()
		if err != nil {
			t.Fatal(err)
		}
		r := &rig{t: t, fsm: fsm, nodes: map[string]*fake{}, tally: causeCounts{counts: map[Cause]int{}}}
		r.do(&raftfsm.InitCluster{
			ClusterID: "c", MetadataHistoryID: "m", TokenKey: make([]byte, raftfsm.HashBytes), FormatVersion: rpc.FormatNewest,
			AdminToken:   raftfsm.NewToken{ID: "admin", Hash: make([]byte, raftfsm.HashBytes), Role: atollpb.Role_ROLE_ADMIN},
			MetadataNode: raftfsm.MetadataNode{ID: "m1", Incarnation: "i1", ClusterAddr: "m1:1"},
		})
		for _, id := range []string{"a", "b", "c"} {
			r.nodes[id] = &fake{rig: r, member: group.Member{Node: id, Incarnation: "i1", Boot: "1"}}
			r.registers(id)
			if id != "a" {
				r.do(r.change(group.Change{Kind: group.Add, Member: r.nodes[id].member}))
			}
		}
		r.do(r.change(group.Change{Kind: group.Arm}))
		record := r.record()
		for _, n := range r.nodes {
			n.log = group.Log{History: record.History, Epochs: record.Epochs, Last: 10}
			n.vote = n.vote.WithFollowedSource(record.Epoch, record.Primary)
			n.start()
		}
		defer func() {
			for _, n := range r.nodes {
				n.kill()
			}
		}()
		f(r)
	})
}

func (r *rig) registers(id string) {
	r.do(&raftfsm.RegisterNode{
		NodeID: id, Incarnation: "i1", RESPAddr: id + ":1", ClusterAddr: id + ":2", NewHistoryID: "h", FormatVersion: rpc.FormatNewest, Boot: r.nodes[id].member.Boot,
	})
}

func (r *rig) record() group.Record {
	record, ok := group.RecordOf(r.fsm.State().Group(1))
	if !ok {
		r.t.Fatal("the group has no record")
	}
	return record
}

// change returns a command that applies c to the group's current record.
func (r *rig) change(c group.Change) *raftfsm.ChangeGroup {
	c.Revision = r.record().Revision
	return &raftfsm.ChangeGroup{GroupID: 1, Change: c}
}

func (r *rig) apply(c raftfsm.Command) (raftfsm.Result, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	data, err := r.fsm.Encode(raftfsm.Proposal{Command: c})
	if err != nil {
		return raftfsm.Result{}, err
	}
	r.index++
	out, err := r.fsm.Apply(r.index, data)
	if err != nil {
		return raftfsm.Result{}, err
	}
	return out.Result, out.Err()
}

func (r *rig) do(c raftfsm.Command) uint64 {
	r.t.Helper()
	result, err := r.apply(c)
	if err != nil {
		r.t.Fatalf("%T: %v", c, err)
	}
	return result.Revision
}

// step counts an action of the leader, and stops the leader at the step that the test has chosen. It reports whether
// the action takes effect.
func (r *rig) step() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.steps++; r.steps != r.cut {
		return true
	}
	r.end()
	return r.after
}

// cuts arranges for the leader to stop after the given number of further steps.
func (r *rig) cuts(steps int, after bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut, r.after = r.steps+steps, after
}

var errCut = errors.New("the leader has ended")

// leads starts a metadata leader's failover controller, which ends with the returned function.
func (r *rig) leads() (fc *failoverController, end func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	out := io.Discard
	if os.Getenv("FAILOVER_LOG") != "" {
		out = os.Stderr
	}
	fc = &failoverController{
		id: 1, cluster: "c", log: slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelDebug})), counts: &r.tally, switchoverMax: PromotionMax,
		dialer: dialer{options: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}, dial: r.dial},
		scale:  r.scale, state: r.fsm.State, changed: r.fsm.Feed().Changed, failoverOnRefusal: r.failoverOnRefusal,
		findBrokenLinks: func() brokenLinks { return nil },
		propose: func(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
			if ctx.Err() != nil || !r.step() {
				return raftfsm.Result{}, errCut
			}
			return r.apply(c)
		},
	}
	fc.setup()
	r.mu.Lock()
	r.end = cancel
	r.mu.Unlock()
	done := make(chan struct{})
	go func() { fc.run(ctx); close(done) }()
	return fc, func() { cancel(); <-done }
}

func (r *rig) dial(ctx context.Context, addr string) (net.Conn, error) {
	n := r.nodes[addr[:1]]
	n.mu.Lock()
	l, frozen := n.listener, n.frozen
	n.mu.Unlock()
	select {
	case <-frozen:
		<-ctx.Done()
		return nil, ctx.Err()
	default:
	}
	if l == nil {
		return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	}
	return l.DialContext(ctx)
}

func (n *fake) start() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.told, n.frozen = make(chan struct{}), make(chan struct{})
	n.listener, n.server = bufconn.Listen(1<<16), grpc.NewServer()
	atollpb.RegisterReplicationServer(n.server, n)
	go func(s *grpc.Server, l net.Listener) { _ = s.Serve(l) }(n.server, n.listener)
}

func (n *fake) kill() {
	n.mu.Lock()
	server, l := n.server, n.listener
	n.server, n.listener = nil, nil
	n.mu.Unlock()
	if server != nil {
		_ = l.Close()
		server.Stop()
	}
}

// is changes the node's status, and makes it send a heartbeat.
func (n *fake) is(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	close(n.told)
	n.told = make(chan struct{})
}

func (n *fake) promised() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.vote.Promised
}

func (n *fake) freeze() { close(n.frozen) }

// Attend implements atollpb.ReplicationServer.
func (n *fake) Attend(_ *atollpb.AttendRequest, stream grpc.ServerStreamingServer[atollpb.AttendResponse]) error {
	for {
		n.mu.Lock()
		reported, frozen := n.told, n.frozen
		end := n.log.End()
		heartbeat := &atollpb.AttendResponse{
			Member: n.member.Proto(), Obeys: n.vote.Promised, Stopping: n.stopping, Stalled: n.stalled,
			DiskFull: n.diskFull, DiskNearlyFull: n.diskFull, Unfit: n.unfit, Trailing: n.trailing,
			Written: &atollpb.Position{HistoryId: end.History, Epoch: end.Epoch, Index: end.Index},
		}
		n.mu.Unlock()
		select {
		case <-frozen:
			<-stream.Context().Done()
			return nil
		default:
		}
		if err := stream.Send(heartbeat); err != nil {
			return err
		}
		timer := time.NewTimer(time.Second)
		select {
		case <-reported:
		case <-frozen:
		case <-timer.C:
		case <-stream.Context().Done():
			return nil
		}
		timer.Stop()
	}
}

// Promise implements atollpb.ReplicationServer.
func (n *fake) Promise(ctx context.Context, r *atollpb.PromiseRequest) (*atollpb.PromiseResponse, error) {
	n.mu.Lock()
	frozen, delay := n.frozen, n.delay
	n.mu.Unlock()
	select {
	case <-frozen:
		<-ctx.Done()
		return nil, ctx.Err()
	default:
	}
	if delay > 0 && !retry.Sleep(ctx, delay) {
		return nil, ctx.Err()
	}
	if !n.rig.step() {
		return nil, errCut
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stalled {
		return &atollpb.PromiseResponse{Refused: "stalled"}, nil
	}
	if r.Reach != nil && n.short {
		return &atollpb.PromiseResponse{Refused: "the log isn't there yet"}, nil
	}
	if r.Reach != nil {
		n.log.Last = max(n.log.Last, r.Reach.Index)
	}
	n.vote = n.vote.Fence(r.Epoch)
	close(n.told)
	n.told = make(chan struct{})
	if n.unheard > 0 {
		n.unheard--
		return nil, errCut
	}
	return &atollpb.PromiseResponse{
		Member: n.member.Proto(), Epoch: r.Epoch, HistoryId: n.log.History, Epochs: group.StartMessages(n.log.Epochs), LastIndex: n.log.Last,
	}, nil
}

// until waits for a condition for up to a minute of fake time, and returns how long that took. It checks only while the
// failover controller is idle, so it never sees half of a step.
func (r *rig) until(what string, ok func() bool) time.Duration {
	r.t.Helper()
	began := time.Now()
	for bubbletest.Wait(); !ok(); bubbletest.Wait() {
		if time.Since(began) > time.Minute {
			r.t.Fatalf("%s did not come: %+v", what, r.record())
		}
		time.Sleep(time.Millisecond)
	}
	return time.Since(began)
}

// leases renews the current primary's lease every half second, for the duration d.
func (r *rig) leases(fc *failoverController, d time.Duration) {
	for began := time.Now(); time.Since(began) < d; time.Sleep(500 * time.Millisecond) {
		record := r.record()
		fc.grantLease(&atollpb.LeaseRequest{Primary: record.Primary.Proto(), Epoch: record.Epoch, RecordRevision: record.Revision})
	}
	bubbletest.Wait() // timers of the failover controller and of the nodes fire at this very moment
}

// settles checks that every running node accepts the group's epoch, and that this remains so.
func (r *rig) settles(fc *failoverController) {
	r.t.Helper()
	obeyed := func() bool {
		record := r.record()
		return !slices.ContainsFunc([]string{"a", "b", "c"}, func(id string) bool {
			n := r.nodes[id]
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.server != nil && !n.vote.AcceptsEpoch(record.Epoch)
		})
	}
	r.until("an epoch that all obey", obeyed)
	r.leases(fc, 5*time.Second)
	epoch := r.record().Epoch
	r.leases(fc, 5*time.Second)
	if r.record().Epoch != epoch || !obeyed() {
		r.t.Errorf("the group doesn't settle: %+v", r.record())
	}
}
