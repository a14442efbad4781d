package control

import (
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestRoomiest(t *testing.T) {
	groups := []*atollpb.Group{{Id: 1, Primary: "a"}, {Id: 2, Primary: "b", Replicas: []string{"c"}}}
	node := func(id string, free uint64, live bool) Report {
		return Report{Live: live, NodeReport: &atollpb.NodeReport{
			NodeId: id, State: atollpb.NodeState_NODE_STATE_SERVING, Disk: &atollpb.DiskUse{FreeBytes: free, CapacityBytes: 100},
		}}
	}
	for _, tt := range []struct {
		name    string
		reports []Report
		want    uint32
	}{
		{"more room", []Report{node("a", 10, true), node("b", 20, true), node("c", 20, true)}, 2},
		{"the smallest disk counts", []Report{node("a", 10, true), node("b", 20, true), node("c", 5, true)}, 1},
		{"a primary is down", []Report{node("a", 10, true), node("b", 20, false), node("c", 20, true)}, 1},
		{"no reports yet", nil, 1},
	} {
		if got := roomiest(groups, tt.reports).Id; got != tt.want {
			t.Errorf("%s: got group %d, want %d", tt.name, got, tt.want)
		}
	}
}
