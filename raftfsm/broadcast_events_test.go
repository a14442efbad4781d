package raftfsm

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/internal/feature"
)

// Both ways to a later format version keep the delivery of keyspace events for the namespaces that already have shards.
func TestUpgradeKeepsEventBroadcast(t *testing.T) {
	upgrades := map[string]func(*testing.T, *machine) *machine{
		"rolling": func(_ *testing.T, m *machine) *machine {
			state := m.State()
			m.do(&RaiseFormat{Version: feature.LocalEvents.Format(), ClusterRevision: state.Cluster().ModifiedRevision, Nodes: []AskedNode{AskedOf(state.Node("a"))}})
			return m
		},
		"from a save": fromSave,
	}
	for name, upgrade := range upgrades {
		t.Run(name, func(t *testing.T) {
			m := clusterOf(t, feature.LocalEvents.Format()-1)
			m.do(joins("a", 0))
			plain := m.do(&CreateNamespace{Name: "plain"}).NamespaceID
			sharded := m.do(&CreateNamespace{Name: "sharded", Shards: m.reserveShards(1, 1)}).NamespaceID

			m = upgrade(t, m)
			if m.State().Namespace(plain).BroadcastEvents || !m.State().Namespace(sharded).BroadcastEvents {
				t.Errorf("only the sharded namespace must broadcast: %v", slices.Collect(m.State().AllNamespaces()))
			}
			m.do(&UpdateNamespace{ID: sharded, BroadcastEvents: Off})
			if m.State().Namespace(sharded).BroadcastEvents {
				t.Error("the broadcast can't be turned off")
			}
		})
	}
}

func TestNewShardsDoNotBroadcastEvents(t *testing.T) {
	m := withSecondGroup(t)
	id := m.do(&CreateNamespace{Name: "sharded", Shards: m.reserveShards(1, 2)}).NamespaceID
	if fromSave(t, m).State().Namespace(id).BroadcastEvents {
		t.Error("the namespace broadcasts after a restore")
	}
}

// fromSave returns a new cluster that has begun with the view of m.
func fromSave(t *testing.T, m *machine) *machine {
	t.Helper()
	f, err := FromView(slices.Values(viewOf(m.State())))
	if err != nil {
		t.Fatal(err)
	}
	restored := &machine{FSM: f, t: t, index: m.index + 100}
	command := saveCommand()
	command.FormatVersion = feature.LocalEvents.Format()
	restored.do(command)
	return restored
}
