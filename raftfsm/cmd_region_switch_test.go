package raftfsm

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/feature"
	grouprules "github.com/atolldb/atoll/rpc/group"
)

// switchingGroup is a group that is being switched from the default region to west.
type switchingGroup struct {
	*machine
	test     *testing.T
	revision uint64
}

// beginSwitch returns a group with all these nodes in sync.
func beginSwitch(t *testing.T, east, west []string) switchingGroup {
	g := switchingGroup{machine: clusterOf(t, feature.Regions.Format()), test: t}
	for _, id := range east {
		g.do(registrationInRegion(g.State(), id, ""))
		g.changeMember(grouprules.Add, id)
	}
	for _, id := range west {
		g.do(registrationInRegion(g.State(), id, "west"))
	}
	g.revision = g.do(&BeginRegionSwitch{Target: "west"}).Revision
	for _, id := range west {
		g.changeMember(grouprules.Add, id)
	}
	return g
}

func (g switchingGroup) changeMember(kind grouprules.Kind, id string) {
	record := recordIn(g.test, g.machine)
	g.do(&ChangeGroup{GroupID: 1, Change: grouprules.Change{Kind: kind, Revision: record.Revision, Member: memberIn(record, id)}})
}

func TestSwitchEndsOnlyWhenGroupsCanSpareTheOldRegion(t *testing.T) {
	for name, interfere := range map[string]func(switchingGroup){
		"failover back":   func(g switchingGroup) { g.changeMember(grouprules.Lead, "b") },
		"switchover back": func(g switchingGroup) { g.do(&BeginPromotion{Target: "a"}) },
		"member left":     func(g switchingGroup) { g.changeMember(grouprules.Remove, "y") },
		"node removed":    func(g switchingGroup) { g.do(&RemoveNode{ID: "y"}) },
		"min-insync rose": func(g switchingGroup) { g.do(&ConfigureGroup{GroupID: 1, MinInSync: 3}) },
		"member rebooted": func(g switchingGroup) {
			c := registrationInRegion(g.State(), "y", "west").(*RegisterNode)
			c.Boot = "next"
			g.do(c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := beginSwitch(t, []string{"a", "b"}, []string{"x", "y"})
			g.changeMember(grouprules.Lead, "x")
			finish := &FinishRegionSwitch{SwitchRevision: g.revision}
			if _, _, refusal := g.State().DryRun(finish, 1); refusal != nil {
				t.Fatal(refusal)
			}
			interfere(g)
			g.refused(CodePrecondition, finish)
		})
	}
}

func TestAutomaticMinInSyncCountsOneRegion(t *testing.T) {
	for _, west := range [][]string{{"x"}, {"x", "y"}} {
		g := beginSwitch(t, []string{"a"}, west)
		g.changeMember(grouprules.Lead, "x")
		g.do(&FinishRegionSwitch{SwitchRevision: g.revision})
		record := recordIn(t, g.machine)
		if !slices.Equal(g.State().Group(1).InSync, west) || record.MinInSync != len(west) {
			t.Errorf("after a switch to %v, the record is %+v", west, record)
		}
	}
}

func TestAbortOutdatesTheStepsOfASwitch(t *testing.T) {
	g := beginSwitch(t, []string{"a"}, []string{"x"})
	g.do(&BeginRegionSwitch{Target: "west"})
	g.do(&BeginPromotion{Target: "x"})
	g.do(&MoveRegionVotes{SwitchRevision: g.revision})
	g.refused(CodePrecondition, &BeginRegionSwitch{Target: region.Default})
	g.refused(CodeNotFound, &AbortRegionSwitch{Target: "north"})

	aborted := g.do(&AbortRegionSwitch{Target: "west"}).Revision
	g.refused(CodeConflict, &MoveRegionVotes{SwitchRevision: g.revision})
	g.refused(CodeConflict, &FinishRegionSwitch{SwitchRevision: g.revision})
	if voting := region.Voting(g.State().Cluster()); voting != region.Default {
		t.Errorf("region %s votes", voting)
	}
	g.do(&RemoveNode{ID: "x"})
	g.do(&AbortRegionSwitch{Target: "west"})
	g.do(&FinishRegionSwitch{SwitchRevision: aborted})
	g.refused(CodePrecondition, &AbortRegionSwitch{Target: region.Default})
}
