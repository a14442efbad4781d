package datanode

import (
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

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
	reporter := n.flushReporter()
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
