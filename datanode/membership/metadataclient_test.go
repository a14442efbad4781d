package membership

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
)

type leaser struct {
	atollpb.UnimplementedMetadataServer
	silent bool
}

func (l leaser) Lease(ctx context.Context, _ *atollpb.LeaseRequest) (*atollpb.LeaseResponse, error) {
	if l.silent {
		<-ctx.Done()
	}
	return &atollpb.LeaseResponse{Confirmed: true}, ctx.Err()
}

func (l leaser) serve(t *testing.T) (addr string) {
	at, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	atollpb.RegisterMetadataServer(s, l)
	go func() { _ = s.Serve(at) }()
	t.Cleanup(s.Stop)
	return at.Addr().String()
}

// A metadata node that hangs makes only a few calls time out. The client then switches to another node.
func TestSilentMetadataNode(t *testing.T) {
	conns := NewConns(nil)
	defer func() { _ = conns.Close() }()

	views, err := tenant.OpenViews(vfs.NewMem(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = views.Close() }()
	c := NewClient(conns, views, []string{leaser{silent: true}.serve(t), leaser{}.serve(t)})
	for wait := 100 * time.Millisecond; wait < time.Minute; wait *= 2 { // The timeout grows, because the healthy node may be slow too.
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		err = c.Call(ctx, func(ctx context.Context, m atollpb.MetadataClient) error {
			_, err := m.Lease(ctx, &atollpb.LeaseRequest{})
			return err
		})
		cancel()
		if err == nil {
			return
		}
	}
	t.Errorf("no call got through: %v", err)
}
