package datanode

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// forwardStream hands one request to a server.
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

// TestForwardVersion: nothing is executed for a replica that speaks another version.
func TestForwardVersion(t *testing.T) {
	n := open(t, config(t, t.TempDir()))
	n.lead(t)
	r := &atollpb.ForwardRequest{
		ClusterId: n.identity.ClusterID(), ToNodeId: "n1", Protocol: 2, Args: [][]byte{[]byte("PING")}, WireVersion: rpc.WireVersion,
	}
	server := &replicationServer{n: n}
	if err := server.Forward(&forwardStream{ctx: t.Context(), request: r}); status.Code(err) != codes.Aborted {
		t.Fatalf("the right version: %v", err)
	}
	r.WireVersion++
	err := server.Forward(&forwardStream{ctx: t.Context(), request: r})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "speaks version 4, this program speaks version 3") {
		t.Errorf("another version: %v", err)
	}
}

// answeredStream is a forwardStream that keeps the first response.
type answeredStream struct {
	forwardStream
	response *atollpb.ForwardResponse
}

func (s *answeredStream) Send(r *atollpb.ForwardResponse) error {
	s.response = r
	return s.forwardStream.Send(r)
}

// TestForwardToAPrimaryWithAnOldView: a primary that is cut off from the metadata service still answers probes, so it must not wait forever for a view.
func TestForwardToAPrimaryWithAnOldView(t *testing.T) {
	n := open(t, config(t, t.TempDir()))
	n.lead(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s := &answeredStream{forwardStream: forwardStream{ctx: ctx, request: &atollpb.ForwardRequest{
		ClusterId: n.identity.ClusterID(), ToNodeId: "n1", Protocol: 2, Args: [][]byte{[]byte("DEL"), []byte("k")}, WireVersion: rpc.WireVersion,
		TokenId: "not-known-yet", MinRevision: 1000,
	}}}
	if err := (&replicationServer{n: n}).Forward(s); s.response.GetRefused() == "" || ctx.Err() != nil {
		t.Errorf("got %v, %v", s.response, err)
	}
}
