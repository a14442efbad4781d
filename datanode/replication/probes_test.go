package replication

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// healthyProbeState returns the state of a node in a group of a, b and c, whose primary is a.
func healthyProbeState(node string) ProbeState {
	s := ProbeState{
		self: group.Member{Node: node}, hasRecord: true, Primary: node == "a", hearsPrimary: true, hearsMetadata: true,
		record: group.Record{Primary: group.Member{Node: "a"}, MinInSync: 2, Failover: group.On},
	}
	for _, id := range []string{"a", "b", "c"} {
		s.record.InSync = append(s.record.InSync, group.Member{Node: id})
		s.record.Nodes = append(s.record.Nodes, group.Node{Member: group.Member{Node: id}})
		s.roster = append(s.roster, &atollpb.RosterEntry{NodeId: id, Serving: true})
	}
	return s
}

func TestProbeState(t *testing.T) {
	for _, c := range []struct {
		name, node    string
		change        func(*ProbeState)
		unready, stop string // Parts of the reasons; empty for none.
	}{
		{"healthy primary", "a", func(*ProbeState) {}, "", ""},
		{"healthy replica", "b", func(*ProbeState) {}, "", ""},
		{"no lease", "a", func(s *ProbeState) { s.leaseExpired, s.hearsMetadata = true, false }, "cut off", "doesn't answer"},
		{"no metadata service", "b", func(s *ProbeState) { s.hearsMetadata = false }, "", "metadata service doesn't answer"},
		{"no primary", "b", func(s *ProbeState) { s.hearsPrimary = false }, "", "primary doesn't answer"},
		{"neither", "b", func(s *ProbeState) { s.hearsPrimary, s.hearsMetadata = false, false }, "cut off", "doesn't answer"},
		{"out of sync", "c", func(s *ProbeState) { s.record.InSync = s.record.InSync[:2] }, "not in sync", ""},
		{"other out of sync", "b", func(s *ProbeState) { s.record.InSync = s.record.InSync[:2] }, "", "in-sync members would be 1"},
		{"other silent", "b", func(s *ProbeState) { s.roster[2].Serving = false }, "", "in-sync members would be 1"},
		{"other stopping", "b", func(s *ProbeState) { s.roster[2].Stopping = true }, "", "in-sync members would be 1"},
		{"other rebooted", "a", func(s *ProbeState) { s.record.Nodes[2].Boot = "new" }, "", "in-sync members would be 1"},
		{"rebooted", "b", func(s *ProbeState) { s.self.Boot, s.record.Nodes[1].Boot = "new", "new" }, "not in sync", ""},
		{"min-insync 1", "b", func(s *ProbeState) { s.record.InSync, s.record.MinInSync = s.record.InSync[:2], 1 }, "", ""},
		{"draining", "b", func(s *ProbeState) { s.record.Nodes[1].Draining = true }, "draining", ""},
		{"failover off", "a", func(s *ProbeState) { s.record.Failover = group.Off }, "", "no other node would take over"},
		{"no successor", "a", func(s *ProbeState) { s.record.Nodes[1].Follows, s.record.Nodes[2].Follows = true, true }, "", "no other node would take over"},
		{"successor of a stopping primary", "b", func(s *ProbeState) {
			s.record.MinInSync, s.roster[0].Stopping, s.record.Nodes[2].Follows = 1, true, true
		}, "", "needed to replace it"},
		{"other successor of a stopping primary", "b", func(s *ProbeState) { s.record.MinInSync, s.roster[0].Stopping = 1, true }, "", ""},
		{"legacy primary", "a", func(s *ProbeState) { s.hasRecord, s.record = false, group.Record{} }, "", "no failover"},
		{"legacy replica", "b", func(s *ProbeState) { s.hasRecord, s.record = false, group.Record{} }, "", ""},
	} {
		s := healthyProbeState(c.node)
		c.change(&s)
		check := func(what string, err error, want string) {
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %s returns %v, want %q", c.name, what, err, want)
			}
		}
		check("Ready", s.Ready(), c.unready)
		check("SafeToStop", s.SafeToStop(), c.stop)
	}
}
