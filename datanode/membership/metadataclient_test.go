package membership

import (
	"context"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/grpctest"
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

// A metadata node that hangs makes only a few calls time out. The client then switches to another node.
func TestSilentMetadataNode(t *testing.T) {
	conns := NewConns(nil)
	defer func() { _ = conns.Close() }()

	views := tenanttest.OpenViews(t)
	silent := grpctest.Serve(t, &atollpb.Metadata_ServiceDesc, leaser{silent: true})
	healthy := grpctest.Serve(t, &atollpb.Metadata_ServiceDesc, leaser{})
	c := NewClient(conns, views, []string{silent, healthy})
	var err error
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
