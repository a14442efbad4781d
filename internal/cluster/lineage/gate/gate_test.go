package gate

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

type node struct {
	atollpb.UnimplementedReplicationServer
	atollpb.UnimplementedEnrolmentServer
	gate     Gate
	claim    atomic.Pointer[lineage.Claim]
	handled  atomic.Bool
	observed atomic.Bool
	leader   *grpc.ClientConn // If it is set, calls are forwarded to it.
}

// newNode returns a node with a state, or one that sends no claim if state is empty.
func newNode(state string) *node {
	n := new(node)
	n.gate = Gate{Own: n.claim.Load, Observe: func(*lineage.Claim, lineage.Relation) { n.observed.Store(true) }}
	if state != "" {
		n.claim.Store(lineagetest.Claim(state))
	}
	return n
}

func (n *node) Promise(ctx context.Context, r *atollpb.PromiseRequest) (*atollpb.PromiseResponse, error) {
	if n.leader != nil {
		return atollpb.NewReplicationClient(n.leader).Promise(ctx, r)
	}
	n.handled.Store(true)
	return &atollpb.PromiseResponse{}, nil
}

func (*node) Follow(stream atollpb.Replication_FollowServer) error {
	for {
		if _, err := stream.Recv(); err != nil {
			return err
		}
		if err := stream.Send(&atollpb.SourceMessage{}); err != nil {
			return err
		}
	}
}

func connect(t *testing.T, caller, callee *node) *grpc.ClientConn {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	atollpb.RegisterReplicationServer(callee.gate.Guard(server), callee)
	atollpb.RegisterEnrolmentServer(callee.gate.Guard(server), callee)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	conn, err := rpc.Dial(listener.Addr().String(), append(caller.gate.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func TestCalls(t *testing.T) {
	for _, c := range []struct {
		name, caller, callee string
		follower             string // If it isn't empty, the callee is the metadata leader, and the call goes through a node with this state.
		passes               bool
	}{
		{"earlier release calls", "", "a1-10", "", true},
		{"earlier release answers", "a1-10", "", "", true},
		{"caller lags", "a1-10", "a1-20", "", true},
		{"callee lags", "a1-10 b12-20", "a1-10", "", true},
		{"callee can't tell", "c30-40", "a1-10", "", false},
		{"fork", "a1-10 b12-30", "a1-20", "", false},
		{"superseded caller", "a1-20", "a1-10 R50-60", "", false},
		{"superseded callee", "a1-10 R50-60", "a1-20", "", false},
		{"follower lags", "a1-20", "a1-20", "a1-10", true},
		{"leader has lost changes", "a1-20", "a1-10", "a1-10", false},
	} {
		callee := newNode(c.callee)
		first := callee
		if c.follower != "" {
			callee.gate.CatchUp = func(context.Context) (bool, error) { return true, nil }
			first = newNode(c.follower)
			first.gate.CatchUp = func(context.Context) (bool, error) { return false, nil }
			first.leader = connect(t, first, callee)
		}
		_, err := atollpb.NewReplicationClient(connect(t, newNode(c.caller), first)).Promise(t.Context(), &atollpb.PromiseRequest{})
		want := codes.Unavailable
		if c.passes {
			want = codes.OK
		}
		if status.Code(err) != want || callee.handled.Load() != c.passes {
			t.Errorf("%s: %v, and the handler has run: %t", c.name, err, callee.handled.Load())
		}
	}
}

func TestOpenStreamEndsAtAFork(t *testing.T) {
	replica, primary := newNode("a1-10"), newNode("a1-10")
	stream, err := atollpb.NewReplicationClient(connect(t, replica, primary)).Follow(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	exchange := func() error {
		_ = stream.Send(&atollpb.SinkMessage{}) // Recv returns the error.
		_, err := stream.Recv()
		return err
	}
	replica.claim.Store(lineagetest.Claim("a1-10 b12-30"))
	if err := exchange(); err != nil {
		t.Fatal(err)
	}
	primary.claim.Store(lineagetest.Claim("a1-20"))
	if err := exchange(); status.Code(err) != codes.Unavailable {
		t.Errorf("after the fork: %v", err)
	}
}

func TestOnlyAuthenticatedClaimsCount(t *testing.T) {
	service := newNode("a1-10")
	_, err := atollpb.NewEnrolmentClient(connect(t, newNode("a1-20"), service)).Enroll(t.Context(), &atollpb.EnrollRequest{})
	if status.Code(err) != codes.Unimplemented || service.observed.Load() {
		t.Errorf("an enrolment ends with %v, and its claim counts: %t", err, service.observed.Load())
	}
	sender := mtls.Peer{Name: mtls.Name{NodeID: "a", Roles: []mtls.Role{mtls.Data}}}
	for claim, valid := range map[*lineage.Claim]bool{{Node: "a"}: true, {Node: "b"}: false, {Node: "a", Voter: true}: false} {
		if _, err := decode(encode(claim), sender); (err == nil) != valid {
			t.Errorf("data node a claims %v: %v", claim, err)
		}
	}
}
