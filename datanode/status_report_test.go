package datanode

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// leader is a fake metadata leader. It loses the first report that contains any usage.
type leader struct {
	atollpb.UnimplementedMetadataServer
	reports chan *atollpb.NodeReport
	lost    chan struct{} // Closed when that report is lost.
	once    sync.Once
}

func (l *leader) Report(_ context.Context, r *atollpb.ReportRequest) (*atollpb.ReportResponse, error) {
	lose := false
	if len(r.GetReport().GetTokenUses())+len(r.GetReport().GetNamespaceUses()) > 0 {
		l.once.Do(func() {
			lose = true
			close(l.lost)
		})
	}
	if lose {
		return nil, status.Error(codes.Internal, "the leader was lost")
	}
	select {
	case l.reports <- r.GetReport():
	default:
	}
	return &atollpb.ReportResponse{Revision: 4}, nil
}

// The usage of tokens and namespaces reaches the leader even if a report is lost.
func TestReportIncludesUsage(t *testing.T) {
	t.Parallel()
	l := &leader{reports: make(chan *atollpb.NodeReport, 1), lost: make(chan struct{})}
	n, conn := startWithUser(t, l)
	requireOK(t, conn, "SET k v")
	var reporting sync.WaitGroup
	reporting.Go(func() { n.newReporter().Run(t.Context()) })
	t.Cleanup(reporting.Wait)
	var space *atollpb.NamespaceUse
	var token *atollpb.TokenUse
	for deadline := time.After(time.Minute); space == nil || token == nil; {
		select {
		case r := <-l.reports:
			for _, u := range r.GetNamespaceUses() {
				space = u
			}
			for _, u := range r.GetTokenUses() {
				token = u
			}
		case <-deadline:
			t.Fatalf("the leader knows of %v, %v", space, token)
		}
	}
	select {
	case <-l.lost:
	default:
		t.Error("no report was lost")
	}
	if space.GetNamespaceId() != 2 || space.GetKeys() != 1 || space.GetConnections() != 1 {
		t.Errorf("the namespace: %v", space)
	}
	if token.GetTokenId() != "t2" || token.GetConnections() != 1 || token.GetLastUsedMs() == 0 {
		t.Errorf("the token: %v", token)
	}
}

// A status report can be marshaled even if it mentions a path that isn't valid UTF-8.
func TestReportWithInvalidUTF8Path(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "donn\xe9es")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	n := open(t, config(t, dir))
	n.lead(t)
	if err := os.Rename(dir, dir+"-"); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := os.Rename(dir+"-", dir); err != nil {
			t.Error(err)
		}
	}()
	for n.member.Store().CheckFilesPresent() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	r := n.buildReport(new(purgeReport))
	if b, err := proto.Marshal(r); err != nil || r.GetNote() == "" {
		t.Errorf("%d bytes with the note %q: %v", len(b), r.GetNote(), err)
	}
}

// The estimates of bytes and time are exact while there are few samples, and the time is within a factor of two later
// on.
func TestLagEstimator(t *testing.T) {
	var e lagEstimator
	begin := time.Now()
	at := func(second int) time.Time { return begin.Add(time.Duration(second) * time.Second) }
	if got := e.followerLags(at(0), []replication.FollowerStatus{{NodeID: "a"}}); got != nil {
		t.Errorf("before anything is known: %v", got)
	}
	for i := range 10 {
		e.record(at(i), replog.State{Last: uint64(10 * i), EndOffset: uint64(1000 * i)})
	}
	e.record(at(20), replog.State{Last: 90, EndOffset: 9000})
	for _, tt := range []struct {
		written, bytes uint64
		age            time.Duration
	}{{90, 0, 0}, {100, 0, 0}, {85, 1000, 11 * time.Second}, {60, 3000, 13 * time.Second}, {0, 9000, 19 * time.Second}} {
		if bytes, age := e.estimateLag(at(20), tt.written); bytes != tt.bytes || age != tt.age {
			t.Errorf("up to %d: %d bytes, %v", tt.written, bytes, age)
		}
	}
	for i := range 10 * samplesMax {
		e.record(at(i), replog.State{Last: uint64(100 + i), EndOffset: uint64(100 * i)})
	}
	now := at(10*samplesMax - 1)
	for _, late := range []uint64{1, 100, 9000} {
		bytes, age := e.estimateLag(now, uint64(100+10*samplesMax-1)-late)
		if exact := time.Duration(late-1) * time.Second; age > exact || age < exact/2 || bytes < 100*late || bytes > 400*late {
			t.Errorf("%d entries are %d bytes, and %v", late, bytes, age)
		}
	}
	if e.record(now, replog.State{Last: 5}); len(e.samples) != 1 {
		t.Error("a log that was cut goes on with its old samples")
	}
}
