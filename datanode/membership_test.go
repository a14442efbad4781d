package datanode

import (
	"testing"

	"github.com/atolldb/atoll/datanode/membership"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestRefusalNamesTheFlag(t *testing.T) {
	dir := used(t)
	addr, _ := serve(t, status.Error(codes.FailedPrecondition, `node "n1" belongs to another cluster (c), not to this one (d)`))
	n := open(t, config(t, dir, addr))
	_, err := n.registration().JoinWithRetry(t.Context(), false)
	if err == nil || !membership.Discardable(status.Error(codes.FailedPrecondition, err.Error())) {
		t.Errorf("refused with %v", err)
	}
	if want := "join the cluster: node \"n1\" belongs to another cluster (c), not to this one (d): start it with --discard-data to throw its data away"; err.Error() != want {
		t.Errorf("refused with %q, want %q", err, want)
	}
}
