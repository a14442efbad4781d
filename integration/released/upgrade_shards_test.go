package released

import (
	"strings"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// refusesShards checks that no namespace gets shards while the upgrade waits for some nodes. at is an upgraded metadata node.
func (m *mixed) refusesShards(at *cluster.Process, waitsFor []string) {
	m.t.Helper()
	_, create := at.Admin().CreateNamespace(m.t.Context(), adminapi.CreateNamespace{Name: "sharded", Shards: 2})
	_, reshard := at.Admin().ReshardNamespace(m.t.Context(), "tenant", adminapi.ReshardNamespace{Shards: 2, Confirm: true})
	for what, err := range map[string]error{"a new namespace with shards": create, "a reshard": reshard} {
		if err == nil || !strings.Contains(err.Error(), "it waits for "+strings.Join(waitsFor, ", ")) {
			m.t.Errorf("%s: %v", what, err)
		}
	}
}

// offersShards splits the namespace that the released program has created, while its writers go on.
func (m *mixed) offersShards() {
	m.t.Helper()
	m.meta[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: "sharded", Shards: 2})
	if shards := m.meta[0].Reshard("tenant", 4); len(shards) != 4 {
		m.t.Errorf("the tenant has the shards %+v", shards)
	}
	m.check()
}
