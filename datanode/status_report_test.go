package datanode

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/grpctest"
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

// startWithUser starts a primary that reports to service, and connects to it with the token of installUser.
func startWithUser(t *testing.T, service atollpb.MetadataServer) (*Node, net.Conn) {
	t.Helper()
	n := open(t, config(t, t.TempDir(), grpctest.Serve(t, &atollpb.Metadata_ServiceDesc, service)))
	n.lead(t)
	installUser(t, n)
	background(t, n.server.Run)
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
