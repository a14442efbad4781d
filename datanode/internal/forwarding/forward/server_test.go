package forward

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newServer returns the Server of the primary n1 in cluster c.
func newServer(t *testing.T) *Server {
	b := commandtest.New(t)
	return NewServer(Config{NodeID: "n1", ClusterID: func() string { return "c" }, Views: b.Node.Views}, b.Executor)
}

// forwardStream is a fake gRPC stream that delivers one request to a server.
type forwardStream struct {
	grpc.ServerStream
	ctx     context.Context
	request *atollpb.ForwardRequest
}

func (s *forwardStream) Context() context.Context { return s.ctx }

func (s *forwardStream) Recv() (*atollpb.ForwardRequest, error) { return s.request, nil }

func (s *forwardStream) Send(*atollpb.ForwardResponse) error {
	return status.Error(codes.Aborted, "it was executed")
}

// The primary executes nothing for a replica with a different wire version.
func TestForwardVersion(t *testing.T) {
	server := newServer(t)
	r := &atollpb.ForwardRequest{
		ClusterId: "c", ToNodeId: "n1", Protocol: 2, Args: [][]byte{[]byte("PING")}, WireVersion: rpc.WireVersion,
	}
	if err := server.Forward(&forwardStream{ctx: t.Context(), request: r}); status.Code(err) != codes.Aborted {
		t.Fatalf("the right version: %v", err)
	}
	r.WireVersion++
	err := server.Forward(&forwardStream{ctx: t.Context(), request: r})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "speaks version 4, this program speaks version 3") {
		t.Errorf("another version: %v", err)
	}
}

// answeredStream is a forwardStream that records the first response.
type answeredStream struct {
	forwardStream
	response *atollpb.ForwardResponse
}

func (s *answeredStream) Send(r *atollpb.ForwardResponse) error {
	s.response = r
	return s.forwardStream.Send(r)
}

// A primary that is cut off from the metadata service still answers probes, so the replica never times out. The primary must therefore not
// wait forever for a newer view.
func TestForwardToAPrimaryWithAnOldView(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s := &answeredStream{forwardStream: forwardStream{ctx: ctx, request: &atollpb.ForwardRequest{
		ClusterId: "c", ToNodeId: "n1", Protocol: 2, Args: [][]byte{[]byte("DEL"), []byte("k")}, WireVersion: rpc.WireVersion,
		TokenId: "not-known-yet", MinRevision: 1000,
	}}}
	if err := server.Forward(s); s.response.GetRefused() == "" || ctx.Err() != nil {
		t.Errorf("got %v, %v", s.response, err)
	}
}
