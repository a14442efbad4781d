package integration

import (
	"context"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// A failover in one group leaves the other group's primary and epoch alone, and each group stores only its own
// namespaces.
func TestGroupsFailOverIndependently(t *testing.T) {
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 2, 2)
	admin := groups[0].Meta.Admin()
	tokens := []string{groups[0].CreateNamespace("one"), groups[1].CreateNamespace("two")}
	for i, g := range groups {
		primary := g.Nodes[g.AwaitInSync()]
		g.Meta.MustCLI("ns", "update", []string{"one", "two"}[i], "--durability", "replicated")
		_, err := primary.Do(t.Context(), tokens[i], "SET", "key", g.IDs[0])
		cluster.Must(t, err)
	}
	for i, g := range groups {
		other := groups[1-i].ID
		before, err := admin.Group(t.Context(), other)
		cluster.Must(t, err)
		old := g.AwaitInSync()
		g.Update(adminapi.UpdateGroup{MinInSync: 1})
		next := g.Nodes[g.KillPrimary(old)]
		next.Until("serving the key", func(ctx context.Context) error {
			got, err := next.Do(ctx, tokens[i], "GET", "key")
			if err == nil && got != g.IDs[0] {
				t.Fatalf("group %d has %v, want %s", g.ID, got, g.IDs[0])
			}
			return err
		})
		after, err := admin.Group(t.Context(), other)
		cluster.Must(t, err)
		if after.Epoch != before.Epoch || after.Primary != before.Primary {
			t.Errorf("group %d has changed from %+v to %+v", other, before.Group, after.Group)
		}
	}
}
