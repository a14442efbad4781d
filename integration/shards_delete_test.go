package integration

import (
	"context"
	"fmt"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// A namespace is deleted during its second reshard, so it has retired, active and pending shards. Once its tombstone is
// gone, no node has rows of any of them.
func TestDeleteDuringSplitFreesAllShards(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	first := cluster.StartGroup(t, 1, "--delete-grace", "1h")
	meta, admin := first.Meta, first.Meta.Admin()
	second := meta.AddGroup(t, 2, nil)
	second.AwaitInSync()
	loader := &syncCase{t: t, primary: first.Nodes[0], tokens: map[string]string{}, sizes: map[string]int{}}
	loader.load("acme", first.CreateNamespace("acme"), 60_000)
	untilSet(first.Nodes[0], first.CreateNamespace("neighbour"), "key", "value")
	meta.Reshard("acme", 2, second.ID)
	meta.RetryUntil("accepting the second reshard", func(ctx context.Context) error {
		_, err := admin.ReshardNamespace(ctx, "acme", adminapi.ReshardNamespace{Shards: 6, BytesPerSecond: 64 << 10, Force: true})
		return err
	})
	var reshard adminapi.Reshard
	meta.RetryUntil("copying rows", func(ctx context.Context) (err error) {
		reshard, err = admin.ReshardStatus(ctx, "acme")
		for _, split := range reshard.Splits {
			if split.Progress != nil && split.Progress.BytesCopied > 64<<10 { // More than the first batch of rows.
				return nil
			}
		}
		return fmt.Errorf("the reshard is %+v: %w", reshard, err)
	})

	meta.MustCLI("ns", "delete", "acme", "--wait", "60s")
	meta.MustCLI("ns", "purge", fmt.Sprint(reshard.NamespaceID))
	meta.RetryUntil("the purge of every node", func(ctx context.Context) error {
		list, err := admin.DeletedNamespaces(ctx)
		if err == nil && len(list) > 0 {
			err = fmt.Errorf("%+v", list)
		}
		return err
	})
	for g, want := range map[*cluster.Group]int{first: 1, second: 0} {
		for _, node := range g.Nodes {
			node.Kill()
			if got := node.VerifyDataDir(); len(got.Findings) > 0 || got.Data.Namespaces != want {
				t.Errorf("a node of group %d should have rows of %d namespaces: %+v", g.ID, want, got)
			}
		}
	}
}
