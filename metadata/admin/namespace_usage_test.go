package admin

import (
	"maps"
	"testing"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Connections and rates are limited on each node, so the busiest node counts and not the sum.
func TestPercentOfHardLimits(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		made, err := w.client.CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: "acme", Limits: map[string]adminapi.SetLimit{
			"keys": {Hard: 1000}, "connections": {Hard: 10}, "bytes": {Soft: 5}, "value_bytes": {Hard: 5},
		}})
		if err != nil {
			t.Fatal(err)
		}
		for node, use := range map[string]*atollpb.NamespaceUse{"n1": {Keys: 999, Bytes: 9, Connections: 4}, "n2": {Keys: 2000, Connections: 8}} {
			use.NamespaceId = made.Namespace.ID
			w.reports = append(w.reports, control.Report{Live: true, NodeReport: &atollpb.NodeReport{NodeId: node, Incarnation: "i1", NamespaceUses: []*atollpb.NamespaceUse{use}}})
		}
		one, err := w.client.Namespace(t.Context(), "acme")
		if err != nil {
			t.Fatal(err)
		}
		list, err := w.client.Namespaces(t.Context(), adminapi.WithUsage())
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range []adminapi.Namespace{one, list[len(list)-1]} {
			if n.Usage == nil || !maps.Equal(n.Usage.PercentOfHard, map[string]uint64{"connections": 80, "keys": 99}) {
				t.Errorf("%s: %+v", n.Name, n.Usage)
			}
		}
	})
}
