package datanode

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/testkit/maintest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/grpctest"
)

func TestMain(m *testing.M) { maintest.Run(m) }

// metadata is a fake metadata service that always returns the same error.
type metadata struct {
	atollpb.UnimplementedMetadataServer
	err   error
	joins chan *atollpb.JoinRequest
}

func (m *metadata) Join(_ context.Context, r *atollpb.JoinRequest) (*atollpb.JoinResponse, error) {
	select {
	case m.joins <- r:
	default:
	}
	return nil, m.err
}

func (m *metadata) Namespaces(context.Context, *atollpb.NamespacesRequest) (*atollpb.NamespacesResponse, error) {
	return nil, m.err
}

// serve returns the address of a service that answers everything with err.
func serve(t *testing.T, err error) (string, *metadata) {
	t.Helper()
	m := &metadata{err: err, joins: make(chan *atollpb.JoinRequest, 16)}
	return grpctest.Serve(t, &atollpb.Metadata_ServiceDesc, m), m
}

func config(t *testing.T, dir string, join ...string) Config {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return Config{
		Dir: dir, NodeID: "n1", RESPAddr: l.Addr().String(), ClusterAddr: "127.0.0.1:1", RESPListener: l, Join: join,
		Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) },
	}
}

func open(t *testing.T, c Config) *Node {
	t.Helper()
	n, err := Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// background calls run with a context that ends with the test, and then waits for it.
func background(t *testing.T, run func(context.Context) error) {
	done := make(chan error, 1)
	go func() { done <- run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// lead makes the node the primary of a one-node group, without a metadata service.
func (n *Node) lead(t *testing.T) {
	t.Helper()
	tenanttest.Install(t, n.views, &atollpb.ViewFrame{
		Full: true, Last: true, Revision: 3, Nodes: []*atollpb.Node{{Id: "n1", Incarnation: n.identity.Incarnation(), ClusterAddr: n.cfg.ClusterAddr}},
		Cluster: &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: 1},
		Groups: []*atollpb.Group{{
			Id: n.member.GroupID(), Primary: "n1", PrimaryIncarnation: n.identity.Incarnation(), Epoch: 3, HistoryId: "h",
			Epochs: []*atollpb.EpochStart{{Epoch: 3, StartIndex: 1}},
		}},
	})
	if err := n.identity.RecordJoined(&atollpb.JoinResponse{ClusterId: "c", Revision: 3}); err != nil {
		t.Fatal(err)
	}
	background(t, n.member.Run)
	for deadline := time.Now().Add(time.Minute); n.member.Status().State != atollpb.NodeState_NODE_STATE_SERVING; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("status %+v", n.member.Status())
		}
	}
}

// startWithUser starts a primary that reports to service, and connects to it with the token of installUser.
func startWithUser(t *testing.T, service atollpb.MetadataServer) (*Node, net.Conn) {
	t.Helper()
	n := open(t, config(t, t.TempDir(), grpctest.Serve(t, &atollpb.Metadata_ServiceDesc, service)))
	n.lead(t)
	installUser(t, n)
	background(t, n.sessions.server.Run)
	conn, err := net.Dial("tcp", n.cfg.RESPAddr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	requireOK(t, conn, "AUTH secret")
	return n, conn
}

func requireOK(t *testing.T, conn net.Conn, command string) {
	t.Helper()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	replies, err := compare.NewConn(conn).Do(strings.Fields(command))
	if err != nil || replies[0].Text != "OK" {
		t.Fatalf("%s: %v, %v", command, replies, err)
	}
}

// installUser adds namespace 2 with a token whose secret is "secret".
func installUser(t *testing.T, n *Node) {
	t.Helper()
	v := n.views.Current()
	tenanttest.Install(t, n.views, &atollpb.ViewFrame{
		FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true,
		Namespaces: []*atollpb.Namespace{{Id: 2, Name: "a", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE}},
		Tokens:     []*atollpb.Token{{Id: "t2", NamespaceId: 2, Hash: v.HashSecret([]byte("secret")), Role: atollpb.Role_ROLE_READ_WRITE}},
	})
}
