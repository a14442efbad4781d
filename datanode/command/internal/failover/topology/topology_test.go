package topology

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestDescribe(t *testing.T) {
	group := &atollpb.Group{Primary: "a", Replicas: []string{"b", "c", "unknown"}, InSync: []string{"a", "b"}}
	nodes := func(id string) *atollpb.Node {
		if id == "unknown" {
			return nil
		}
		return &atollpb.Node{Id: id, RespAddr: id + ":6379"}
	}
	roster := func(ids ...string) (list []*atollpb.RosterEntry) { // A leading ! means that the node is not serving.
		for _, id := range ids {
			id, idle := strings.CutPrefix(id, "!")
			list = append(list, &atollpb.RosterEntry{NodeId: id, Serving: !idle})
		}
		return list
	}
	for _, tt := range []struct {
		name   string
		status Status
		want   string
	}{
		{"all are connected", Status{NodeID: "a", Roster: roster("a", "b", "c")}, "a(self) b c"},
		{"a replica is listed twice", Status{NodeID: "a", Roster: roster("a", "b", "!b", "!c", "c")}, "a(self) b c"},
		{"a replica is missing", Status{NodeID: "a", Roster: roster("a", "c")}, "a(self) b(down)(failed) c"},
		{"but it still reports to the leader", Status{NodeID: "a", Roster: roster("a", "c"), Liveness: &atollpb.Liveness{}}, "a(self) b(down) c"},
		{"no roster yet", Status{NodeID: "a"}, "a(self) b c(down)(failed)"},
		{"the primary is cut off", Status{NodeID: "a", Roster: roster("a", "b", "c"), CutOff: true}, "b c"},
		{"the primary's lease has expired", Status{NodeID: "b", SourceUp: true, Roster: roster("!a", "b", "c")}, "b(self) c"},
		{"the primary is silent", Status{NodeID: "b", SourceUp: true, LagSeconds: 3, Roster: roster("a", "b", "c")}, "a(down) b(self)(down) c(down)"},
		{"the metadata service is silent too", Status{NodeID: "b", ViewAge: time.Minute, Roster: roster("a", "b", "c")}, "b(self)(down) c(down)"},
		{"another group, with an old view", Status{NodeID: "x", ViewAge: time.Minute}, "a b c(down)(failed)"},
		{"another group, as the leader sees it", Status{NodeID: "x", Liveness: &atollpb.Liveness{Down: []string{"b"}}}, "a b(down)(failed) c"},
	} {
		var got []string
		for _, n := range tt.status.Describe(group, nodes, false).Nodes() {
			text := n.Host
			if n.Self {
				text += "(self)"
			}
			if n.Down() {
				text += "(down)"
			}
			if n.Failed {
				text += "(failed)"
			}
			got = append(got, text)
		}
		if got := strings.Join(got, " "); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}
