package relay

import (
	"testing"

	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// separate starts three nodes in groups 1 to 3. Namespace 10 is in cluster mode, and has moved from group 2 to group 1.
// Namespace 20 is not in cluster mode.
func separate(t *testing.T, format uint64) []*node {
	t.Helper()
	nodes := startNodes(t, 3)
	moved := &atollpb.Placement{Owner: 1, Past: []*atollpb.PastOwner{{Group: 2}}}
	const active = atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE
	f := &atollpb.ViewFrame{
		Full: true, Last: true, Revision: 3,
		Cluster:    &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: 1, FormatVersion: format},
		Namespaces: []*atollpb.Namespace{{Id: 10, Name: "a", State: active, ClusterMode: true, Placement: moved}, {Id: 20, Name: "b", State: active}},
	}
	for i, n := range nodes {
		n.cfg.GroupID = uint32(i + 1)
		f.Nodes = append(f.Nodes, &atollpb.Node{Id: n.cfg.NodeID, ClusterAddr: n.addr})
		f.Groups = append(f.Groups, &atollpb.Group{Id: n.cfg.GroupID, Primary: n.cfg.NodeID})
	}
	for _, n := range nodes {
		tenanttest.Install(t, n.cfg.Views, f)
	}
	return nodes
}

func TestClusterModeReachesOtherGroups(t *testing.T) {
	nodes := separate(t, feature.ClusterPubSub.Format())
	run(t, nodes)
	for _, n := range nodes {
		eventually(t, "the peers", func() bool { return n.outsiders.Load() != nil })
	}
	owner, former, other := nodes[0], nodes[1], nodes[2]
	owner.say(20, "another mode", 0)
	owner.Relay.Publish(&Message{Namespace: 10, Channel: []byte("c"), Payload: []byte("shard"), Shard: true})
	owner.Relay.Publish(&Message{Namespace: 10, Channel: []byte("__keyspace@0__:k"), Payload: []byte("event"), Index: 1 << 40, Event: true})
	owner.say(10, "from the owner", 1<<40)
	former.hears("10 event", "10 from the owner")
	other.hears("10 from the owner")
	other.say(10, "from outside", 0)
	owner.hears("10 from outside")
	former.hears("10 from outside")
	eventually(t, "the count", func() bool { return owner.sent.Load() == 3 })
}

// A node of an earlier release would refuse the stream.
func TestOtherGroupsNeedTheFormatVersion(t *testing.T) {
	n := separate(t, feature.ClusterPubSub.Format()-1)[0]
	if got := n.destinations(n.cfg.Views.Current()); len(got) > 0 {
		t.Errorf("the node sends to %v", got)
	}
}
