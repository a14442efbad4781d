package clustercmd

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// twoShards returns a map in which a has two ranges and a failed replica, c has a healthy replica, and x is outside.
func twoShards() *Map {
	node := func(id string) *topology.Node { return &topology.Node{ID: id, Host: id, Port: "7"} }
	failed := node("b")
	failed.Failed = true
	return &Map{Outsider: node("x"), Shards: []Shard{
		{&topology.Group{Primary: node("a"), Replicas: []*topology.Node{failed}}, 1, []hashslot.Range{{First: 0, Last: 99}, {First: 16383, Last: 16383}}},
		{&topology.Group{Primary: node("c"), Replicas: []*topology.Node{node("d")}}, 2, []hashslot.Range{{First: 100, Last: 16382}}},
	}}
}

// reply returns what write writes, on one line, without the lengths of strings, and with upper-case names for run ids.
func reply(write func(*family.Reply)) string {
	out := family.NewReply(1 << 20)
	write(out)
	text := regexp.MustCompile(`\$\d+\r\n`).ReplaceAllString(string(out.Bytes()), "")
	for _, id := range []string{"a", "b", "c", "d", "x"} {
		text = strings.ReplaceAll(text, topology.RunID(id), strings.ToUpper(id))
	}
	return strings.Join(strings.Fields(text), " ")
}

func TestRepliesForSeveralShards(t *testing.T) {
	m := twoShards()
	replicas := func(id string) func(*family.Reply) {
		return func(out *family.Reply) { m.WriteReplicas(out, topology.RunID(id)) }
	}
	for _, tt := range []struct {
		name  string
		write func(*family.Reply)
		want  string
	}{
		{"SLOTS", m.WriteSlots, "*3 *3 :0 :99 *4 a :7 A *0 *4 :100 :16382 *4 c :7 C *0 *4 d :7 D *0 *3 :16383 :16383 *4 a :7 A *0"},
		{"SHARDS", m.WriteShards, "*2 *4 slots *4 :0 :99 :16383 :16383 nodes *2 " +
			"*14 id A port :7 ip a endpoint a role master replication-offset :1 health online " +
			"*14 id B port :7 ip b endpoint b role replica replication-offset :0 health fail " +
			"*4 slots *2 :100 :16382 nodes *2 " +
			"*14 id C port :7 ip c endpoint c role master replication-offset :1 health online " +
			"*14 id D port :7 ip d endpoint d role replica replication-offset :1 health online"},
		{"NODES", m.WriteNodes, "A a:7@0 master - 0 0 1 connected 0-99 16383 B b:7@0 slave,fail A 0 0 1 disconnected " +
			"C c:7@0 master - 0 0 1 connected 100-16382 D d:7@0 slave C 0 0 1 connected X x:7@0 myself,slave,fail - 0 0 1 connected"},
		{"REPLICAS of a primary", replicas("c"), "*1 D d:7@0 slave C 0 0 1 connected"},
		{"REPLICAS of a replica", replicas("d"), "-ERR The specified node is not a master"},
	} {
		if got := reply(tt.write); got != tt.want {
			t.Errorf("%s:\n got %s\nwant %s", tt.name, got, tt.want)
		}
	}
}

func TestInfoCountsSlotsWithoutPrimary(t *testing.T) {
	m := twoShards()
	m.Shards[0].Primary = nil
	const want = "cluster_state:fail cluster_slots_assigned:16384 cluster_slots_ok:16283 cluster_slots_pfail:0 cluster_slots_fail:101 " +
		"cluster_known_nodes:4 cluster_size:2 "
	if got := reply(m.WriteInfo); !strings.HasPrefix(got, want) {
		t.Errorf("CLUSTER INFO: %s", got)
	}
	if down := slices.IndexFunc(m.Shards, func(s Shard) bool { return s.Primary == nil }); m.OmitFailedShards(m.Shards[down].GroupID) {
		t.Error("a node that knows no primary of its own group describes the cluster")
	}
}
