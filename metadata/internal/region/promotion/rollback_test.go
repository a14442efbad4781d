package promotion

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestOlderVoters(t *testing.T) {
	const revision = 20
	for _, c := range []struct {
		name           string
		current, older string // The nodes that answer.
		change         func(*atollpb.ClusterInfo, map[string]*atollpb.SuccessionVote)
		want           int
	}{
		{name: "all voters", current: "e", older: "w1 w2 w3", want: 3},
		{name: "a majority", current: "w3", older: "w1 w2", want: 2},
		{name: "a minority", current: "e w2", older: "w1"},
		{name: "the standby", current: "w1", older: "e w2"},
		{name: "with a leader", current: "e", older: "w1 w2", change: func(_ *atollpb.ClusterInfo, logs map[string]*atollpb.SuccessionVote) {
			logs["w1"].Leader = "w2"
		}},
		{name: "before a promotion", current: "e", older: "w1 w2", change: func(_ *atollpb.ClusterInfo, logs map[string]*atollpb.SuccessionVote) {
			logs["w1"].LogId = "former"
		}},
		{name: "amid a switch", current: "e", older: "w1 w2 w3", change: beginSwitchToWest, want: 3},
		{name: "amid a switch, without the former voter", older: "w1 w2 w3", change: beginSwitchToWest},
	} {
		cluster := &atollpb.ClusterInfo{MetadataHistoryId: "log", Regions: &atollpb.Regions{First: "east", Active: "west"}}
		for id, name := range map[string]string{"e": "east", "w1": "west", "w2": "west", "w3": "west"} {
			cluster.MetadataNodes = append(cluster.MetadataNodes, &atollpb.MetadataNode{Id: id, ClusterAddr: id, Region: name})
		}
		logs := map[string]*atollpb.SuccessionVote{}
		for id := range strings.FieldsSeq(c.current) {
			logs[id] = &atollpb.SuccessionVote{Node: id, LogId: "log", LastIndex: revision}
		}
		for id := range strings.FieldsSeq(c.older) {
			logs[id] = &atollpb.SuccessionVote{Node: id, LogId: "log", LastIndex: revision - 1}
		}
		if c.change != nil {
			c.change(cluster, logs)
		}
		if older := findOlderVoters(cluster, revision, logs); len(older) != c.want {
			t.Errorf("%s: the older voters are %v, want %d", c.name, older, c.want)
		}
	}
}

func beginSwitchToWest(cluster *atollpb.ClusterInfo, _ map[string]*atollpb.SuccessionVote) {
	cluster.Regions.Active = "east"
	cluster.Regions.Switching = &atollpb.RegionSwitch{Target: "west", TargetVotes: true}
}
