package control

import (
	"fmt"
	"slices"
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
		want    []uint32
	}{
		{"more room", []Report{node("a", 10, true), node("b", 20, true), node("c", 20, true)}, []uint32{2}},
		{"the smallest disk counts", []Report{node("a", 10, true), node("b", 20, true), node("c", 5, true)}, []uint32{1}},
		{"a primary is down", []Report{node("a", 10, true), node("b", 20, false), node("c", 20, true)}, []uint32{1}},
		{"similar room", []Report{node("a", 85, true), node("b", 100, true)}, []uint32{1, 2}},
		{"no reports yet", nil, []uint32{1, 2}},
	} {
		count := map[uint32]int{}
		for i := range 100 {
			count[spreadByRoom(groups, tt.reports, GroupChoice{Name: fmt.Sprint("tenant-", i), Count: 1})[0]]++
		}
		if len(count) != len(tt.want) || slices.ContainsFunc(tt.want, func(g uint32) bool { return count[g] < 40 }) {
			t.Errorf("%s: the groups got %v namespaces, want them spread over %v", tt.name, count, tt.want)
		}
	}
}
