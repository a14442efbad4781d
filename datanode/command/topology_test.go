package command_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// TestClusterListsReplicasUntilTheyFail: clients forget a node that CLUSTER SLOTS leaves out, and dial one that it lists.
func TestClusterListsReplicasUntilTheyFail(t *testing.T) {
	const self, a, b = commandtest.NodeID, "node at " + nodeA, "node at " + nodeB
	roster := func(ids ...string) (list []*atollpb.RosterEntry) {
		for _, id := range ids {
			list = append(list, &atollpb.RosterEntry{NodeId: id, Serving: true})
		}
		return list
	}
	down := func(ids ...string) *atollpb.Liveness { return &atollpb.Liveness{Down: ids} }
	for _, tt := range []struct {
		name, asked string
		owner       uint32
		roster      []*atollpb.RosterEntry
		liveness    *atollpb.Liveness
		listed      bool
	}{
		{"a new primary to which no replica has connected yet", nodeA, 1, roster(self), down(), true},
		{"a replica that has yet to connect to a new primary", nodeB, 1, roster(self), down(), true},
		{"a replica whose primary has died", nodeB, 1, roster(a, self), down(a), true},
		{"the same without the metadata service", nodeB, 1, roster(a, self), nil, true},
		{"a replica has died", nodeA, 1, roster(self), down(b), false},
		{"the same without the metadata service", nodeA, 1, roster(self), nil, false},
		{"a replica is only cut off from the metadata service", nodeA, 1, roster(self, b), down(b), true},
		{"another group's replica is up", nodeA, 2, nil, down(b), true},
		{"another group's replica has died, and stays in the in-sync set", nodeA, 2, nil, down("r2"), false},
	} {
		c := clusterNode(t, tt.asked, tt.owner)
		c.Bench.Node.OnFacts = func(f *command.Facts) { f.Roster, f.Liveness = tt.roster, tt.liveness }
		slots, shards := exectest.Answer(t, c, "CLUSTER", "SLOTS").List[0].List[2:], exectest.Answer(t, c, "CLUSTER", "SHARDS").String()
		replica := strings.Split(exectest.Answer(t, c, "CLUSTER", "NODES").Text, "\n")[1]
		if (len(slots) == 2) != tt.listed || strings.Contains(shards, "fail") == tt.listed || strings.Contains(replica, "fail") == tt.listed {
			t.Errorf("%s: the replica is listed: want %v, got\n%v\n%s\n%s", tt.name, tt.listed, slots, shards, replica)
		}
	}
}

// TestSentinelAnnouncesAnotherGroupsDeadReplica: no view announces that death, if the group has two nodes.
func TestSentinelAnnouncesAnotherGroupsDeadReplica(t *testing.T) {
	b := commandtest.New(t)
	v := b.InstallView(t, withSecondGroup(exectest.GroupOf(101, nodeA, nodeA, nodeB), 2))
	b.Executor.HandleTopologyChanges(v)
	c := exectest.ConnectFrom(t, b, "192.0.2.9:1", true)
	same(t, c, "AUTH "+commandtest.AReadSecret, "OK")
	exectest.Answer(t, c, "SUBSCRIBE", "+sdown")
	b.Node.OnFacts = func(f *command.Facts) { f.Liveness = &atollpb.Liveness{Down: []string{"r2"}} }
	b.Executor.HandleTopologyChanges(v)
	if got := heard(c.Session); !strings.Contains(got, "slave "+otherReplica) {
		t.Errorf("the client is told %q", got)
	}
}

// TestClusterOffsets: Lettuce reads from the replicas whose offset is not 0.
func TestClusterOffsets(t *testing.T) {
	for owner, want := range map[uint32]string{1: "master_repl_offset:1\r\n", 2: "master_repl_offset:0\r\n"} {
		c := clusterNode(t, nodeB, owner)
		if got := exectest.Answer(t, c, "INFO").Text; !strings.Contains(got, want) {
			t.Errorf("with the owner %d, INFO lacks %q:\n%s", owner, want, got)
		}
		for _, node := range exectest.Answer(t, c, "CLUSTER", "SHARDS").List[0].List[3].List {
			if node.List[11].Text != "1" {
				t.Errorf("with the owner %d, CLUSTER SHARDS has %v", owner, node)
			}
		}
	}
}

// withTLSPorts gives each node of a view a TLS port, which is its plain port with a 1 in front.
func withTLSPorts(f *atollpb.ViewFrame) *atollpb.ViewFrame {
	for _, n := range f.Nodes {
		n.RespTlsAddr = strings.Replace(n.RespAddr, ":", ":1", 1)
	}
	return f
}

// requirePorts requires that a reply names ports of nodes, and only those of the client's kind.
func requirePorts(t *testing.T, what, reply string, tls bool) {
	t.Helper()
	ports := regexp.MustCompile(`\b1?63(79|80)\b`).FindAllString(reply, -1)
	if len(ports) == 0 || slices.ContainsFunc(ports, func(p string) bool { return (p[0] == '1') != tls }) {
		t.Errorf("%s, TLS %v: %s", what, tls, reply)
	}
}

// TestPortsFollowTheConnection sends every command whose reply has an address, with and without TLS.
func TestPortsFollowTheConnection(t *testing.T) {
	for _, asked := range []struct {
		node  string
		owner uint32
	}{{nodeA, 1}, {nodeB, 1}, {nodeA, 2}} {
		for _, tls := range []bool{false, true} {
			c := clusterNode(t, asked.node, asked.owner)
			c.Bench.InstallView(t, withTLSPorts(inClusterMode(withSecondGroup(exectest.GroupOf(102, asked.node, nodeA, nodeB), asked.owner))))
			c.Bench.Node.OnFacts = func(f *command.Facts) {
				f.Liveness, f.Followers = new(atollpb.Liveness), []command.FollowerFacts{{NodeID: "node at " + nodeB, RESPAddr: nodeB}}
			}
			c.Session.Peer.TLS = tls
			lines := []string{
				"CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES", "ROLE", "INFO replication",
				"SENTINEL get-master-addr-by-name a", "SENTINEL masters", "SENTINEL master a", "SENTINEL replicas a", "SENTINEL sentinels a",
			}
			if asked.node != nodeA || asked.owner != 1 {
				lines = append(lines, "SET k v")
			}
			for _, line := range lines {
				requirePorts(t, line, c.Bench.Do(t, c.Session, strings.Fields(line)...), tls)
			}
		}
	}
}

// TestSentinelEventsFollowTheConnection: subscribers of one channel are told different ports.
func TestSentinelEventsFollowTheConnection(t *testing.T) {
	b := commandtest.New(t)
	b.Executor.HandleTopologyChanges(b.InstallView(t, withTLSPorts(exectest.GroupOf(101, nodeA, nodeA, nodeB))))
	clients := []*exectest.MemoryServer{exectest.ConnectFrom(t, b, "192.0.2.9:1", false), exectest.ConnectFrom(t, b, "192.0.2.9:2", false)}
	clients[1].Session.Peer.TLS = true
	for _, c := range clients {
		exectest.Answer(t, c, "SENTINEL", "master", "a")
		exectest.Answer(t, c, "SUBSCRIBE", "+switch-master")
		exectest.Answer(t, c, "PSUBSCRIBE", "[-+]slave")
	}
	b.Executor.HandleTopologyChanges(b.InstallView(t, withTLSPorts(exectest.GroupOf(102, nodeA, nodeB, nodeA))))
	for _, c := range clients {
		requirePorts(t, "the events", heard(c.Session), c.Session.Peer.TLS)
	}
}
