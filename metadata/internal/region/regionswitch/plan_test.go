package regionswitch

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/voting/suffrage"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// readyGroup has the in-sync nodes x and y in the destination, and its primary a elsewhere.
func readyGroup(id uint32) observedGroup {
	g := observedGroup{id: id, destination: "west", leaderView: &control.GroupState{}, reports: map[string]control.Report{}}
	for _, name := range []string{"x", "y", "a"} {
		m := group.Member{Node: name}
		g.record.Primary = m
		g.record.Nodes = append(g.record.Nodes, group.Node{Member: m})
		g.record.InSync = append(g.record.InSync, m)
		g.leaderView.Members = append(g.leaderView.Members, &atollpb.MemberState{Member: m.Proto(), Contact: atollpb.Contact_CONTACT_ANSWERS})
	}
	g.record.MinInSync = 2
	g.nodes = g.record.Nodes[:2]
	return g
}

func switchingCluster(aborting bool) *atollpb.ClusterInfo {
	return &atollpb.ClusterInfo{Regions: &atollpb.Regions{Switching: &atollpb.RegionSwitch{Target: "west", Aborting: aborting}}}
}

func withStandby(report *atollpb.StandbyReport) func(*observedGroup) {
	return func(g *observedGroup) {
		g.nodes[0].Standby = true
		g.record.InSync = g.record.InSync[1:]
		g.reports["a"] = control.Report{NodeReport: &atollpb.NodeReport{Standbys: []*atollpb.StandbyReport{report}}}
	}
}

func TestObstacleOfOneGroupHoldsBackAll(t *testing.T) {
	for want, spoil := range map[string]func(*observedGroup){
		"x doesn't answer":       func(g *observedGroup) { g.leaderView.Members[0].Contact = atollpb.Contact_CONTACT_SILENT },
		"node a, doesn't answer": func(g *observedGroup) { g.leaderView.Members[2].Member.Boot = "next" },
		"x is draining":          func(g *observedGroup) { g.nodes[0].Draining = true },
		"x is shutting down":     func(g *observedGroup) { g.leaderView.Members[0].Stopping = true },
		"its disk is full":       func(g *observedGroup) { g.leaderView.Members[0].Unfit = "its disk is full" },
		"x is in a full sync": func(g *observedGroup) {
			g.reports["x"] = control.Report{NodeReport: &atollpb.NodeReport{Syncing: true}}
		},
		"x is not in sync":         func(g *observedGroup) { g.record.InSync[0].Boot = "former" },
		"(0, and min-insync is 2)": func(g *observedGroup) { g.nodes = nil },
		"is halted":                func(g *observedGroup) { g.record.Witness = "x" },
		"x is 6s behind":           withStandby(&atollpb.StandbyReport{NodeId: "x", Connected: true, LagMs: new(int64(6000))}),
		"x doesn't follow":         withStandby(&atollpb.StandbyReport{NodeId: "x", LagMs: new(int64(0))}),
		"primary to register":      func(g *observedGroup) { *g = observedGroup{} },
		"never to lead": func(g *observedGroup) {
			g.nodes[0].Follows = true
			g.nodes[1].Follows = true
		},
	} {
		groups := []observedGroup{readyGroup(1), readyGroup(2)}
		groups[0].nodes[0].Follows = true
		spoil(&groups[1])
		next := planRound(switchingCluster(false), groups, nil)
		if !strings.Contains(next.WaitsFor, want) || len(next.switchovers) > 0 {
			t.Errorf("the plan is %+v, want it to wait with %q", next, want)
		}
		next = planRound(switchingCluster(true), groups, nil)
		if got := fmt.Sprint(next.switchovers); got != "[{1 [y]}]" {
			t.Errorf("%s: an abort has the switchovers %s", want, got)
		}
	}
}

func TestSwitchEndsAfterTheVotesHaveMoved(t *testing.T) {
	g := readyGroup(1)
	g.record.Primary = g.nodes[0].Member
	for _, c := range []struct {
		servers []suffrage.Server
		want    string
	}{
		{[]suffrage.Server{{Votes: true}}, "<nil> region west has no metadata node"},
		{[]suffrage.Server{{Votes: true}, {Wanted: true}}, "<nil> region west has too few"},
		{[]suffrage.Server{{Votes: true}, {Wanted: true, Current: true}}, "*raftfsm.MoveRegionVotes"},
		{[]suffrage.Server{{}, {Wanted: true, Current: true, Votes: true}}, "*raftfsm.FinishRegionSwitch"},
	} {
		next := planRound(switchingCluster(false), []observedGroup{g}, func() []suffrage.Server { return c.servers })
		if got := fmt.Sprintf("%T %s", next.command, next.WaitsFor); !strings.HasPrefix(got, c.want) {
			t.Errorf("with %+v, the plan is %q, want %q", c.servers, got, c.want)
		}
	}
}
