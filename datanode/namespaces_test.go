package datanode

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/porttest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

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

// flushRecorder is a fake metadata service that records flushes. It fails the first call as if the answer was lost.
type flushRecorder struct {
	atollpb.UnimplementedMetadataServer
	calls chan *atollpb.NamespacesRequest
	once  sync.Once
}

func (m *flushRecorder) Namespaces(_ context.Context, r *atollpb.NamespacesRequest) (*atollpb.NamespacesResponse, error) {
	lost := false
	m.once.Do(func() { lost = true })
	m.calls <- r
	if lost {
		return nil, status.Error(codes.Internal, "the answer was lost")
	}
	return &atollpb.NamespacesResponse{}, nil
}

// watchedFlushes signals on idle when a flush reporter is between two reporting windows.
type watchedFlushes struct {
	membership.Flushes
	idle chan struct{}
}

func (w watchedFlushes) Flushed() <-chan struct{} {
	select {
	case w.idle <- struct{}{}:
	default:
	}
	return w.Flushes.Flushed()
}

// settle returns once the reporter has dealt with the flushes so far.
func (w watchedFlushes) settle() {
	for len(w.Flushes.Flushed()) > 0 {
		<-w.idle
	}
	<-w.idle
}

// Flushes are reported to the metadata service once the cluster's format version supports that. A retry keeps its
// request id.
func TestFlushesAreReported(t *testing.T) {
	m := &flushRecorder{calls: make(chan *atollpb.NamespacesRequest, 16)}
	n, conn := startWithUser(t, m)
	reporter := n.newFlushReporter()
	flushes := watchedFlushes{reporter.Flushes, make(chan struct{})}
	reporter.Flushes, reporter.Window = flushes, time.Millisecond
	var reporting sync.WaitGroup
	reporting.Go(func() { reporter.Run(t.Context()) })
	t.Cleanup(reporting.Wait)
	requireOK(t, conn, "FLUSHALL")
	flushes.settle()
	if len(m.calls) > 0 {
		t.Fatalf("below format version 2 it was told: %v", <-m.calls)
	}
	cluster := proto.CloneOf(n.views.Current().Cluster())
	cluster.FormatVersion = 2
	revision := n.views.Current().Revision()
	tenanttest.Install(t, n.views, &atollpb.ViewFrame{FromRevision: revision, Revision: revision + 1, Last: true, Cluster: cluster})
	requireOK(t, conn, "FLUSHDB")
	first, again := <-m.calls, <-m.calls
	if !proto.Equal(first, again) || first.RequestId == "" || len(first.Flushes) != 1 {
		t.Fatalf("%v, and then %v", first, again)
	}
	if f := first.Flushes[0]; f.NamespaceId != 2 || f.Count != 2 || f.TokenId != "t2" || f.Source != conn.LocalAddr().String() {
		t.Errorf("told of %v", f)
	}
}

func TestPurgeIsReportedOnceCommitted(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	views := tenanttest.OpenViews(t)
	tenanttest.Install(t, views, &atollpb.ViewFrame{
		Full: true, Last: true, Revision: 4, Cluster: &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "h"},
		Namespaces: []*atollpb.Namespace{{Id: 2, Name: "a", State: atollpb.NamespaceState_NAMESPACE_STATE_DELETED, DeletedRevision: 4, Shards: []*atollpb.Shard{{Id: 3}}}},
	})
	s := storetest.OpenWith(t, storetest.Options(t, vfs.NewMem(), "data"))
	must(s.Log().LeadWithReplicas()) // From now on the log waits for replicas.
	purge := func(id uint64) {
		must(s.PurgeNamespace(id, 4))
		for !slices.Contains(s.ReclaimedNamespaces(), id) {
			time.Sleep(time.Millisecond)
		}
	}
	var report purgeReport
	purge(2)
	s.Log().Commit(s.Applied().Index)
	if got := report.purgedNamespaceIDs(s, views.Current(), "n1/i1"); got != nil {
		t.Errorf("reported %v, although a shard is left", got)
	}
	purge(3)
	if got := report.purgedNamespaceIDs(s, views.Current(), "n1/i1"); got != nil {
		t.Errorf("reported %v, which no replica has", got)
	}
	s.Log().Commit(s.Applied().Index)
	if got := report.purgedNamespaceIDs(s, views.Current(), "n1/i1"); !slices.Equal(got, []uint64{2}) {
		t.Errorf("reported %v, want [2]", got)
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
