package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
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
}

// A balance moves one of two equally large namespaces to a new group, and a second balance finds nothing to do.
func TestBalanceByBytes(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 1, 1)
	meta, admin, tokens := groups[0].Meta, groups[0].Meta.Admin(), map[string]string{}
	const size = 1 << 20
	for _, name := range []string{"one", "two"} {
		tokens[name] = groups[0].CreateNamespace(name)
		_, err := groups[0].Primary().Do(t.Context(), tokens[name], "SET", "key", strings.Repeat("x", size))
		cluster.Must(t, err)
	}
	planned := func(want int) (plan adminapi.MovePlan) {
		meta.RetryUntil("planning", func(ctx context.Context) (err error) {
			if plan, err = admin.Balance(ctx, adminapi.PlanMoves{}, adminapi.DryRun()); err == nil && len(plan.Moves) != want {
				err = fmt.Errorf("the plan is %+v", plan)
			}
			return err
		})
		return plan
	}
	name := planned(1).Moves[0].Namespace
	if out := meta.MustCLI("cluster", "balance"); !strings.Contains(out, "of its share of bytes") {
		t.Errorf("the plan is\n%s", out)
	}
	moved, err := admin.Namespace(t.Context(), name)
	cluster.Must(t, err)
	length, err := groups[1].Primary().Do(t.Context(), tokens[name], "STRLEN", "key")
	if err != nil || length != int64(size) || moved.Group != 2 {
		t.Errorf("%s is in group %d, and its value has %v bytes: %v", name, moved.Group, length, err)
	}
	planned(0)
}
