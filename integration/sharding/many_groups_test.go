package sharding

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// A failover in one group leaves the other group's primary and epoch alone, and each group stores only its own
// namespaces.
func TestGroupsFailOverIndependently(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 2, 2)
		admin := groups[0].Meta.Admin()
		tokens := []string{groups[0].CreateNamespace("one"), groups[1].CreateNamespace("two")}
		for i, g := range groups {
			primary := g.Nodes[g.AwaitInSync()]
			g.Meta.MustCLI("ns", "update", []string{"one", "two"}[i], "--durability", "replicated")
			cluster.OpenSession(t, primary, tokens[i]).Expect("SET key "+g.IDs[0], "OK")
		}
		for i, g := range groups {
			other := groups[1-i].ID
			before, err := admin.Group(t.Context(), other)
			cluster.Must(t, err)
			old := g.AwaitInSync()
			g.Update(adminapi.UpdateGroup{MinInSync: 1})
			next := g.Nodes[g.KillPrimary(old)]
			next.RetryUntil("serving the key", func(ctx context.Context) error {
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
	})
}

// A balance moves one of two equally large namespaces to a new group, and a second balance finds nothing to do.
func TestBalanceByBytes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta, admin, tokens := groups[0].Meta, groups[0].Meta.Admin(), map[string]string{}
		const size = 1 << 20
		for _, name := range []string{"one", "two"} {
			tokens[name] = groups[0].CreateNamespace(name)
			untilSet(groups[0].Primary(), tokens[name], "key", strings.Repeat("x", size))
		}
		planned := func(want int) adminapi.MovePlan {
			plan := func(ctx context.Context) (adminapi.MovePlan, error) {
				return admin.Balance(ctx, adminapi.PlanMoves{}, adminapi.DryRun())
			}
			return cluster.AwaitAccepted(meta, "planning", plan, func(p adminapi.MovePlan) bool { return len(p.Moves) == want })
		}
		name := planned(1).Moves[0].Namespace
		meta.CLIPrints("of its share of bytes", "cluster", "balance")
		moved, err := admin.Namespace(t.Context(), name)
		cluster.Must(t, err)
		length, err := groups[1].Primary().Do(t.Context(), tokens[name], "STRLEN", "key")
		if err != nil || length != int64(size) || moved.Group != 2 {
			t.Errorf("%s is in group %d, and its value has %v bytes: %v", name, moved.Group, length, err)
		}
		planned(0)
	})
}

// NAMESPACE ADD chooses a group as `ns create` does, whichever node gets the command. The other subcommands reach a
// namespace in any group.
func TestNamespaceCommandWithSeveralGroups(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta := groups[0].Meta
		for _, owner := range groups {
			for _, g := range groups {
				g.Update(adminapi.UpdateGroup{Draining: new(g != owner)})
			}
			for _, entry := range groups {
				name := fmt.Sprintf("in-%d-through-%d", owner.ID, entry.ID)
				admin, secret := cluster.OpenSession(t, entry.Nodes[0], meta.AdminToken()), "the-secret-of-"+name
				admin.Expect("NAMESPACE ADD "+name+" "+secret, "OK", "NAMESPACE GET *", name)
				if ns, err := meta.Admin().Namespace(t.Context(), name); err != nil || ns.Group != owner.ID {
					t.Fatalf("%s is in group %d: %v", name, ns.Group, err)
				}
				cluster.OpenSession(t, entry.Nodes[0], secret).Expect("SET k "+name, "OK")
				admin.Expect("NAMESPACE SET "+name+" new-"+secret, "OK")
				cluster.OpenSession(t, entry.Nodes[0], "new-"+secret).Expect("GET k", name)
				admin.Expect("NAMESPACE DEL "+name, "OK")
				cluster.OpenSession(t, entry.Nodes[0], "").Expect("AUTH new-"+secret, "-WRONGPASS")
			}
		}
		groups[1].Update(adminapi.UpdateGroup{Draining: new(true)})
		cluster.OpenSession(t, groups[0].Nodes[0], meta.AdminToken()).Expect("NAMESPACE ADD late the-secret-of-late", "-ERR no group accepts new namespaces")
	})
}

// The refused start changes nothing: without the flag, the node is back in its group with its data.
func TestDataDirectoryStaysInItsGroup(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		second := s.AddGroup(t, 1, nil)
		node, token := second.Nodes[0], second.CreateNamespace("acme")
		cluster.OpenSession(t, node, token).Expect("SET k v", "OK")
		node.Stop()
		node.Args = []string{"--join", s.ClusterAddr, "--group", "1"}
		node.Start()
		node.WaitFailure("belongs to group 2, not 1")
		if first, err := s.Admin().Group(t.Context(), 1); err != nil || len(first.Members) != 1 {
			t.Errorf("group 1 is %+v, %v", first, err)
		}
		node.Args = node.Args[:2]
		node.Restart()
		second.Primary().AwaitValue(token, "k", "v")
	})
}
