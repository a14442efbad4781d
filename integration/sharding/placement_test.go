package sharding

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// An operator follows a sharded namespace through a full shard, moves, an outage and the removal of a group.
func TestOperateShards(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		const secret = "a-secret-of-the-tenant"
		metrics := porttest.Addr(t)
		first := cluster.StartGroup(t, 1, "--metrics-addr", metrics)
		meta := first.Meta
		awaitKeysMetric := func(value string) {
			cluster.WaitFor(t, func() bool {
				text, err := cluster.HTTPGet(t.Context(), "http://"+metrics+"/metrics")
				return err == nil && strings.Contains(text, `atoll_control_sharded_keys{namespace="acme"} `+value+"\n")
			})
		}
		second := meta.AddGroup(t, 1, nil)
		meta.MustCLI("ns", "create", "acme", "--shards", "4", "--group", "2", "--cluster-mode", "--limit", "keys=40:10", "--secret", secret, "--wait", "30s")
		shard := meta.AwaitOutput(`shard (\d+) +slots 0-4095, group 2, keys 0`, "ns", "show", "acme")[1]

		client := slotAwareClient(second.Nodes[0], secret)
		cluster.Must(t, client.Set(t.Context(), "a", "v", 0).Err()) // in slot 15495
		for i := range 10 {
			cluster.Must(t, client.Set(t.Context(), fmt.Sprint("{b}", i), "v", 0).Err()) // in slot 3300
		}
		meta.AwaitProblems("shard_at_limit namespace acme shard " + shard + ": .* 10 of 10 keys")

		// Group 2 keeps a stale copy, which must not count.
		meta.AwaitOutput("acme/"+shard+" +2 +1 +done", "ns", "move", "acme", "--shard", shard, "--to", "1")
		meta.AwaitOutput(`(?s)keys +11 of 40.*over soft limits +keys.*slots 0-4095, group 1, keys 10`, "ns", "show", "acme")
		awaitKeysMetric("11")

		second.Nodes[0].Kill()
		meta.AwaitProblems("shard_down namespace acme: has 3 of its 4 shards in group 2")
		meta.AwaitOutput(`acme +active +- +- `, "top", "--once")
		awaitKeysMetric("NaN")
		second.Nodes[0].Start()
		meta.AwaitOutput(`acme +active +11 `, "top", "--once")

		meta.CommandFails(`owns namespace "acme"`, "group", "remove", "2")
		meta.AwaitOutput("acme/", "group", "evacuate", "2")
		second.Nodes[0].Stop()
		meta.RetryUntil("removing the stopped node", func(ctx context.Context) error {
			_, err := meta.Admin().RemoveNode(ctx, second.IDs[0])
			return err
		})
		meta.MustCLI("group", "remove", "2")
		first.Nodes[0].AwaitValue(secret, "a", "v")
		meta.AwaitOutput(`acme +active +11 `, "top", "--once")
	})
}

// The console's overview adds up the primaries' reports, so those must leave out retained copies.
func TestNodeTotalsCountEachKeyOnce(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		first := cluster.StartGroups(t, 1, 1)[0]
		meta, token := first.Meta, fillLarge(first, "acme")
		for i, change := range []func(){
			func() { meta.Reshard("acme", 2) },
			func() { meta.Reshard("acme", 4) },
			func() { moveFirstShard(t, meta, "acme", 2) },
			func() {
				untilSet(first.Nodes[0], first.CreateNamespace("gone"), "key", "value")
				meta.MustCLI("ns", "delete", "gone")
			},
		} {
			change()
			untilSet(first.Nodes[0], token, fmt.Sprint("new", i), "")
			time.Sleep(3 * time.Second) // Each node reports again.
			list, err := meta.Admin().Nodes(t.Context())
			cluster.Must(t, err)
			if keys := list.Nodes[0].Report.Keys + list.Nodes[1].Report.Keys; int(keys) != largeKeys+i+1 {
				t.Errorf("after change %d the nodes report %d keys, want %d", i, keys, largeKeys+i+1)
			}
		}
	})
}
