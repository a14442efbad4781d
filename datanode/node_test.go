package datanode

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/testkit/maintest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/grpctest"
	"github.com/atolldb/atoll/rpc/porttest"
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

func TestAcquire(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	n := open(t, config(t, dir))
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the directory that holds the token key: %v, %v", info.Mode(), err)
	}
	if _, err := n.Acquire(0); !errors.Is(err, command.ErrLoading) {
		t.Errorf("acquire before a view: %v", err)
	}
	n.lead(t)
	l, err := n.Acquire(0)
	if err != nil || !l.Primary() || l.View().Revision() != 3 {
		t.Fatalf("%v, %v", l, err)
	}
	n.Facts() // while a store handle is held
	l.Release()
	if got := testing.AllocsPerRun(100, func() {
		l, err := n.Acquire(0)
		if err != nil {
			t.Fatal(err)
		}
		l.Release()
	}); got != 0 {
		t.Errorf("a store handle costs %v allocations", got)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := n.WaitApplied(ctx, n.member.Store().Applied().Index); err != nil {
		t.Error(err)
	}
}

// INFO calls Facts with a store handle held. That must not deadlock with a role change that waits for the handle.
func TestFactsWhileRolesChange(t *testing.T) {
	n := open(t, config(t, t.TempDir()))
	n.lead(t)
	l, err := n.Acquire(0)
	if err != nil {
		t.Fatal(err)
	}
	s := n.member.Store()
	stopped := make(chan struct{})
	go func() {
		s.StopWrites(s.Role()) // waits for the store handle
		close(stopped)
	}()
	for range 1000 {
		n.Facts()
		n.buildReport(new(purgeReport))
	}
	l.Release()
	<-stopped
}

// Namespaces returns a definite error only if no metadata node was reached, or the one that was reached refused the request.
// Otherwise the change may have been made.
func TestNamespacesErrors(t *testing.T) {
	maybe, _ := serve(t, status.Error(codes.DeadlineExceeded, "the leader was lost"))
	refuses, _ := serve(t, status.Error(codes.FailedPrecondition, "no"))
	revoked, _ := serve(t, status.Error(codes.Unauthenticated, "the token is revoked"))
	for _, c := range []struct {
		name     string
		join     []string
		definite error
	}{
		{"nobody is known", nil, command.ErrNotForwarded},
		{"nobody listens", []string{porttest.Addr(t), porttest.Addr(t)}, command.ErrNotForwarded},
		{"refused", []string{porttest.Addr(t), refuses}, command.ErrNotForwarded},
		{"revoked", []string{porttest.Addr(t), revoked}, command.ErrRevoked},
		{"perhaps", []string{porttest.Addr(t), maybe}, nil},
		{"perhaps, then refused", []string{maybe, refuses}, nil},
		{"perhaps, then revoked", []string{maybe, revoked}, nil},
		{"perhaps, then nobody", []string{maybe, porttest.Addr(t)}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := open(t, config(t, t.TempDir(), c.join...))
			_, err := n.Namespaces(t.Context(), command.NamespaceCall{Op: command.NamespaceAdd, Name: "x"})
			for _, definite := range []error{command.ErrNotForwarded, command.ErrRevoked} {
				if err == nil || errors.Is(err, definite) != (c.definite == definite) {
					t.Errorf("%v, want %v", err, c.definite)
				}
			}
		})
	}
}

func exists(path ...string) bool {
	_, err := os.Stat(filepath.Join(path...))
	return err == nil
}

// used returns a data directory that already contains a store.
func used(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	t.Run("use", func(t *testing.T) {
		open(t, config(t, dir)).lead(t)
	})
	if !exists(dir, "CURRENT") {
		t.Fatal("no store was made")
	}
	return dir
}

