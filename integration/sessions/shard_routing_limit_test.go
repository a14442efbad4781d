package sessions

import (
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
)

// One tenant's routed sessions can fill a node whose max-clients is low. Another tenant must still reach its shards there.
func TestLargestNamespaceYieldsRoutedSession(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		large := newRoutedNamespace(t, groups, "large")
		small := newRoutedNamespace(t, groups, "small")
		for small.home != large.home {
			small = newRoutedNamespace(t, groups, small.name+"x")
		}
		for _, n := range []*routedNamespace{large, small} {
			s := n.open()
			s.Await(n.tags.Replace("SET {far}k v"), "OK")
			n.pipeline(s, "QUIT", "OK")
		}
		admin := cluster.OpenSession(t, large.other.Nodes[0], large.meta.AdminToken())
		admin.Await("INFO clients", "connected_clients:1\r")
		large.pipeline(admin, "CONFIG SET maxclients 2", "OK")
		var sessions []cluster.Session
		for range 4 {
			sessions = append(sessions, large.open())
			large.pipeline(sessions[len(sessions)-1], "GET {far}k", "v")
		}
		small.pipeline(small.open(), "GET {far}k", "v")
		large.pipeline(sessions[3], "GET {far}k", "v") // Only the idlest has yielded.
		large.pipeline(large.open(), "GET {far}k", "-")
	})
}
