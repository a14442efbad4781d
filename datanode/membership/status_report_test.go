package membership

import (
	"context"
	"log/slog"
	"sync"
	"testing"

	"go.uber.org/goleak"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/grpctest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// busy is a fake node that always has usage to report.
type busy struct {
	applied uint64
	awaited bool
	again   []bool
}

func (b *busy) Report() *atollpb.NodeReport {
	b.applied++
	return &atollpb.NodeReport{NodeId: "n1", AppliedIndex: b.applied}
}

func (b *busy) Awaited() bool { return b.awaited }

func (b *busy) AddTotals(r *atollpb.NodeReport) { r.Keys = 17 }

func (b *busy) AddUses(r *atollpb.NodeReport, again bool) {
	b.again = append(b.again, again)
	r.NamespaceUses = []*atollpb.NamespaceUse{{NamespaceId: uint64(len(b.again))}}
}

// loser is a fake metadata leader that fails the first two reports.
type loser struct {
	atollpb.UnimplementedMetadataServer
	reports chan *atollpb.NodeReport
	lost    int
}

func (l *loser) Report(ctx context.Context, r *atollpb.ReportRequest) (*atollpb.ReportResponse, error) {
	if l.lost++; l.lost <= 2 {
		return nil, status.Error(codes.Internal, "the leader was lost")
	}
	select {
	case l.reports <- r.GetReport():
		return &atollpb.ReportResponse{}, nil
	case <-ctx.Done(): // The test receives only two reports.
		return nil, ctx.Err()
	}
}

// The usage in a lost report is sent again. The first report that arrives tells the leader that its earlier usage data
// predates the node's start.
func TestReportsAreToldAgain(t *testing.T) {
	l := &loser{reports: make(chan *atollpb.NodeReport)}
	addr := grpctest.Serve(t, &atollpb.Metadata_ServiceDesc, l)
	views := tenanttest.OpenViews(t)
	conns, subject := NewConns(nil), &busy{awaited: true} // Otherwise each retry would take a second.
	r := &Reporter{
		Subject: subject, ClusterID: func() string { return "c" }, Views: views, Log: slog.New(slog.DiscardHandler),
		Client: NewClient(conns, views, []string{addr}),
	}
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	all.Go(func() { r.Run(ctx) })
	first, second := <-l.reports, <-l.reports
	cancel()
	all.Wait()
	if err := conns.Close(); err != nil {
		t.Error(err)
	}
	if !first.GetUsesBegin() || second.GetUsesBegin() || first.GetKeys() != 17 || second.GetKeys() != 17 {
		t.Errorf("told %v, and then %v", first, second)
	}
	if a := subject.again; len(a) < 4 || a[0] || !a[1] || !a[2] || a[3] {
		t.Errorf("uses were to be told again: %v", a)
	}
}

// A report is urgent if it has a change that another party may be waiting for. Newly applied entries are urgent only while
// this node is about to become the primary.
func TestUrgent(t *testing.T) {
	told := &atollpb.NodeReport{ViewRevision: 3, State: atollpb.NodeState_NODE_STATE_SERVING, AppliedIndex: 7}
	for _, c := range []struct {
		what    string
		awaited bool
		change  func(*atollpb.NodeReport)
		urgent  bool
	}{
		{"nothing", true, func(*atollpb.NodeReport) {}, false},
		{"the view", false, func(r *atollpb.NodeReport) { r.ViewRevision++ }, true},
		{"the state", false, func(r *atollpb.NodeReport) { r.State = atollpb.NodeState_NODE_STATE_SYNCING }, true},
		{"the end of the writes", false, func(r *atollpb.NodeReport) { r.QuiescedRevision = 4 }, true},
		{"an epoch", false, func(r *atollpb.NodeReport) { r.Written = &atollpb.Position{Epoch: 3} }, true},
		{"a purge", false, func(r *atollpb.NodeReport) { r.PurgedNamespaces = []uint64{2} }, true},
		{"an entry", false, func(r *atollpb.NodeReport) { r.AppliedIndex++ }, false},
		{"an entry that is awaited", true, func(r *atollpb.NodeReport) { r.AppliedIndex++ }, true},
	} {
		now := &atollpb.NodeReport{ViewRevision: 3, State: atollpb.NodeState_NODE_STATE_SERVING, AppliedIndex: 7}
		c.change(now)
		r := Reporter{Subject: &busy{awaited: c.awaited}}
		if got := r.isUrgent(told, now); got != c.urgent {
			t.Errorf("%s has changed: urgent %v, want %v", c.what, got, c.urgent)
		}
	}
}
