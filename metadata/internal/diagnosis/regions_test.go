package diagnosis

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/region/regionstatus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// twoRegions adds the healthy standby region west to a cluster. It has the data nodes w1 and w2, and the metadata node wm.
type twoRegions struct {
	*cluster
	w1, w2     *control.Report
	row1, row2 *atollpb.StandbyReport // What the primary reports about w1 and w2.
}

func newTwoRegions(t *testing.T) *twoRegions {
	c := &twoRegions{cluster: newCluster(t)}
	c.row1 = c.addStandby("w1", "west")
	c.row2 = c.addStandby("w2", "west")
	c.n1 = &c.Reports[0]
	c.n2 = &c.Reports[1]
	c.w1 = &c.Reports[2]
	c.w2 = &c.Reports[3]
	c.addNonVoter("wm", "west")
	return c
}

func (c *twoRegions) addStandby(id, region string) *atollpb.StandbyReport {
	c.apply(&raftfsm.RegisterNode{
		NodeID: id, Incarnation: "i1", RESPAddr: id + ":1", ClusterAddr: id + ":2", NewHistoryID: "h1", FormatVersion: rpc.FormatNewest, Boot: "b1", Region: region,
	})
	c.Reports = append(c.Reports, control.Report{Live: true, NodeReport: &atollpb.NodeReport{
		NodeId: id, Incarnation: "i1", State: atollpb.NodeState_NODE_STATE_SERVING, Health: &atollpb.DataHealth{Following: true},
	}})
	row := &atollpb.StandbyReport{NodeId: id, Connected: true, LagMs: new(int64(200))}
	c.n1.Standbys = append(c.n1.Standbys, row)
	return row
}

func (c *twoRegions) addNonVoter(id, region string) {
	var nodes []raftfsm.MetadataNode
	for _, n := range c.State.Cluster().MetadataNodes {
		nodes = append(nodes, raftfsm.MetadataNode{ID: n.Id, Incarnation: n.Incarnation, ClusterAddr: n.ClusterAddr, Region: n.Region})
	}
	nodes = append(nodes, raftfsm.MetadataNode{ID: id, Incarnation: "i1", ClusterAddr: id + ":2", Region: region})
	c.apply(&raftfsm.SetMetadataNodes{Nodes: nodes, ExpectedRevision: c.State.Cluster().ModifiedRevision})
	c.Voters = append(c.Voters, Voter{ID: id, NonVoter: true, Reached: true, Health: &atollpb.MetadataHealth{}})
}

func disconnect(rows ...*atollpb.StandbyReport) {
	for _, row := range rows {
		row.Connected = false
		row.LagMs = new(time.Minute.Milliseconds())
	}
}

func (c *twoRegions) cutOff() {
	disconnect(c.row1, c.row2)
	c.w1.Live = false
	c.w2.Live = false
	c.Voters[3].Reached = false
}

func (c *twoRegions) beginSwitch(ago time.Duration) {
	c.began = c.Now.Add(-ago)
	c.apply(&raftfsm.BeginRegionSwitch{Target: "west"})
}

