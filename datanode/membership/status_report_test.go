package membership

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// busy is a node that uses something all the time.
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

// loser loses the first two reports that it gets.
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
	case <-ctx.Done(): // the test takes only two
		return nil, ctx.Err()
	}
}

// What a report that was lost has told of is told again, and the leader learns that what it knows is from before the start.
func TestReportsAreToldAgain(t *testing.T) {
	l := &loser{reports: make(chan *atollpb.NodeReport)}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	atollpb.RegisterMetadataServer(server, l)
	views, err := tenant.OpenViews(vfs.NewMem(), "")
	if err != nil {
		t.Fatal(err)
	}
	conns, subject := NewConns(nil), &busy{awaited: true} // else a lost report would be told again in a second
	r := &Reporter{
		Subject: subject, ClusterID: func() string { return "c" }, Views: views, Log: slog.New(slog.DiscardHandler),
		Client: NewClient(conns, views, []string{listener.Addr().String()}),
	}
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	all.Go(func() { _ = server.Serve(listener) })
	all.Go(func() { r.Run(ctx) })
	first, second := <-l.reports, <-l.reports
	cancel()
	server.Stop()
	all.Wait()
	if err := conns.Close(); err != nil {
		t.Error(err)
	}
	if err := views.Close(); err != nil {
		t.Error(err)
	}
	if !first.GetUsesBegin() || second.GetUsesBegin() || first.GetKeys() != 17 || second.GetKeys() != 17 {
		t.Errorf("told %v, and then %v", first, second)
	}
	if a := subject.again; len(a) < 4 || a[0] || !a[1] || !a[2] || a[3] {
		t.Errorf("uses were to be told again: %v", a)
	}
}

// A change that somebody waits for is urgent; entries that are applied are while this node is to become the primary.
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
		if got := r.urgent(told, now); got != c.urgent {
			t.Errorf("%s has changed: urgent %v, want %v", c.what, got, c.urgent)
		}
	}
}
