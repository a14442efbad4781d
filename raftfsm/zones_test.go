package raftfsm

import (
	"errors"
	"testing"
)

func registrationsIn(state *State, zone string) []Command {
	return []Command{
		&RegisterNode{NodeID: "n1", Incarnation: "i1", RESPAddr: "n1:1", ClusterAddr: "n1:2", NewHistoryID: "h", FormatVersion: state.Format(), Boot: "b", Zone: zone},
		&SetMetadataNodes{ExpectedRevision: state.Cluster().ModifiedRevision, Nodes: []MetadataNode{{ID: "m9", Incarnation: "i1", ClusterAddr: "m9:1", Zone: zone}}},
	}
}

func TestZonesNeedFormat5(t *testing.T) {
	for format, want := range map[uint64]string{4: "", 5: "a"} {
		m := clusterOf(t, format)
		for _, c := range registrationsIn(m.State(), "a") {
			if _, err := m.Encode(Proposal{Command: c}); errors.Is(err, &Error{Code: CodeUpgradePending}) != (want == "") {
				t.Errorf("%T at format version %d: %v", c, format, err)
			}
		}
		for _, zone := range []string{"", "b", "a"} {
			for _, c := range registrationsIn(m.State(), m.State().ZoneForCommand(zone)) {
				m.do(c)
			}
		}
		data, meta := m.State().Node("n1").Zone, m.State().Cluster().MetadataNodes[0].Zone
		if data != want || meta != want {
			t.Errorf("format version %d: the zones are %q and %q, want %q", format, data, meta, want)
		}
	}
}

func TestInvalidZoneIsRefused(t *testing.T) {
	state := clusterOf(t, 5).State()
	for _, c := range registrationsIn(state, "a\r\nrole:master") {
		if _, _, refusal := state.DryRun(c, 1); refusal == nil || refusal.Field != "zone" {
			t.Errorf("%T: %v", c, refusal)
		}
	}
}
