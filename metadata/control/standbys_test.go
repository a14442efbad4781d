package control

import (
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// groupWithStandby returns a group of the healthy in-sync nodes a, b and c, of which a is the primary.
func groupWithStandby(standby string) (*failoverController, group.Record) {
	fc := &failoverController{}
	fc.setup()
	r := group.Record{Epoch: 7, Failover: group.On, MinInSync: 2}
	for _, id := range []string{"a", "b", "c"} {
		member := group.Member{Node: id, Incarnation: "i1", Boot: "1"}
		r.Nodes = append(r.Nodes, group.Node{Member: member, Standby: id == standby})
		r.InSync = append(r.InSync, member)
		fc.nodes[id] = &liveness{contact: atollpb.Contact_CONTACT_ANSWERS, last: &atollpb.AttendResponse{Member: member.Proto()}}
	}
	r.Primary = r.InSync[0]
	return fc, r
}

func TestStandbyDeposesNoPrimary(t *testing.T) {
	for standby, want := range map[string]Cause{"none": Isolated, "c": ""} {
		fc, r := groupWithStandby(standby)
		for id, other := range map[string]string{"b": "c", "c": "b"} {
			fc.nodes[id].last.CutOffEpoch = r.Epoch
			fc.nodes[id].last.Reaches = []string{other}
		}
		if got, _ := fc.primaryFault(r); got != want {
			t.Errorf("with the standby %s, the fault is %q, want %q", standby, got, want)
		}
	}
}

func TestStandbyIsNoSuccessor(t *testing.T) {
	for standby, want := range map[string]string{"none": "b", "b": "c"} {
		fc, r := groupWithStandby(standby)
		if got := fc.bestSuccessor(r); got != want {
			t.Errorf("with the standby %s, the successor is %q, want %q", standby, got, want)
		}
	}
}

func TestRoomWithAFullStandby(t *testing.T) {
	for standby, wantFull := range map[string]bool{"a": true, "c": false} {
		_, r := groupWithStandby(standby)
		g := &atollpb.Group{}
		r.WriteProto(g)
		full := Report{Live: true, NodeReport: &atollpb.NodeReport{NodeId: standby, Health: &atollpb.DataHealth{DiskFull: true}}}
		if got := RoomOf(g, []Report{full}).Full; got != wantFull {
			t.Errorf("with the standby %s, the group is full: %t", standby, got)
		}
	}
}
