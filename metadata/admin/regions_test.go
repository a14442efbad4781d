package admin

import (
	"testing"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

func TestStandbyInAForcedFailover(t *testing.T) {
	logUpTo := func(index uint64) control.Report {
		end := &atollpb.Position{HistoryId: "h", Epoch: 1, Index: index}
		return control.Report{Live: true, NodeReport: &atollpb.NodeReport{State: atollpb.NodeState_NODE_STATE_SERVING, Written: end}}
	}
	primary := group.Member{Node: "primary"}
	replica := group.Member{Node: "replica"}
	nodes := []group.Node{{Member: primary}, {Member: replica}, {Member: group.Member{Node: "standby"}, Standby: true}}
	for _, tt := range []struct {
		name    string
		standby control.Report
		inSync  []group.Member
		refused bool
	}{
		{"cut off", control.Report{}, []group.Member{primary}, false},
		{"ahead of an in-sync replica", logUpTo(20), []group.Member{primary, replica}, false},
		{"ahead of a replica that is not in sync", logUpTo(20), []group.Member{primary}, true},
	} {
		c := candidates{&atollpb.Group{}, map[string]control.Report{"replica": logUpTo(10), "standby": tt.standby}}
		group.Record{History: "h", Epoch: 1, Primary: primary, Nodes: nodes, InSync: tt.inSync}.WriteProto(c.group)
		if best := c.bestReplica(false, nil); best != "replica" {
			t.Errorf("%s: the best replica is %q", tt.name, best)
		}
		if err := c.checkForcedFailover("replica"); (err != nil) != tt.refused {
			t.Errorf("%s: the error is %v", tt.name, err)
		}
	}
}