func TestRegionProblems(t *testing.T) {
	for _, tt := range []struct {
		name           string
		fault          func(*twoRegions)
		codes, summary string // The summary is a part of the last problem's.
	}{
		{"healthy", func(*twoRegions) {}, "", ""},
		{"one voter and one non-voter", func(c *twoRegions) { c.Voters = c.Voters[2:] }, "", ""},
		{"two voters and one non-voter", func(c *twoRegions) { c.Voters = c.Voters[1:] }, "two_metadata_nodes", ""},
		{"only a standby has a zone", func(c *twoRegions) { c.Voters[3].Zone = "a" }, "", ""},
		{"a single active node", func(c *twoRegions) {
			c.apply(&raftfsm.RemoveNode{ID: "n2"})
			c.apply(&raftfsm.ConfigureGroup{GroupID: 1, MinInSync: 1})
		}, "", ""},
		{"cut off", (*twoRegions).cutOff, "standby_unreachable", "the last 1m0s"},
		{"cut off for too long", func(c *twoRegions) { c.cutOff(); c.row2.LogGone = true }, "standby_unreachable standby_log_gone", "sync: w2"},
		{"cut off, with a replica down", func(c *twoRegions) { c.cutOff(); c.n2.Live = false }, "node_down standby_unreachable", ""},
		{"one standby down", func(c *twoRegions) { disconnect(c.row1); c.w1.Live = false }, "node_down", ""},
		{"the non-voter down", func(c *twoRegions) { c.Voters[3].Reached = false }, "metadata_node_down", ""},
		{"a lagging group", func(c *twoRegions) { disconnect(c.row1, c.row2) }, "standby_lagging", "group 1 is 1m0s behind (disconnected)"},
		{"a lagging node", func(c *twoRegions) { disconnect(c.row2) }, "standby_lagging", "node w2 is 1m0s behind"},
		{"no measurement", func(c *twoRegions) { c.n1.Standbys = nil }, "standby_lagging", "group 1 has no known copy"},
		{"a full disk", func(c *twoRegions) { c.w1.Health.DiskFull = true }, "standby_faulty", "disk is full"},
		{"a non-voter's full disk", func(c *twoRegions) { c.Voters[3].Health.DiskFull = true }, "standby_faulty", "disk is full"},
		{"an active node's full disk", func(c *twoRegions) { c.n2.Health.DiskFull = true }, "disk_full", ""},
		{"differing copies", func(c *twoRegions) { c.w1.Health.Differs = "rows differ" }, "copies_differ", ""},
		{"a third region without metadata", func(c *twoRegions) { c.addStandby("x1", "north") }, "standby_no_metadata", ""},
		{"a third region without data", func(c *twoRegions) { c.addNonVoter("xm", "north") }, "standby_missing", "group 1"},
		{"a switch", func(c *twoRegions) { c.beginSwitch(time.Second) }, "", ""},
		{"cut off in a switch", func(c *twoRegions) { c.beginSwitch(time.Second); c.cutOff() }, "region_switch_stuck", "none of its nodes"},
		{"a switch to a region whose nodes were removed", func(c *twoRegions) {
			c.addStandby("x1", "north")
			c.apply(&raftfsm.BeginRegionSwitch{Target: "north"})
			c.apply(&raftfsm.RemoveNode{ID: "x1"})
		}, "region_switch_stuck", "none of its nodes"},
		{"a stuck switch", func(c *twoRegions) { c.beginSwitch(time.Hour) }, "region_switch_stuck", "1h0m0s"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newTwoRegions(t)
			tt.fault(c)
			var codes []string
			var summary string
			problems := Find(c.Input)
			for _, p := range problems {
				codes = append(codes, p.Code)
				summary = p.Summary
			}
			if strings.Join(codes, " ") != tt.codes || !strings.Contains(summary, tt.summary) {
				t.Errorf("found %+v, want %q with %q", problems, tt.codes, tt.summary)
			}
		})
	}
}

func TestLagOfARegion(t *testing.T) {
	const unknown = -1
	for _, tt := range []struct {
		name  string
		fault func(*twoRegions)
		state string
		lagMs int64
	}{
		{"the best node counts", func(c *twoRegions) { disconnect(c.row1) }, "following", 200},
		{"a node without a copy is not the best", func(c *twoRegions) { disconnect(c.row1); c.row2.LagMs = nil }, "disconnected", 60_000},
		{"a first sync", func(c *twoRegions) { c.n1.Standbys = nil; c.w1.Syncing = true }, "syncing", unknown},
		{"a stale report ages", func(c *twoRegions) { c.n1.Live = false; c.n1.Age = time.Minute }, "unknown", 60_200},
		{"the standby's own report", func(c *twoRegions) {
			c.n1.Live = false
			c.w1.Standbys = []*atollpb.StandbyReport{{NodeId: "w1", LagMs: new(int64(900))}}
		}, "disconnected", 900},
	} {
		c := newTwoRegions(t)
		tt.fault(c)
		west := regionstatus.Describe(c.State, regionstatus.Reports{"n1": *c.n1, "w1": *c.w1, "w2": *c.w2}, nil)[1]
		lagMs := int64(unknown)
		if west.LagMs != nil {
			lagMs = *west.LagMs
		}
		if west.Groups[0].State != tt.state || lagMs != tt.lagMs {
			t.Errorf("%s: %s and %d ms behind, want %s and %d ms", tt.name, west.Groups[0].State, lagMs, tt.state, tt.lagMs)
		}
	}
}

func TestOrphanHasItsPrimaryInNoRegion(t *testing.T) {
	record, _ := group.RecordOf(newCluster(t).State.Group(1))
	orphan := &atollpb.Group{}
	record.Orphan(100).WriteProto(orphan)
	got := regionstatus.Reports{}.CopyOn(orphan, orphan.Primary)
	if got.State != "unknown" || got.LagMs != nil {
		t.Errorf("the former primary's copy is %+v", got)
	}
}
