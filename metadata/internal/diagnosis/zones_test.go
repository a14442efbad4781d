package diagnosis

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// placeInZones makes a metadata node or a data node for each word. Its letter is the zone, or "-" for none. After it, "!" marks a
// node that is down or not in sync, and "f" a node that never leads.
func (c *cluster) placeInZones(voters, nodes string) {
	c.Voters = nil
	for i, word := range strings.Fields(voters) {
		c.Voters = append(c.Voters, Voter{ID: fmt.Sprint("m", i+1), Zone: strings.Trim(word, "-!"), Reached: !strings.HasSuffix(word, "!")})
	}
	for i, word := range strings.Fields(nodes) {
		id := fmt.Sprint("n", i+1)
		isNew := c.State.Node(id) == nil
		c.apply(&raftfsm.RegisterNode{
			NodeID: id, Incarnation: "i1", RESPAddr: id + ":1", ClusterAddr: id + ":2", NewHistoryID: "h1", FormatVersion: rpc.FormatNewest, Boot: "b1",
			Zone: strings.Trim(word, "-!f"),
		})
		if isNew && !strings.HasSuffix(word, "!") {
			c.change(group.Change{Kind: group.Add, Member: group.Member{Node: id, Incarnation: "i1", Boot: "b1"}})
			c.Reports = append(c.Reports, control.Report{Live: true, NodeReport: &atollpb.NodeReport{NodeId: id, Incarnation: "i1", State: atollpb.NodeState_NODE_STATE_SERVING}})
		}
		if strings.HasSuffix(word, "f") {
			c.apply(&raftfsm.ConfigureMember{NodeID: id, Leads: raftfsm.Off})
		}
	}
}

func TestZoneRisks(t *testing.T) {
	for _, tt := range []struct {
		voters, nodes string
		minInSync     uint64
		want          string
	}{
		{"- - -", "- -", 2, ""},
		{"a b c", "a b c", 2, ""},
		{"a a b b c", "a a b b", 2, ""},
		{"a b c", "a b", 1, ""},
		{"a b c", "a b", 2, `group 1: .*zone a or b would leave fewer than min-insync \(2\).*add or move.*`},
		{"a b c", "a b b", 2, `group 1: .*zone b would leave fewer.*`},
		{"a b c", "a b c", 3, `group 1: .*zone a or b or c would leave fewer.*`},
		{"a b c", "a a a", 2, `group 1: .*zone a would stop the group.*`},
		{"a b c", "a bf cf", 2, `group 1: .*zone a would stop the group.*`},
		{"a b c", "a b c!", 2, `group 1: .*zone a or b would leave fewer.*bring back.*: n3`},
		{"a a b", "a b c", 2, `: .*zone a would leave the metadata service.*spread.*`},
		{"a a b c", "a b c", 2, `: .*zone a would leave the metadata service.*`},
		{"a b c!", "a b c", 2, `: .*zone a or b would leave the metadata service.*bring back.*: m3`},
		{"a b! c!", "a b c", 2, ""},
		{"a b -", "a - -", 2, `: .*have no zone: m3, n2, n3;.*`},
		{"- - -", "a a -", 2, `: .*have no zone: m1, m2, m3, n3;.*\ngroup 1: .*zone a would leave fewer.*`},
	} {
		c := newCluster(t)
		c.placeInZones(tt.voters, tt.nodes)
		c.apply(&raftfsm.ConfigureGroup{GroupID: 1, MinInSync: tt.minInSync})
		var lines []string
		for _, p := range Find(c.Input) {
			if p.Code == "zone_risk" {
				lines = append(lines, p.Subject+": "+p.Summary+"; "+p.Action)
			}
		}
		if got := strings.Join(lines, "\n"); !regexp.MustCompile("^" + tt.want + "$").MatchString(got) {
			t.Errorf("%+v: found %q", tt, got)
		}
	}
}
