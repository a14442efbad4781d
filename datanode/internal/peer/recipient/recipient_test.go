package recipient

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestCheck(t *testing.T) {
	if err := (Header{rpc.WireVersion, "c", "n"}).Check("c", "n"); err != nil {
		t.Errorf("a request for this node: %v", err)
	}
	for _, c := range []struct {
		header           Header
		clusterID, field string
	}{
		{Header{rpc.WireVersion + 1, "c", "n"}, "c", "wire_version"},
		{Header{rpc.WireVersion, "other", "n"}, "c", "cluster_id"},
		{Header{rpc.WireVersion, "", "n"}, "", "cluster_id"},
		{Header{rpc.WireVersion, "c", "other"}, "c", "to_node_id"},
	} {
		got := status.Convert(c.header.Check(c.clusterID, "n"))
		if got.Code() != codes.FailedPrecondition || !strings.HasPrefix(got.Message(), c.field+": ") {
			t.Errorf("%+v: got %v, want a failed precondition about %s", c.header, got, c.field)
		}
	}
}
