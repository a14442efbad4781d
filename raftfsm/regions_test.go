package raftfsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/feature"
	grouprules "github.com/atolldb/atoll/rpc/group"
)

// registrationInRegion returns the command that registers a metadata node if the id begins with m, and otherwise a data node.
func registrationInRegion(state *State, id, name string) Command {
	name = state.RegionForCommand(id, name)
	if !strings.HasPrefix(id, "m") {
		return &RegisterNode{NodeID: id, Incarnation: "i", RESPAddr: id + ":1", ClusterAddr: id + ":2", NewHistoryID: "h", FormatVersion: state.Format(), Boot: "b", Region: name}
	}
	nodes := []MetadataNode{{ID: id, Incarnation: "i", ClusterAddr: id + ":2", Region: name}}
	for _, n := range state.Cluster().MetadataNodes {
		if n.Id != id {
			nodes = append(nodes, MetadataNode{ID: n.Id, Incarnation: n.Incarnation, ClusterAddr: n.ClusterAddr, Region: n.Region})
		}
	}
	return &SetMetadataNodes{ExpectedRevision: state.Cluster().ModifiedRevision, Nodes: nodes}
}

func TestRegionsOfRegistrations(t *testing.T) {
	cases := []struct {
		format        uint64
		registrations string // Each is ID=REGION.
		refusal       string // Of the last registration.
		regions       string // The active one is first.
	}{
		{5, "a= b=", "", "default"},
		{5, "a= b=west m7=west c=", "", "default west"},
		{5, "a= b= a=east b= b=east a= c=", "", "east"},
		{5, "a= b=west m7= m7=east a=east", "", "east west"},
		{5, "a= b=west a=west", "can't change its region", "default west"},
		{5, "a= b=west b=", "--region west", "default west"},
		{5, "m7=west m7=north", "--region west", "default west"},
		{5, "a= b= a=east b=north", "--region east", "east"},
		{5, "a= b=default a=east", "--region default", "default"},
		{5, "a= a=east b=west c=", "has no region", "east west"},
		{5, "a=west", "waits until group 1 has a node", "default"},
		{5, "a= b=<west>", "region", "default"},
		{4, "a= a=east m7= m7=east", "", "default"},
		{4, "a= b=west", "format version 5", "default"},
		{4, "m7=west", "format version 5", "default"},
	}
	for _, c := range cases {
		t.Run(c.registrations, func(t *testing.T) {
			m := clusterOf(t, c.format)
			steps := strings.Fields(c.registrations)
			for i, step := range steps {
				id, name, _ := strings.Cut(step, "=")
				command := registrationInRegion(m.State(), id, name)
				if i < len(steps)-1 || c.refusal == "" {
					m.do(command)
				} else if _, _, refusal := m.State().DryRun(command, 1); refusal == nil || !strings.Contains(refusal.Message, c.refusal) {
					t.Errorf("the refusal is %v, want %q", refusal, c.refusal)
				}
			}
			want := strings.Fields(c.regions)
			active := region.Active(m.State().Cluster())
			if got := m.State().Regions(); !slices.Equal(got, want) || active != want[0] {
				t.Errorf("the regions are %v, and %s is active; want %v", got, active, want)
			}
		})
	}
}

func TestStandbyStaysOutOfTheInSyncSet(t *testing.T) {
	m := clusterOf(t, 5)
	m.do(registrationInRegion(m.State(), "a", ""))
	change := func(kind grouprules.Kind, id string) Command {
		r, _ := grouprules.RecordOf(m.State().Group(1))
		return &ChangeGroup{GroupID: 1, Change: grouprules.Change{Kind: kind, Revision: r.Revision, Member: memberIn(r, id)}}
	}
	for range 2 { // The second registration is a restart.
		m.do(registrationInRegion(m.State(), "b", "west"))
		for _, c := range []Command{change(grouprules.Add, "b"), change(grouprules.Lead, "b"), &BeginPromotion{Target: "b"}, &ConfigureGroup{GroupID: 1, MinInSync: 2}} {
			if _, _, refusal := m.State().DryRun(c, 1); refusal == nil {
				t.Errorf("%+v is accepted", c)
			}
		}
	}
}

func TestStandbyLeavesASetThatCanSpareIt(t *testing.T) {
	for name, spare := range map[string]func(switchingGroup){
		"an active node returns":   func(g switchingGroup) { g.changeMember(grouprules.Add, "b") },
		"min-insync is lowered":    func(g switchingGroup) { g.do(&ConfigureGroup{GroupID: 1, MinInSync: 1}) },
		"the lost node is removed": func(g switchingGroup) { g.do(&RemoveNode{ID: "b"}) },
	} {
		t.Run(name, func(t *testing.T) {
			g := switchingGroup{machine: clusterOf(t, feature.Regions.Format()), test: t}
			g.do(registrationInRegion(g.State(), "a", ""))
			g.do(registrationInRegion(g.State(), "b", ""))
			g.do(registrationInRegion(g.State(), "x", "west"))
			g.changeMember(grouprules.Add, "b")
			g.do(&ForcePromotion{Target: "x", NewHistoryID: "h2"})
			g.changeMember(grouprules.Add, "a")
			g.changeMember(grouprules.Lead, "a")
			if got := g.State().Group(1).InSync; !slices.Equal(got, []string{"a", "x"}) {
				t.Fatalf("while min_insync needs the standby, the set is %v", got)
			}
			spare(g)
			if got := g.State().Group(1).InSync; slices.Contains(got, "x") {
				t.Errorf("the set is still %v", got)
			}
		})
	}
}
