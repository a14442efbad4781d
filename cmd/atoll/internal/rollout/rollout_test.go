package rollout

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// healthy returns a cluster of the release "old", in which d1 is the primary, m1 leads, and m2 answers.
func healthy() *Observation {
	o := &Observation{Cluster: adminapi.Cluster{LeaderID: "m1", NodeID: "m2"}, Voters: map[string]adminapi.NodeProgram{}, ReportAgeMax: time.Second}
	g := adminapi.GroupStatus{Group: adminapi.Group{ID: 1, Primary: "d1", Replicas: []string{"d2", "d3"}, MinInSync: 2}}
	for _, n := range []string{"1", "2", "3"} {
		o.Cluster.Voters = append(o.Cluster.Voters, adminapi.Voter{ID: "m" + n})
		o.Voters["m"+n] = adminapi.NodeProgram{Version: "old", Live: true}
		o.Nodes = append(o.Nodes, adminapi.Node{ID: "d" + n, Version: "old", Live: true, Report: &adminapi.NodeReport{State: "serving"}})
		g.Members = append(g.Members, adminapi.GroupMember{ID: "d" + n, InSync: true, BehindMs: new(int64)})
	}
	o.Nodes[0].Role = "primary"
	o.Groups = append(o.Groups, g)
	return o
}

func TestOrder(t *testing.T) {
	o := healthy()
	for _, tt := range []struct{ install, order string }{{"new", "d2 d3 m2 m3 d1 m1"}, {"old", "d2 d3 m3 d1 m1 m2"}} {
		for _, want := range append(strings.Fields(tt.order), "") {
			step, err := o.Next(Goal{Version: "new", Back: tt.install == "old"})
			if err != nil || step.Node != want || len(step.Warnings) > 0 {
				t.Fatalf("towards %s: got %+v, %v, want %q", tt.install, step, err, want)
			}
			if i := slices.IndexFunc(o.Nodes, func(n adminapi.Node) bool { return n.ID == want }); i >= 0 {
				o.Nodes[i].Version = tt.install
			} else if want != "" {
				o.Voters[want] = adminapi.NodeProgram{Version: tt.install, Live: true}
			}
		}
	}
	delete(o.Voters, "m3")
	if _, err := o.Next(Goal{Version: "old"}); err == nil {
		t.Error("the goal is reached, although the release of m3 is unknown")
	}
}

func TestWaits(t *testing.T) {
	for want, change := range map[string]func(*Observation){
		"m3 doesn't answer":    func(o *Observation) { o.Cluster.Voters[2].Live = new(false) },
		"m1 doesn't answer":    func(o *Observation) { o.Voters["m1"] = adminapi.NodeProgram{} },
		"d2 is down":           func(o *Observation) { o.Nodes[1].Live = false },
		"d1 has not reported":  func(o *Observation) { o.Nodes[0].Report = nil },
		"d3 has not reported":  func(o *Observation) { o.Nodes[2].Report.AgeMs = 1500 },
		"d3 is syncing":        func(o *Observation) { o.Nodes[2].Report.State = "syncing" },
		"has no primary":       func(o *Observation) { o.Groups[0].Stuck = "no promises" },
		"changing its primary": func(o *Observation) { o.Groups[0].Promotion = &adminapi.Promotion{} },
		"d3 is drained":        func(o *Observation) { o.Groups[0].Members[2].Draining = true },
		"d3 is not in sync":    func(o *Observation) { o.Groups[0].Members[2].InSync = false },
		"d1 is not in sync":    func(o *Observation) { o.Groups[0].Members[0].Restarted = true },
		"d2 is catching up":    func(o *Observation) { o.Groups[0].Members[1].BehindMs = nil },
		"d3 is catching up":    func(o *Observation) { *o.Groups[0].Members[2].BehindMs = 5000 },
	} {
		o := healthy()
		change(o)
		for _, back := range []bool{false, true} {
			step, err := o.Next(Goal{Version: "new", Back: back})
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %+v, %v, want %q", step, err, want)
			}
		}
	}
}

func TestDrainedNodeOfASmallGroup(t *testing.T) {
	o := healthy()
	o.Nodes[2].Draining = true
	o.Groups[0].Members[2] = adminapi.GroupMember{ID: "d3", Draining: true}
	o.Groups[0].MinInSync = 3
	step, err := o.Next(Goal{Version: "new"})
	if err != nil || step.Node != "d3" || !strings.Contains(strings.Join(step.Warnings, ""), "min-insync is 3") {
		t.Errorf("got %+v, %v", step, err)
	}
}

func TestStandbys(t *testing.T) {
	o := healthy()
	o.Cluster.NonVoters = []adminapi.Voter{{ID: "wm"}}
	o.Voters["wm"] = adminapi.NodeProgram{Version: "old", Live: true}
	o.Nodes[2].Standby = true
	o.Groups[0].Standbys = []string{"d3"}
	o.Groups[0].Members[2] = adminapi.GroupMember{ID: "d3", Standby: true, BehindMs: new(int64(1500))}
	wantNext := func(node string, warnings int) {
		t.Helper()
		step, err := o.Next(Goal{Version: "new"})
		if step.Node != node || len(step.Warnings) != warnings {
			t.Errorf("got %+v, %v, want %q with %d warnings", step, err, node, warnings)
		}
	}
	wantNext("d3", 0)
	o.Nodes[2].Version = "new"
	wantNext("wm", 0)
	o.Voters["wm"] = adminapi.NodeProgram{Version: "new", Live: true}
	wantNext("d2", 1) // The standby doesn't count towards min-insync.
	o.Groups[0].Members[2].BehindMs = new(int64(60_000))
	wantNext("", 0)
}
