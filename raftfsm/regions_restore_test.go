package raftfsm

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/region"
)

func TestRestoreChoosesTheActiveRegion(t *testing.T) {
	const refused = ""
	for _, c := range []struct{ first, standby, given, want string }{
		{"", "", "", region.Default},
		{"", "", "east", "east"},
		{"east", "", "", "east"},
		{"east", "", "west", refused},
		{"east", "west", "", refused},
		{"east", "west", "north", refused},
		{"east", "west", "east", "east"},
		{"east", "west", "west", "west"},
		{"", "west", "east", refused},
		{"", "west", region.Default, region.Default},
	} {
		t.Run(c.first+","+c.standby+","+c.given, func(t *testing.T) {
			m := newMachine(t)
			start := initCluster()
			start.MetadataNode.Region = c.first
			m.do(start)
			m.do(registers("a", "1"))
			second := registers("b", "1")
			second.Region = c.standby
			m.do(second)
			regions := m.State().Regions()

			restore := restoreCommand()
			restore.MetadataNode.Region = c.given
			if c.want == refused {
				m.refused(CodePrecondition, restore)
				return
			}
			m.do(restore)
			after := m.State().Regions()
			if active := region.Active(m.State().Cluster()); active != c.want {
				t.Errorf("the active region is %s", active)
			}
			if len(after) != len(regions) || !slices.Contains(after, c.want) {
				t.Errorf("the regions %v have become %v", regions, after)
			}
		})
	}
}