// Data is discarded only if the cluster refuses the node because of that data, and only with --discard-data.
func TestDiscardData(t *testing.T) {
	const history = `node "n1" holds data from another replication history ("h") than its group's: start it with --discard-data to delete that data`
	for _, c := range []struct {
		name    string
		err     error
		flag    bool
		discard bool
	}{
		{"another history", status.Error(codes.FailedPrecondition, history), true, true},
		{"another cluster", status.Error(codes.FailedPrecondition, `node "n1" belongs to another cluster (c), not to this one (d)`), true, true},
		{"without the flag", status.Error(codes.FailedPrecondition, history), false, false},
		{"another disk", status.Error(codes.FailedPrecondition, "promote another node with --accept-loss first"), true, false},
		{"away", status.Error(codes.Unavailable, history), true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := used(t)
			before, err := membership.OpenIdentity(dir, "n1")
			if err != nil {
				t.Fatal(err)
			}
			addr, m := serve(t, c.err)
			conf := config(t, dir, addr)
			conf.DiscardData = c.flag
			n := open(t, conf)
			if got := n.member.Store() == nil; got != c.discard || exists(dir, "CURRENT") == c.discard {
				t.Errorf("discarded: %v, want %v", got, c.discard)
			}
			if changed := n.identity.Incarnation() != before.Incarnation(); changed != c.discard || (n.identity.ClusterID() == "") != c.discard {
				t.Errorf("identity %s of cluster %q, was %s", n.identity.Incarnation(), n.identity.ClusterID(), before.Incarnation())
			}
			if c.flag {
				if r := <-m.joins; !r.HasData || r.DataHistoryId != "h" {
					t.Errorf("asked with %v", r)
				}
			}
		})
	}
}

// The next start finishes a discard that a crash interrupted.
func TestInterruptedDiscard(t *testing.T) {
	dir := used(t)
	if err := os.WriteFile(filepath.Join(dir, discardFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, "CURRENT")); err != nil {
		t.Fatal(err)
	}
	n := open(t, config(t, dir))
	if n.identity.HasData() || n.identity.ClusterID() != "" || n.member.Store() != nil || exists(dir, discardFile) {
		t.Errorf("it belongs to cluster %q, and has data: %v", n.identity.ClusterID(), n.identity.HasData())
	}
}

// A missing store is reported as damage, and not mistaken for a first start.
func TestMissingStore(t *testing.T) {
	dir := used(t)
	if err := os.Remove(filepath.Join(dir, "CURRENT")); err != nil {
		t.Fatal(err)
	}
	if n, err := Open(t.Context(), config(t, dir)); err == nil {
		t.Error(n.Close(), "it opens")
	}
}

func TestRefusalNamesTheFlag(t *testing.T) {
	dir := used(t)
	addr, _ := serve(t, status.Error(codes.FailedPrecondition, `node "n1" belongs to another cluster (c), not to this one (d)`))
	n := open(t, config(t, dir, addr))
	_, err := n.registration().JoinWithRetry(t.Context(), false)
	if err == nil || !membership.Discardable(status.Error(codes.FailedPrecondition, err.Error())) {
		t.Errorf("refused with %v", err)
	}
	if want := "join the cluster: node \"n1\" belongs to another cluster (c), not to this one (d): start it with --discard-data to throw its data away"; err.Error() != want {
		t.Errorf("refused with %q, want %q", err, want)
	}
}

// A purge is reported until the view records it.
func TestReportOfTombstones(t *testing.T) {
	n := open(t, config(t, t.TempDir()))
	n.lead(t)
	tenanttest.Install(t, n.views, &atollpb.ViewFrame{Last: true, FromRevision: 3, Revision: 4, Namespaces: []*atollpb.Namespace{
		{Id: 2, Name: "a", State: atollpb.NamespaceState_NAMESPACE_STATE_DELETED, DeletedRevision: 4},
		{Id: 3, Name: "b", State: atollpb.NamespaceState_NAMESPACE_STATE_DELETED, DeletedRevision: 4, PurgedBy: []string{"n1/" + n.identity.Incarnation()}},
	}})
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if r := n.buildReport(new(purgeReport)); len(r.GetPurgedNamespaces()) == 1 && r.GetPurgedNamespaces()[0] == 2 {
			return
		} else if time.Now().After(deadline) {
			t.Fatalf("purged %v, want [2]", r.GetPurgedNamespaces())
		}
	}
}
